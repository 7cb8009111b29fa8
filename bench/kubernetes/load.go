// Plays the nodes and API servers of a large Kubernetes cluster with etcd's own client.
// It prints "loaded" when the measured run begins, and its figures as JSON at the end.
// It exits with an error if a request keeps failing, or if an answer is wrong.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	apiServers = 3
	kinds      = 60
	// The kinds that change. The other kinds have a few objects each.
	pods, nodeLeases, events = 0, 1, 2
	// Kubernetes keeps events for an hour. With this TTL they also expire during a run.
	// A lease is used for a minute, and has to outlast the writes that a stalled cluster delays.
	eventTTLSeconds = 150
	// The page sizes of kubectl, and of an API server that fills its watch cache.
	kubectlPage, cachePage = 500, 10_000
	// Enough to outlast an election or a stalled disk.
	retriesMax = 30
	// How long the watches may lag behind the last write before their events count as missing.
	catchUpMax = time.Minute
)

var (
	endpoints = flag.String("addr", "", "host:port of the members, separated by commas")
	caFile    = flag.String("cacert", "", "CA certificate")
	certFile  = flag.String("cert", "", "client certificate")
	keyFile   = flag.String("key", "", "client key")
	podCount  = flag.Int("pods", 100_000, "number of pods")
	nodeCount = flag.Int("nodes", 5000, "number of nodes")
	seconds   = flag.Int("seconds", 300, "length of the measured run")
	rates     = flag.Float64("rates", 1, "factor for all rates")

	ctx            = context.Background()
	began          = time.Now()
	filler         = make([]byte, 1<<20)
	writes, delays samples
	written        atomic.Int64
	failures       atomic.Int64
	lastRevision   atomic.Int64
)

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
	key := fmt.Sprintf("%snamespace-%d/object-%08x", prefixOf(kind), number%50, uint32(number)*2654435761)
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

// An API server has a client, and so a connection to each member, for each kind.
type apiServer struct {
	clients  [kinds]*clientv3.Client
	received atomic.Int64
	// Requests in flight hold this for reading.
	inUse sync.RWMutex
}

func connect() *apiServer {
	info := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
	server := &apiServer{}
	for kind := range kinds {
		server.clients[kind] = must(clientv3.New(clientv3.Config{
			Endpoints:         strings.Split(*endpoints, ","),
			TLS:               must(info.ClientConfig()),
			DialKeepAliveTime: 30 * time.Second,
			Logger:            zap.NewNop(),
		}))
	}
	return server
}

func (s *apiServer) watch(kind int, after int64) {
	since := time.Now()
	for response := range s.clients[kind].Watch(ctx, prefixOf(kind), clientv3.WithPrefix(),
		clientv3.WithRev(after+1), clientv3.WithPrevKV(), clientv3.WithProgressNotify()) {
		for _, event := range response.Events {
			if event.Type != clientv3.EventTypePut {
				continue
			}
			s.received.Add(1)
			if due := began.Add(time.Duration(binary.LittleEndian.Uint64(event.Kv.Value))); due.After(since) {
				delays.add(due)
			}
		}
	}
}

func (s *apiServer) get(kind int, key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	return retry(func() (*clientv3.GetResponse, error) { return s.clients[kind].Get(ctx, key, options...) })
}

func (s *apiServer) compact(revision int64) {
	retry(func() (any, error) {
		// The revision is already compacted if an attempt that timed out was applied.
		if _, err := s.clients[pods].Compact(ctx, revision); err != rpctypes.ErrCompacted {
			return nil, err
		}
		return nil, nil
	})
}

// Waits for the events of all writes, and returns how many are missing or were delivered twice.
func (s *apiServer) wrongEvents() float64 {
	for start := time.Now(); s.received.Load() < written.Load() && time.Since(start) < catchUpMax; {
		time.Sleep(10 * time.Millisecond)
	}
	return math.Abs(float64(written.Load() - s.received.Load()))
}

