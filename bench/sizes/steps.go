// Runs the steps of the benchmarks of large values. All objects have values of one size.
//
// It reads the name of a step from each line of input, runs the step, and prints its figures as JSON.
// It exits with an error if a request keeps failing or if an answer is wrong.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"io"
	"log"
	"math/rand"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	updatesInFlight = 32
	createsInFlight = 4
	// A transaction that creates objects stays below etcd's default limits.
	txnBytesMax, txnOpsMax = 1_000_000, 128
	// The warm-up uses one in this many objects.
	warmUpDivisor = 10
	// A load runs this long before it is measured, so that its queues have filled.
	rampUp = time.Second
	// The rate of the small puts whose latency is measured. They are a light load for any server.
	putsPerSecond = 200
	// Go collects garbage when its heap has doubled. This much unused heap makes that rare.
	ballastBytes = 128 << 20
)

var (
	valueBytes   = flag.Int("value-bytes", 100_000, "size of each value")
	watcherCount = flag.Int("watchers", 0, "number of watchers during updates")
	baseline     = flag.Duration("baseline", 5*time.Second, "how long a load is measured undisturbed")

	// There is a writer for each member. Each watcher has a connection of its own.
	writers, watchers []*clientv3.Client
	leader            *clientv3.Client
	objects           []object
	// The revision before the last update of all objects.
	beforeUpdates int64
)

type figures map[string]float64

func revision() int64 {
	return get(leader, "none").Header.Revision
}

// Writes each object without a comparison, `perTxn` of them in each transaction.
func putAll(perTxn, inFlight int) {
	parallel((*podCount+perTxn-1)/perTxn, inFlight, func(n int) {
		first := n * perTxn
		puts := make([]clientv3.Op, min(perTxn, *podCount-first))
		for at := range puts {
			puts[at] = clientv3.OpPut(keyOf(pods, first+at), "")
			puts[at].WithValueBytes(filler[rand.Intn(len(filler)-*valueBytes):][:*valueBytes])
		}
		response := retry(func() (*clientv3.TxnResponse, error) { return leader.Txn(ctx).Then(puts...).Commit() })
		for at := range puts {
			objects[first+at].revision = response.Header.Revision
		}
	})
}

func update(number int) {
	objects[number].write(writers[number%len(writers)], pods, number, began)
}

// Updates each object once, in random order, and waits until each of `watching` has all events.
func updateAll(watching []*clientv3.Client) {
	beforeUpdates = revision()
	var watches []chan any
	for _, c := range watching {
		watches = append(watches, watch(c, pods, beforeUpdates, *podCount))
	}
	order := rand.New(rand.NewSource(beforeUpdates)).Perm(*podCount)
	parallel(*podCount, updatesInFlight, func(n int) { update(order[n]) })
	for _, done := range watches {
		<-done
	}
}

func compact(revision int64) {
	must(leader.Compact(ctx, revision, clientv3.WithCompactPhysical()))
}

// Lets the server compile its code and start its threads, and leaves an empty database.
func warmUp() {
	fullCount := *podCount
	*podCount = max(1, fullCount/warmUpDivisor)
	for _, step := range []string{"create", "update", "update", "list", "catch-up"} {
		run(step)
	}
	must(leader.Delete(ctx, prefixOf(pods), clientv3.WithPrefix()))
	run("compact")
	run("defragment")
	*podCount = fullCount
}

// Counts the events after a revision, until `running` ends.
func countEvents(running context.Context, c *clientv3.Client, after int64, count *atomic.Int64) {
	for response := range c.Watch(running, prefixOf(pods), clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(after+1)) {
		count.Add(int64(len(response.Events)))
	}
	if running.Err() == nil {
		log.Fatal("a watch has ended early")
	}
}

// Measures the rate of updates before and during `work`. An update counts when all watchers have it.
func updatesDuring(work func()) figures {
	running, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()
	var acknowledged atomic.Int64
	received := make([]atomic.Int64, len(watchers))
	after := revision()
	for n, c := range watchers {
		group.Go(func() { countEvents(running, c, after, &received[n]) })
	}
	for range updatesInFlight {
		group.Go(func() {
			for running.Err() == nil {
				update(rand.Intn(*podCount))
				acknowledged.Add(1)
			}
		})
	}
	delivered := func() float64 {
		count := acknowledged.Load()
		for n := range received {
			count = min(count, received[n].Load())
		}
		return float64(count)
	}
	time.Sleep(rampUp)
	atStart := delivered()
	baselineSeconds := secondsOf(func() { time.Sleep(*baseline) })
	beforeWork := delivered()
	seconds := secondsOf(work)
	return figures{
		"seconds": seconds,
		"before":  (beforeWork - atStart) / baselineSeconds,
		"during":  (delivered() - beforeWork) / seconds,
	}
}

