// A lock with Go's clientv3. `GET /work` takes the lock and releases it.
//
//	mutex process    has one session for the process
//	mutex request    has a session for each request
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const (
	ttlSeconds = 5
	retryDelay = 200 * time.Millisecond
)

var (
	client *clientv3.Client
	shared *concurrency.Session // nil = each request has its own
	turn   sync.Mutex           // requests with the same session would share the lock
)

func newSession() (*concurrency.Session, error) {
	return concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
}

func work(ctx context.Context) (err error) {
	turn.Lock()
	defer turn.Unlock()
	session := shared
	if session == nil {
		if session, err = newSession(); err != nil {
			return err
		}
		defer session.Close()
	}
	mutex := concurrency.NewMutex(session, "lock")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	for mutex.Unlock(context.Background()) != nil {
		time.Sleep(retryDelay)
	}
	return nil
}

func main() {
	var err error
	client, err = clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
	})
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[1] == "process" {
		if shared, err = newSession(); err != nil {
			log.Fatal(err)
		}
		go func() {
			<-shared.Done()
			log.Fatal("the session has expired")
		}()
	}
	http.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/work", func(response http.ResponseWriter, request *http.Request) {
		if err := work(request.Context()); err != nil {
			log.Printf("work failed: %v", err)
			http.Error(response, err.Error(), http.StatusServiceUnavailable)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
