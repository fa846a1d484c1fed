// An election, a watch cache and writes with Go's clientv3.
//
//	GET /leader    responds with 200 on the replica that leads
//	GET /cache     lists the cached keys below cache/ with their values
//	GET /put/ID    stores an id
//	GET /ids       lists the stored ids
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

const (
	ttlSeconds     = 3
	requestTimeout = time.Second
	retryDelay     = time.Second
)

var (
	client  *clientv3.Client
	leading atomic.Bool
	listing atomic.Value // the cache as text
)

// lead campaigns, and then leads until the session expires.
func lead() error {
	session, err := concurrency.NewSession(client, concurrency.WithTTL(ttlSeconds))
	if err != nil {
		return err
	}
	defer session.Close()
	election := concurrency.NewElection(session, "election")
	if err := election.Campaign(context.Background(), os.Getenv("PORT")); err != nil {
		return err
	}
	log.Print("elected")
	leading.Store(true)
	<-session.Done()
	leading.Store(false)
	return fmt.Errorf("the session has expired")
}

// follow reads the prefix, and then watches it from the next revision until the watch fails.
func follow() error {
	found, err := getPrefix("cache/")
	if err != nil {
		return err
	}
	cache := map[string]string{}
	for _, pair := range found.Kvs {
		cache[string(pair.Key)] = string(pair.Value)
	}
	publish(cache)
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	next := clientv3.WithRev(found.Header.Revision + 1)
	for response := range client.Watch(ctx, "cache/", clientv3.WithPrefix(), next) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if event.Type == clientv3.EventTypeDelete {
				delete(cache, string(event.Kv.Key))
			} else {
				cache[string(event.Kv.Key)] = string(event.Kv.Value)
			}
		}
		publish(cache)
	}
	return fmt.Errorf("the watch was closed")
}

func publish(cache map[string]string) {
	var text strings.Builder
	for key, value := range cache {
		fmt.Fprintln(&text, key, value)
	}
	listing.Store(text.String())
}

func getPrefix(prefix string) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return client.Get(ctx, prefix, clientv3.WithPrefix())
}

func repeat(name string, task func() error) {
	for {
		log.Printf("%s failed: %v", name, task())
		time.Sleep(retryDelay)
	}
}

func serve(response http.ResponseWriter, request *http.Request) {
	var err error
	switch route := request.URL.Path; {
	case route == "/leader" && !leading.Load():
		response.WriteHeader(http.StatusServiceUnavailable)
	case route == "/cache":
		fmt.Fprint(response, listing.Load())
	case strings.HasPrefix(route, "/put/"):
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		_, err = client.Put(ctx, "ids/"+path.Base(route), "")
	case route == "/ids":
		var found *clientv3.GetResponse
		if found, err = getPrefix("ids/"); err == nil {
			for _, pair := range found.Kvs {
				fmt.Fprintln(response, path.Base(string(pair.Key)))
			}
		}
	}
	if err != nil {
		log.Printf("%s failed: %v", request.URL.Path, err)
		http.Error(response, err.Error(), http.StatusServiceUnavailable)
	}
}

func main() {
	var err error
	client, err = clientv3.New(clientv3.Config{
		Endpoints:   strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		DialTimeout: 5 * time.Second,
	})
	if err != nil {
		log.Fatal(err)
	}
	publish(nil)
	go repeat("election", lead)
	go repeat("cache", follow)
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(serve)))
}
