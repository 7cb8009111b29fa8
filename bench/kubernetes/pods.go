// Plays the etcd benchmark of kubernetes/perf-tests (clusterloader2/testing/etcd), and also times
// progress notifications. It prints "loaded" when the measured run begins, and its figures as JSON
// at the end. It exits with an error if a request keeps failing, or if an answer is wrong.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writers, putsPerSecond = 10, 1000
	valueBytes             = 8000
	// Without a limit, the puts that queue during one stall can exhaust the memory of both sides.
	inFlightMax = 128
	// An API server asks for progress this often while a consistent read waits.
	progressPeriod = 100 * time.Millisecond
)

var (
	seconds       = flag.Float64("seconds", 300, "length of the measured run")
	compactPeriod = flag.Float64("compaction", 90, "seconds between compactions")

	puts, progress, compactions samples
)

func currentRevision(c *clientv3.Client) int64 {
	return get(c, keyOf(events, 0)).Header.Revision
}

// Starts puts on schedule, also while earlier ones are late.
func write(start time.Time) {
	var clients [writers]*clientv3.Client
	for n := range clients {
		clients[n] = dial(members()...)
	}
	parallel(int(*seconds*putsPerSecond), inFlightMax, func(n int) {
		due := start.Add(time.Duration(n) * time.Second / putsPerSecond)
		time.Sleep(time.Until(due))
		value := string(filler[rand.Intn(len(filler)-valueBytes):][:valueBytes])
		retry(func() (*clientv3.PutResponse, error) {
			return clients[n%writers].Put(ctx, keyOf(pods, n%*podCount), value)
		})
		puts.add(due)
	})
}

// Each compaction keeps the history since the one before.
func compact(c *clientv3.Client, start, end time.Time) {
	period := time.Duration(*compactPeriod * 1e9)
	revision := currentRevision(c)
	for due := start.Add(period); due.Before(end); due = due.Add(period) {
		time.Sleep(time.Until(due))
		next := currentRevision(c)
		retry(func() (any, error) {
			// The revision is already compacted if an attempt that timed out was applied.
			if _, err := c.Compact(ctx, revision, clientv3.WithCompactPhysical()); err != rpctypes.ErrCompacted {
				return nil, err
			}
			return nil, nil
		})
		compactions.add(due)
		revision = next
	}
}

// Times how long the watch of a quiet kind takes to reach the current revision, as a consistent
// read from a watch cache has to.
func awaitProgress(c *clientv3.Client, end time.Time) {
	// An API server also asks for periodic notifications. Without them, kine reports no progress.
	responses := c.Watch(ctx, prefixOf(events), clientv3.WithPrefix(), clientv3.WithCreatedNotify(),
		clientv3.WithProgressNotify())
	<-responses
	for ; time.Now().Before(end); time.Sleep(progressPeriod) {
		wanted, start := currentRevision(c), time.Now()
		for reached := int64(0); reached < wanted; {
			if time.Since(start) > time.Minute {
				log.Printf("the watch has not reached revision %d in a minute", wanted)
				failures.Add(1)
				break
			}
			retry(func() (any, error) { return nil, c.RequestProgress(ctx) })
			for again := time.After(progressPeriod); again != nil && reached < wanted; {
				select {
				case response := <-responses:
					if !response.IsProgressNotify() {
						log.Fatalf("not a progress notification: %v", response.Err())
					}
					reached = response.Header.Revision
				case <-again:
					again = nil
				}
			}
		}
		progress.add(start)
	}
}

func main() {
	flag.Parse()
	podBytes = func(int) int { return valueBytes }
	c := dial(members()...)
	create(c, pods, *podCount)
	loaded := currentRevision(c)
	// The server writes out what was loaded.
	time.Sleep(3 * time.Second)
	fmt.Println("loaded")

	start := time.Now()
	end := start.Add(time.Duration(*seconds * 1e9))
	var group sync.WaitGroup
	group.Go(func() { write(start) })
	group.Go(func() { compact(c, start, end) })
	group.Go(func() { awaitProgress(dial(members()...), end) })
	group.Wait()
	count := get(c, prefixOf(pods), clientv3.WithPrefix(), clientv3.WithCountOnly()).Count
	if rise := currentRevision(c) - loaded; count != int64(*podCount) || rise < int64(len(puts.ms)) {
		log.Fatalf("%d pods, and %d revisions for %d puts", count, rise, len(puts.ms))
	}
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"putP50": puts.quantile(0.5), "putP99": puts.quantile(0.99), "putWorst": puts.quantile(1),
		"progressP50": progress.quantile(0.5), "progressP99": progress.quantile(0.99),
		"compaction": compactions.quantile(1) / 1000, "failures": float64(failures.Load()),
	})
}
