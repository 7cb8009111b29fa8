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
	// The revision of an object that another process has written. Its next write accepts any revision.
	unknownRevision = -1
)

var (
	endpoints = flag.String("addr", "", "host:port of the members, separated by commas")
	caFile    = flag.String("cacert", "", "CA certificate; without it, the client uses no TLS")
	certFile  = flag.String("cert", "", "client certificate")
	keyFile   = flag.String("key", "", "client key")
	user      = flag.String("user", "", "name:password; without it, the client does not log in")
	podCount  = flag.Int("pods", 100_000, "number of pods")
	nodeCount = flag.Int("nodes", 5000, "number of nodes")

	ctx          = context.Background()
	began        = time.Now()
	filler       = make([]byte, 2<<20)
	failures     atomic.Int64
	lastRevision atomic.Int64

	// The size of a pod's value. A generator may replace this function before it writes.
	podBytes = func(number int) int { return 4096 }
)

func init() {
	rand.New(rand.NewSource(1)).Read(filler)
}

// The addresses of the members. The leader's is the first.
func members() []string {
	return strings.Split(*endpoints, ",")
}

func dial(addresses ...string) *clientv3.Client {
	config := clientv3.Config{
		Endpoints:         addresses,
		DialKeepAliveTime: 30 * time.Second,
		Logger:            zap.NewNop(),
	}
	config.Username, config.Password, _ = strings.Cut(*user, ":")
	if *caFile != "" {
		info := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
		config.TLS = must(info.ClientConfig())
	}
	return must(clientv3.New(config))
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
		size = podBytes(number)
	}
	value := binary.LittleEndian.AppendUint64(nil, uint64(due.Sub(began)))
	value = append(value, filler[rand.Intn(len(filler)-size):][:size-len(value)]...)
	key := keyOf(kind, number)
	operator := "="
	if o.revision == unknownRevision {
		operator = ">"
	}
	put := clientv3.OpPut(key, "", options...)
	put.WithValueBytes(value)
	response := retry(func() (*clientv3.TxnResponse, error) {
		return c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), operator, o.revision)).
			Then(put).Else(clientv3.OpGet(key)).Commit()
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

func receive(responses clientv3.WatchChan, count int) {
	for count > 0 {
		response, isOpen := <-responses
		if !isOpen || response.Err() != nil {
			log.Fatalf("a watch ended %d events early: %v", count, response.Err())
		}
		count -= len(response.Events)
	}
}

// Watches a kind after a revision, with previous values. The channel is closed after `count` events.
func watch(c *clientv3.Client, kind int, after int64, count int) chan any {
	watching, cancel := context.WithCancel(ctx)
	responses := c.Watch(watching, prefixOf(kind), clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(after+1))
	done := make(chan any)
	go func() {
		receive(responses, count)
		cancel()
		close(done)
	}()
	return done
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