// Returns the p99 of small puts during `work`, in ms. A put's latency counts from when it was due.
func putP99During(c *clientv3.Client, work func()) float64 {
	var latencies samples
	var group sync.WaitGroup
	var isOver atomic.Bool
	group.Go(func() {
		for due := time.Now(); !isOver.Load(); due = due.Add(time.Second / putsPerSecond) {
			time.Sleep(time.Until(due))
			group.Go(func() {
				key := keyOf(nodeLeases, rand.Intn(*nodeCount))
				retry(func() (*clientv3.PutResponse, error) { return c.Put(ctx, key, string(filler[:256])) })
				latencies.add(due)
			})
		}
	})
	work()
	isOver.Store(true)
	group.Wait()
	return latencies.quantile(0.99)
}

func listBesidePuts() figures {
	// On the connection of the list, the puts would wait behind its pages.
	c := dial(members()[0])
	defer c.Close()
	putP99During(c, func() { time.Sleep(rampUp) })
	before := putP99During(c, func() { time.Sleep(*baseline) })
	var seconds float64
	during := putP99During(c, func() { seconds = run("list")["seconds"] })
	return figures{"seconds": seconds, "before": before, "during": during}
}

func discardSnapshot() {
	snapshot := must(leader.SnapshotWithVersion(ctx)).Snapshot
	defer snapshot.Close()
	// The wrapper hides Discard's own method for copying, which reads only 8 KiB at a time.
	size := must(io.CopyBuffer(struct{ io.Writer }{io.Discard}, snapshot, make([]byte, 1<<20)))
	if size < int64(*podCount)*int64(*valueBytes) {
		log.Fatalf("a snapshot of %d bytes cannot hold all values", size)
	}
}

func secondsOf(work func()) float64 {
	start := time.Now()
	work()
	return time.Since(start).Seconds()
}

func run(step string) figures {
	start := time.Now()
	switch step {
	case "warm-up":
		warmUp()
	case "create":
		putAll(max(1, min(txnOpsMax, txnBytesMax / *valueBytes)), createsInFlight)
	case "put":
		// etcd keeps 5,000 entries in memory, so a long run of large transactions would need gigabytes.
		putAll(1, updatesInFlight)
	case "update":
		updateAll(watchers)
	case "update-unwatched":
		updateAll(nil)
	case "update-briefly":
		return updatesDuring(func() { time.Sleep(*baseline) })
	case "list":
		list(leader, pods, kubectlPage, 0)
	case "list-beside-puts":
		return listBesidePuts()
	case "catch-up":
		<-watch(leader, pods, beforeUpdates, *podCount)
	case "compact":
		compact(revision())
	case "compact-under-load":
		beforeLoad := revision()
		return updatesDuring(func() { compact(beforeLoad) })
	case "defragment":
		must(leader.Defragment(ctx, members()[0]))
	case "snapshot":
		discardSnapshot()
	case "status":
		return figures{"dbSize": float64(must(leader.Status(ctx, members()[0])).DbSize)}
	default:
		log.Fatalf("there is no step %q", step)
	}
	return figures{"seconds": time.Since(start).Seconds()}
}

func main() {
	flag.Parse()
	defer runtime.KeepAlive(make([]byte, ballastBytes))
	podBytes = func(int) int { return *valueBytes }
	for _, address := range members() {
		writers = append(writers, dial(address))
	}
	for n := range *watcherCount {
		watchers = append(watchers, dial(members()[n%len(writers)]))
	}
	leader = writers[0]
	objects = make([]object, *podCount)
	for n := range objects {
		objects[n].revision = unknownRevision
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		result := run(input.Text())
		result["failures"] = float64(failures.Swap(0))
		must(0, json.NewEncoder(os.Stdout).Encode(result))
	}
}
