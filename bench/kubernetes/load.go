// Plays the nodes and API servers of a large Kubernetes cluster with etcd's own client.
// It prints "loaded" when the measured run begins, and its figures as JSON at the end.
// It exits with an error if a request keeps failing, or if an answer is wrong.
package main

import (
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"math/rand"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	apiServers = 3
	kinds      = 60
	// Kubernetes keeps events for an hour. With this TTL they also expire during a run.
	// A lease is used for a minute, and has to outlast the writes that a stalled cluster delays.
	eventTTLSeconds = 150
	// How long the watches may lag behind the last write before their events count as missing.
	catchUpMax = time.Minute
)

var (
	seconds = flag.Int("seconds", 300, "length of the measured run")
	rates   = flag.Float64("rates", 1, "factor for all rates")

	writes, delays samples
	written        atomic.Int64
)

// An API server has a client, and so a connection to each member, for each kind.
type apiServer struct {
	clients  [kinds]*clientv3.Client
	received atomic.Int64
	// Requests in flight hold this for reading.
	inUse sync.RWMutex
}

func connect() *apiServer {
	server := &apiServer{}
	for kind := range kinds {
		server.clients[kind] = dial(members()...)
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

// Lists every kind at the revision of its watch cache, as an API server does to verify that cache.
func (s *apiServer) checkCaches() {
	revision := lastRevision.Load()
	for kind := range kinds {
		list(s.clients[kind], kind, cachePage, revision)
	}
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
		group.Go(func() { go next.watch(kind, list(next.clients[kind], kind, cachePage, 0)) })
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
		get(s.clients[kind], prefixOf(kind))
		retry(func() (any, error) { return nil, s.clients[kind].RequestProgress(ctx) })
	})
	r.every(apiServers*kinds/60, func(s *apiServer, n int, _ time.Time) {
		kind := n / apiServers % kinds
		get(s.clients[kind], prefixOf(kind), clientv3.WithPrefix(), clientv3.WithCountOnly())
	})
}

// Most pods have 5 to 20 KB with their managed fields, and a few have far more. The mean is 12 KB.
func mixedPodBytes(number int) int {
	switch percentile := number % 100; {
	case percentile < 35:
		return 5_000
	case percentile < 75:
		return 10_000
	case percentile < 97:
		return 20_000
	case percentile < 99:
		return 40_000
	default:
		return 100_000
	}
}

func main() {
	flag.Parse()
	podBytes = mixedPodBytes
	r := &run{}
	for n := range apiServers {
		r.servers[n].Store(connect())
	}
	first, second := r.servers[0].Load(), r.servers[1].Load()
	allPods, leases := create(first.clients[pods], pods, *podCount), create(first.clients[nodeLeases], nodeLeases, *nodeCount)
	for kind := events + 1; kind < kinds; kind++ {
		create(first.clients[kind], kind, 20)
	}
	loaded := list(first.clients[events], events, 1, 0)
	for n := range apiServers * kinds {
		go r.servers[n%apiServers].Load().watch(n/apiServers, loaded)
	}
	// The watches connect, and the members write out what was loaded.
	time.Sleep(3 * time.Second)
	fmt.Println("loaded")

	r.start = time.Now()
	r.startSteadyLoad(allPods, leases)
	cachesChecked := make(chan any)
	r.at(0.3, func() {
		// A slow server may still be listing the revision that this compaction removes.
		<-cachesChecked
		first.compact((loaded + lastRevision.Load()) / 2)
	})
	pagedList := r.at(0.5, func() { list(first.clients[pods], pods, kubectlPage, 0) })
	// Each API server does this every five to eight minutes, so two of them do it during a run.
	olderList := r.at(0.1, func() {
		first.checkCaches()
		close(cachesChecked)
	})
	r.at(0.85, second.checkCaches)
	restart := r.at(0.7, r.restartLastServer)
	r.Wait()
	wrongEvents := first.wrongEvents() + second.wrongEvents()
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"writeP50": writes.quantile(0.5), "writeP99": writes.quantile(0.99), "writeWorst": writes.quantile(1),
		"watchP99": delays.quantile(0.99), "watchWorst": delays.quantile(1),
		"list": *pagedList, "olderList": *olderList, "restart": *restart, "failures": float64(failures.Load()), "wrongEvents": wrongEvents,
	})
}
