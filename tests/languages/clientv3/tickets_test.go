// A test with etcd's Go client. With BUG=blind-retry, a lost response sells a ticket twice.
package tickets

import (
	"context"
	"crypto/rand"
	"os"
	"strconv"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func count(ctx context.Context, kv clientv3.KV, key string) (int, error) {
	found, err := kv.Get(ctx, key)
	if err != nil || found.Count == 0 {
		return 0, err
	}
	return strconv.Atoi(string(found.Kvs[0].Value))
}

func increment(ctx context.Context, kv clientv3.KV, key string) error {
	sold, err := count(ctx, kv, key)
	if err == nil {
		_, err = kv.Put(ctx, key, strconv.Itoa(sold+1))
	}
	return err
}

func sell(ctx context.Context, kv clientv3.KV, key string) error {
	err := increment(ctx, kv, key)
	for err != nil && os.Getenv("BUG") == "blind-retry" {
		time.Sleep(200 * time.Millisecond)
		err = increment(ctx, kv, key)
	}
	return err
}

func TestSell(t *testing.T) {
	etcd, err := clientv3.NewFromURL(os.Getenv("ETCDCTL_ENDPOINTS"))
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	key := rand.Text() + "/sold"
	t.Log("selling a ticket of", key)

	if err := sell(t.Context(), etcd, key); err != nil {
		t.Fatal(err)
	}

	sold, err := count(t.Context(), etcd, key)
	if err != nil {
		t.Fatal(err)
	}
	if sold != 1 {
		t.Errorf("%d tickets are sold", sold)
	}
}
