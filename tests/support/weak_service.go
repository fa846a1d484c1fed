// A small service on etcd with clientv3, which waits without a limit for a member that hangs.
//
//	weak_service PORT [mended]
//
// `GET /` answers 200 if the service has written a key. The mended twin gives up after a while, and
// tries again.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	timeout = 500 * time.Millisecond
	tries   = 4 // clientv3 takes the members in turn, so a second try may meet the same one
)

func main() {
	mended := len(os.Args) > 2
	client, err := clientv3.New(clientv3.Config{
		Endpoints: strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
	})
	if err != nil {
		log.Fatal(err)
	}
	write := func(ctx context.Context) error {
		if mended {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		_, err := client.Put(ctx, "written", "x")
		return err
	}
	http.HandleFunc("/", func(answer http.ResponseWriter, _ *http.Request) {
		for try := 0; try < tries; try++ {
			if write(context.Background()) == nil {
				return
			}
		}
		answer.WriteHeader(http.StatusServiceUnavailable)
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], nil))
}
