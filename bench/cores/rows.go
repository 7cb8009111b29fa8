// Runs one kind of request at a time, so that compare.ts can measure what it costs the leader.
//
// It reads the name of a row, prepares the row and prints a line. After another line of input it runs
// the row, and prints the number of its units. After a third line it cleans up.
// It exits with an error if a request fails, if an answer is wrong or if the leader changes.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	inFlight = 384
	// More handshakes at a time would only wait for each other.
	dialsInFlight = 16
	// The events or keep-alives of each connection in one run.
	messagesEach = 20
)

var (
	connectionCount = flag.Int("connections", 1000, "number of connections in the rows that have many")

	input   = bufio.NewScanner(os.Stdin)
	clients []*clientv3.Client
	leader  *clientv3.Client
	objects [2][]object
	// The pod updates that the history has: their number, and the revision before the first.
	podUpdates       int
	beforePodUpdates int64
)

// Prints `value`, and waits for the next line of input.
func report(value any) {
	fmt.Println(value)
	if !input.Scan() {
		os.Exit(0)
	}
}

func measure(work func() int) {
	report("ready")
	units := work()
	if status := must(leader.Status(ctx, members()[0])); status.Leader != status.Header.MemberId || failures.Load() > 0 {
		log.Fatal("the leader has changed or a request has failed, so the machine is too busy")
	}
	report(units)
}

func revision() int64 {
	return get(leader, "none").Header.Revision
}

func catchUp() int {
	<-watch(leader, pods, beforePodUpdates, podUpdates)
	return podUpdates
}

// Updates random objects through all members, with a watcher on each member.
func update(kind, count int) int {
	after, order := revision(), rand.Perm(len(objects[kind]))
	if kind == pods {
		podUpdates, beforePodUpdates = count, after
	}
	var watches []chan any
	for _, c := range clients {
		watches = append(watches, watch(c, kind, after, count))
	}
	parallel(count, inFlight, func(n int) {
		number := order[n%len(order)]
		objects[kind][number].write(clients[n%len(clients)], kind, number, began)
	})
	for _, done := range watches {
		<-done
	}
	return count
}

func updatePods() int {
	return update(pods, *podCount*2/5)
}

// Measures work that needs pod updates in the history.
func measureWithHistory(work func() int) {
	if podUpdates == 0 {
		updatePods()
	}
	measure(work)
}

func listPods(page, at int64) int {
	list(leader, pods, page, at)
	return *podCount
}

func streamPods() (count int) {
	for response := range must(leader.GetStream(ctx, prefixOf(pods), clientv3.WithPrefix())) {
		count += len(must(response, response.Err()).Kvs)
	}
	if count != *podCount {
		log.Fatalf("streamed %d pods of %d", count, *podCount)
	}
	return count
}

func getLease(c *clientv3.Client, n int) {
	if get(c, keyOf(nodeLeases, n%*nodeCount)).Count != 1 {
		log.Fatal("a node's lease is missing")
	}
}

// Opens many connections. `prepare` returns what its connection does in each round of the measurement.
func measureConnections(beginRound func(), prepare func(c *clientv3.Client) func()) {
	all, steps := make([]*clientv3.Client, *connectionCount), make([]func(), *connectionCount)
	parallel(len(all), dialsInFlight, func(n int) {
		all[n] = dial(members()[0])
		steps[n] = prepare(all[n])
	})
	measure(func() int {
		for range messagesEach {
			beginRound()
			parallel(len(all), inFlight, func(n int) { steps[n]() })
		}
		return messagesEach * len(all)
	})
	parallel(len(all), dialsInFlight, func(n int) { all[n].Close() })
}

func fanOut() {
	put := func() { must(leader.Put(ctx, "/shared", string(filler[:500]))) }
	measureConnections(put, func(c *clientv3.Client) func() {
		responses := c.Watch(ctx, "/shared", clientv3.WithCreatedNotify())
		<-responses
		return func() { receive(responses, 1) }
	})
}

func keepAlive() {
	measureConnections(func() {}, func(c *clientv3.Client) func() {
		// The lease outlasts the benchmark, so that its expiry is not counted in another row.
		request := &pb.LeaseKeepAliveRequest{ID: int64(must(c.Grant(ctx, int64(24*time.Hour/time.Second))).ID)}
		stream := must(pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx))
		return func() {
			if stream.Send(request) != nil || must(stream.Recv()).TTL <= 0 {
				log.Fatal("a keep-alive has failed")
			}
		}
	})
}

func connectAndGet(n int) {
	c := dial(members()[0])
	getLease(c, n)
	c.Close()
}

func compact() int {
	must(leader.Compact(ctx, revision(), clientv3.WithCompactPhysical()))
	podUpdates = 0
	return *podCount
}

func run(row string) {
	switch row {
	case "lease":
		measure(func() int { return update(nodeLeases, 4**nodeCount) })
	case "pod":
		measure(updatePods)
	case "list-500":
		measure(func() int { return listPods(kubectlPage, 0) })
	case "list-10000":
		measure(func() int { return listPods(cachePage, 0) })
	case "list-older":
		measureWithHistory(func() int { return listPods(kubectlPage, beforePodUpdates) })
	case "stream":
		measure(streamPods)
	case "catch-up":
		measureWithHistory(catchUp)
	case "get":
		measure(func() int { return parallel(3**nodeCount, inFlight, func(n int) { getLease(leader, n) }) })
	case "connect":
		measure(func() int { return parallel(*connectionCount, dialsInFlight, connectAndGet) })
	case "fan-out":
		fanOut()
	case "keep-alive":
		keepAlive()
	case "compaction":
		measureWithHistory(compact)
	default:
		log.Fatalf("there is no row %q", row)
	}
}

func main() {
	flag.Parse()
	for _, address := range members() {
		clients = append(clients, dial(address))
	}
	leader = clients[0]
	objects[pods], objects[nodeLeases] = create(leader, pods, *podCount), create(leader, nodeLeases, *nodeCount)
	for {
		report("idle")
		run(input.Text())
	}
}