// Reads all objects of a kind at one revision, and returns that revision.
func (s *apiServer) list(kind int, page int64) (revision int64) {
	from, end, count := prefixOf(kind), clientv3.GetPrefixRangeEnd(prefixOf(kind)), 0
	for {
		response := s.get(kind, from, clientv3.WithRange(end), clientv3.WithLimit(page), clientv3.WithRev(revision))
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

func create(server *apiServer, kind, count int) []object {
	objects := make([]object, count)
	var group sync.WaitGroup
	const writers = 128
	for first := range writers {
		group.Go(func() {
			for number := first; number < count; number += writers {
				objects[number].write(server.clients[kind], kind, number, began)
			}
		})
	}
	group.Wait()
	return objects
}

type run struct {
	sync.WaitGroup
	start   time.Time
	servers [apiServers]atomic.Pointer[apiServer]
}

// Starts requests on schedule, also while earlier ones are late, at one API server after the other.
func (r *run) every(perSecond float64, request func(s *apiServer, n int, due time.Time)) {
	perSecond *= *rates
	r.Go(func() {
		for n := range int(perSecond * float64(*seconds)) {
			due := r.start.Add(time.Duration((float64(n) + rand.Float64()) / perSecond * 1e9))
			time.Sleep(time.Until(due))
			server := r.servers[n%apiServers].Load()
			if !server.inUse.TryRLock() {
				server = r.servers[0].Load()
				server.inUse.RLock()
			}
			r.Go(func() {
				defer server.inUse.RUnlock()
				request(server, n, due)
			})
		}
	})
}

// Runs `work` after this fraction of the run. The result is its duration in seconds, once it has ended.
func (r *run) at(fraction float64, work func()) *float64 {
	duration := new(float64)
	r.Go(func() {
		time.Sleep(time.Duration(fraction * float64(*seconds) * 1e9))
		start := time.Now()
		work()
		*duration = time.Since(start).Seconds()
	})
	return duration
}

func (r *run) restartLastServer() {
	old := r.servers[apiServers-1].Load()
	old.inUse.Lock()
	for _, client := range old.clients {
		client.Close()
	}
	next := connect()
	var group sync.WaitGroup
	for kind := range kinds {
		group.Go(func() { go next.watch(kind, next.list(kind, cachePage)) })
	}
	group.Wait()
	r.servers[apiServers-1].Store(next)
}

func (r *run) startSteadyLoad(allPods, leases []object) {
	write := func(s *apiServer, o *object, kind, n int, due time.Time, options ...clientv3.OpOption) {
		o.write(s.clients[kind], kind, n, due, options...)
		writes.add(due)
		written.Add(1)
	}
	r.every(float64(*nodeCount)/10, func(s *apiServer, n int, due time.Time) {
		write(s, &leases[n%len(leases)], nodeLeases, n%len(leases), due)
	})
	r.every(100, func(s *apiServer, _ int, due time.Time) {
		n := rand.Intn(len(allPods))
		write(s, &allPods[n], pods, n, due)
	})
	// The events of a minute share a lease.
	var eventLeases sync.Map
	r.every(20, func(s *apiServer, n int, due time.Time) {
		grant, _ := eventLeases.LoadOrStore(time.Since(r.start)/time.Minute, sync.OnceValue(func() clientv3.LeaseID {
			return retry(func() (*clientv3.LeaseGrantResponse, error) {
				return s.clients[events].Grant(ctx, eventTTLSeconds)
			}).ID
		}))
		write(s, &object{}, events, n, due, clientv3.WithLease(grant.(func() clientv3.LeaseID)()))
	})
	// A consistent list from the watch cache reads the revision, and asks the watch to reach it.
	r.every(10*apiServers, func(s *apiServer, n int, _ time.Time) {
		kind := n / apiServers % kinds
		s.get(kind, prefixOf(kind))
		retry(func() (any, error) { return nil, s.clients[kind].RequestProgress(ctx) })
	})
	r.every(apiServers*kinds/60, func(s *apiServer, n int, _ time.Time) {
		kind := n / apiServers % kinds
		s.get(kind, prefixOf(kind), clientv3.WithPrefix(), clientv3.WithCountOnly())
	})
}

func main() {
	flag.Parse()
	rand.New(rand.NewSource(1)).Read(filler)
	r := &run{}
	for n := range apiServers {
		r.servers[n].Store(connect())
	}
	first, second := r.servers[0].Load(), r.servers[1].Load()
	allPods, leases := create(first, pods, *podCount), create(first, nodeLeases, *nodeCount)
	for kind := events + 1; kind < kinds; kind++ {
		create(first, kind, 20)
	}
	loaded := first.list(events, 1)
	for n := range apiServers * kinds {
		go r.servers[n%apiServers].Load().watch(n/apiServers, loaded)
	}
	// The watches connect, and the members write out what was loaded.
	time.Sleep(3 * time.Second)
	fmt.Println("loaded")

	r.start = time.Now()
	r.startSteadyLoad(allPods, leases)
	r.at(0.3, func() { first.compact((loaded + lastRevision.Load()) / 2) })
	list := r.at(0.5, func() { first.list(pods, kubectlPage) })
	restart := r.at(0.7, r.restartLastServer)
	r.Wait()
	wrongEvents := first.wrongEvents() + second.wrongEvents()
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"writeP50": writes.quantile(0.5), "writeP99": writes.quantile(0.99), "writeWorst": writes.quantile(1),
		"watchP99": delays.quantile(0.99), "watchWorst": delays.quantile(1),
		"list": *list, "restart": *restart, "failures": float64(failures.Load()), "wrongEvents": wrongEvents,
	})
}
