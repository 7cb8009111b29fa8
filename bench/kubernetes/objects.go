// Stores and lists objects as an API server does. Each generator is built together with this file.
package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// The kinds that change. The other kinds have a few objects each.
	pods, nodeLeases, events = 0, 1, 2
	// The page sizes of kubectl, and of an API server that fills its watch cache.
	kubectlPage, cachePage = 500, 10_000
	// Enough to outlast an election or a stalled disk.
	retriesMax = 30
)

var (
	endpoints = flag.String("addr", "", "host:port of the members, separated by commas")
	caFile    = flag.String("cacert", "", "CA certificate")
	certFile  = flag.String("cert", "", "client certificate")
	keyFile   = flag.String("key", "", "client key")
	podCount  = flag.Int("pods", 100_000, "number of pods")
	nodeCount = flag.Int("nodes", 5000, "number of nodes")

	ctx          = context.Background()
	began        = time.Now()
	filler       = make([]byte, 1<<20)
	failures     atomic.Int64
	lastRevision atomic.Int64
)

func init() {
	rand.New(rand.NewSource(1)).Read(filler)
}

// The addresses of the members. The leader's is the first.
func members() []string {
	return strings.Split(*endpoints, ",")
}

func dial(addresses ...string) *clientv3.Client {
	info := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
	return must(clientv3.New(clientv3.Config{
		Endpoints:         addresses,
		TLS:               must(info.ClientConfig()),
		DialKeepAliveTime: 30 * time.Second,
		Logger:            zap.NewNop(),
	}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// Repeats a request that has failed, and counts the failure.
func retry[T any](request func() (T, error)) T {
	for range retriesMax {
		value, err := request()
		if err == nil {
			return value
		}
		if failures.Add(1) == 1 {
			log.Print("the first failed request is repeated: ", err)
		}
		time.Sleep(time.Second)
	}
	return must(request())
}

type samples struct {
	sync.Mutex
	ms []float64
}

func (s *samples) add(since time.Time) {
	s.Lock()
	defer s.Unlock()
	s.ms = append(s.ms, time.Since(since).Seconds()*1000)
}

func (s *samples) quantile(q float64) float64 {
	s.Lock()
	defer s.Unlock()
	slices.Sort(s.ms)
	return s.ms[int(q*float64(len(s.ms)-1))]
}

func prefixOf(kind int) string {
	if kind <= events {
		return "/registry/" + []string{"pods", "leases", "events"}[kind] + "/"
	}
	return fmt.Sprintf("/registry/kind-%d/", kind)
}

func keyOf(kind, number int) string {
	return fmt.Sprintf("%snamespace-%d/object-%08x", prefixOf(kind), number%50, uint32(number)*2654435761)
}

type object struct {
	sync.Mutex
	revision int64
}

// Writes as an API server does. The value begins with `due`, from which watchers compute their delay.
func (o *object) write(c *clientv3.Client, kind, number int, due time.Time, options ...clientv3.OpOption) {
	o.Lock()
	defer o.Unlock()
	size := 500
	if kind == pods {
		size = 4096
	}
	value := binary.LittleEndian.AppendUint64(nil, uint64(due.Sub(began)))
	value = append(value, filler[rand.Intn(len(filler)-size):][:size-len(value)]...)
	key := keyOf(kind, number)
	response := retry(func() (*clientv3.TxnResponse, error) {
		return c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", o.revision)).
			Then(clientv3.OpPut(key, string(value), options...)).Else(clientv3.OpGet(key)).Commit()
	})
	if response.Succeeded {
		o.revision = response.Header.Revision
	} else if kvs := response.Responses[0].GetResponseRange().Kvs; len(kvs) == 1 && slices.Equal(kvs[0].Value, value) {
		// An attempt that timed out was applied all the same.
		o.revision = kvs[0].ModRevision
	} else {
		log.Fatalf("%s is not at revision %d", key, o.revision)
	}
	lastRevision.Store(o.revision)
}

func get(c *clientv3.Client, key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	return retry(func() (*clientv3.GetResponse, error) { return c.Get(ctx, key, options...) })
}

// Reads all objects of a kind at one revision, and returns that revision. 0 means the current one.
func list(c *clientv3.Client, kind int, page, revision int64) int64 {
	from, end, count := prefixOf(kind), clientv3.GetPrefixRangeEnd(prefixOf(kind)), 0
	for {
		response := get(c, from, clientv3.WithRange(end), clientv3.WithLimit(page), clientv3.WithRev(revision))
		if revision == 0 {
			revision = response.Header.Revision
		}
		count += len(response.Kvs)
		if !response.More {
			break
		}
		from = string(response.Kvs[len(response.Kvs)-1].Key) + "\x00"
	}
	if kind == pods && count != *podCount {
		log.Fatalf("listed %d pods of %d", count, *podCount)
	}
	return revision
}

func create(c *clientv3.Client, kind, count int) []object {
	objects := make([]object, count)
	parallel(count, 128, func(number int) { objects[number].write(c, kind, number, began) })
	return objects
}

// Calls `work` with each number below `count`, `inFlight` at a time, and returns `count`.
func parallel(count, inFlight int, work func(number int)) int {
	var group sync.WaitGroup
	var next atomic.Int64
	for range inFlight {
		group.Go(func() {
			for n := int(next.Add(1)); n <= count; n = int(next.Add(1)) {
				work(n - 1)
			}
		})
	}
	group.Wait()
	return count
}
