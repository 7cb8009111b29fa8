// The clients of the outage benchmark. Each sends puts and linearizable gets on a schedule, whether
// or not earlier ones have ended. Each also watches its own puts, and keeps a session.
//
// The program prints a line when the load has begun. When its input ends, it waits for the open
// requests and prints all results as JSON. load.ts describes the fields.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// Longer than the 7 s after which a server gives up, so that the client can repeat a call.
const requestTimeout = 30 * time.Second

var (
	prefix     = flag.String("prefix", "/", "prefix of all keys")
	rate       = flag.Int("rate", 40, "puts a second of each client; it sends as many gets")
	valueBytes = flag.Int("value-bytes", 256, "size of each value")
	sessionTTL = flag.Int("session-ttl", 5, "TTL of each session in seconds")
)

type request struct {
	DueMs    float64 `json:"dueMs"`
	WaitMs   float64 `json:"waitMs"`
	Error    string  `json:"error,omitempty"`
	Key      string  `json:"key,omitempty"`
	Revision int64   `json:"revision,omitempty"`
	EventMs  float64 `json:"eventMs,omitempty"`
}

type client struct {
	etcd     *clientv3.Client
	prefix   string
	session  *concurrency.Session
	requests []*request
	// The arrival of the first event of each key, in Unix ms.
	arrivals sync.Map
}

func unixMs(moment time.Time) float64 {
	return float64(moment.UnixMicro()) / 1000
}

// Watches as an API server does: it requires a leader, and resumes when the watch is cancelled.
func (c *client) follow(revision int64) {
	for {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(revision + 1)}
		for response := range c.etcd.Watch(clientv3.WithRequireLeader(ctx), c.prefix, options...) {
			for _, event := range response.Events {
				c.arrivals.LoadOrStore(string(event.Kv.Key), unixMs(time.Now()))
				revision = event.Kv.ModRevision
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (c *client) send(r *request) {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	operation := clientv3.OpGet(c.prefix + "0")
	if r.Key != "" {
		operation = clientv3.OpPut(r.Key, string(filler[:*valueBytes]))
	}
	response, err := c.etcd.Do(limited, operation)
	r.WaitMs = unixMs(time.Now()) - r.DueMs
	if err != nil {
		r.Error = err.Error()
	} else if r.Key != "" {
		r.Revision = response.Put().Header.Revision
	}
}

// Sends requests until `running` ends, and waits for their answers. Each put has a key of its own,
// so a put that is applied twice leaves a key with version 2.
func (c *client) run(running context.Context) {
	var open sync.WaitGroup
	interval := time.Second / time.Duration(2**rate)
	for due := time.Now(); running.Err() == nil; due = due.Add(interval) {
		time.Sleep(time.Until(due))
		r := &request{DueMs: unixMs(due)}
		if len(c.requests)%2 == 0 {
			r.Key = fmt.Sprint(c.prefix, len(c.requests))
		}
		c.requests = append(c.requests, r)
		open.Go(func() { c.send(r) })
	}
	open.Wait()
}

// Records the delay of each event, and waits for those of acknowledged puts.
func (c *client) collectEvents() {
	deadline := time.Now().Add(requestTimeout)
	for _, r := range c.requests {
		arrival, found := c.arrivals.Load(r.Key)
		for !found && r.Revision != 0 && time.Now().Before(deadline) {
			time.Sleep(5 * time.Millisecond)
			arrival, found = c.arrivals.Load(r.Key)
		}
		if found {
			r.EventMs = arrival.(float64) - r.DueMs
		}
	}
}

// A session is lost if the client has given it up, or if the cluster has revoked its lease.
func (c *client) hasLostSession() bool {
	select {
	case <-c.session.Done():
		return true
	default:
		return retry(func() (*clientv3.LeaseTimeToLiveResponse, error) {
			limited, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			return c.etcd.TimeToLive(limited, c.session.Lease())
		}).TTL < 0
	}
}

// Each argument has the endpoints of one client, separated by commas.
func main() {
	flag.Parse()
	running, stop := context.WithCancel(ctx)
	var clients []*client
	var all sync.WaitGroup
	for number, addresses := range flag.Args() {
		c := &client{etcd: dial(strings.Split(addresses, ",")...), prefix: fmt.Sprint(*prefix, number, "/")}
		c.session = must(concurrency.NewSession(c.etcd, concurrency.WithTTL(*sessionTTL)))
		clients = append(clients, c)
		go c.follow(get(c.etcd, c.prefix).Header.Revision)
		all.Go(func() { c.run(running) })
	}
	fmt.Println("running")
	must(io.Copy(io.Discard, os.Stdin))
	stop()
	all.Wait()

	requests := []*request{}
	lostSessions := 0
	for _, c := range clients {
		c.collectEvents()
		requests = append(requests, c.requests...)
		if c.hasLostSession() {
			lostSessions++
		}
	}
	fmt.Println(string(must(json.Marshal(map[string]any{"requests": requests, "lostSessions": lostSessions}))))
}
