// A correct election with Go's clientv3. `GET /leader` responds with 200 on the replica that leads.
package main

import (
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const (
	ttlSeconds = 3
	retryDelay = 200 * time.Millisecond
)

var leading atomic.Bool

// lead campaigns, and then leads until the session expires or the process has to stop.
func lead(running context.Context, client *clientv3.Client) error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		return err
	}
	defer session.Close() // also deletes a key that a failed campaign has left
	ctx, cancel := context.WithCancel(running)
	defer cancel()
	go func() {
		<-session.Done()
		cancel()
	}()
	if err := concurrency.NewElection(session, "election").Campaign(ctx, "app"); err != nil {
		return err
	}
	// Campaign also succeeds if the lease has expired during the wait.
	asked := time.Now()
	lease, err := client.TimeToLive(ctx, session.Lease())
	if err != nil {
		return err
	}
	if time.Since(asked) >= time.Duration(lease.TTL)*time.Second {
		return errors.New("the lease may have expired")
	}
	log.Print("elected")
	leading.Store(true)
	defer leading.Store(false)
	<-ctx.Done()
	return ctx.Err()
}

func serve(response http.ResponseWriter, request *http.Request) {
	if request.URL.Path == "/leader" && !leading.Load() {
		response.WriteHeader(http.StatusServiceUnavailable)
	}
}

func main() {
	client, err := clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
	})
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(serve)))
	}()
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		log.Printf("not leading: %v", lead(running, client))
		select {
		case <-running.Done():
		case <-time.After(retryDelay):
		}
	}
}
