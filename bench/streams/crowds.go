// Runs one row of crowds.ts with etcd's own client. It prints "ready", waits for a line of input,
// and prints the row's figures as JSON. It exits with an error if an event is missing.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefixes, keysEach, keysPerTxn = 100, 1000, 100
	watcherConnections             = 1000
	changes, changePeriod          = 280, 25 * time.Millisecond
	firstCallTimeout               = 30 * time.Second
)

var row = flag.String("row", "", "deletion, crowd or storm")
var stormConnections = flag.Int("connections", 4000, "the clients of a storm")

func ready() {
	fmt.Println("ready")
	bufio.NewScanner(os.Stdin).Scan()
}

// Returns once the server has created the watcher.
func watchPrefix(c *clientv3.Client, prefix string, options ...clientv3.OpOption) clientv3.WatchChan {
	responses := c.Watch(ctx, prefix, append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	<-responses
	return responses
}

func deletion() map[string]float64 {
	c := dial(members()...)
	parallel(prefixes*keysEach/keysPerTxn, 8, func(n int) {
		var puts []clientv3.Op
		for key := n * keysPerTxn; key < (n+1)*keysPerTxn; key++ {
			name := fmt.Sprintf("/tenants/%03d/%06d", key/keysEach, key)
			puts = append(puts, clientv3.OpPut(name, string(filler[key:][:100])))
		}
		must(c.Txn(ctx).Then(puts...).Commit())
	})
	var watchers sync.WaitGroup
	for prefix := range prefixes {
		responses := watchPrefix(c, fmt.Sprintf("/tenants/%03d/", prefix), clientv3.WithPrevKV())
		watchers.Go(func() { receive(responses, keysEach) })
	}
	ready()
	start := time.Now()
	must(c.Delete(ctx, "/tenants/", clientv3.WithPrefix()))
	watchers.Wait()
	return map[string]float64{"seconds until the last event": time.Since(start).Seconds()}
}

func crowd() map[string]float64 {
	var watchers sync.WaitGroup
	parallel(watcherConnections, 16, func(int) {
		responses := watchPrefix(dial(members()...), "/config/")
		watchers.Go(func() { receive(responses, changes) })
	})
	writer := dial(members()...)
	// This leaves a core to the server.
	runtime.GOMAXPROCS(max(1, runtime.NumCPU()-1))
	ready()
	start := time.Now()
	for change := range changes {
		time.Sleep(time.Until(start.Add(time.Duration(change) * changePeriod)))
		must(writer.Put(ctx, "/config/key", "value"))
	}
	watchers.Wait()
	return map[string]float64{"seconds until the last event": time.Since(start).Seconds()}
}

func storm() map[string]float64 {
	ready()
	start := time.Now()
	var failed atomic.Int64
	var clients sync.WaitGroup
	for range *stormConnections {
		clients.Go(func() {
			limited, cancel := context.WithTimeout(ctx, firstCallTimeout)
			defer cancel()
			// Without the client's own repetitions, a failed handshake fails the call.
			kv := pb.NewKVClient(dial(members()...).ActiveConnection())
			if _, err := kv.Range(limited, &pb.RangeRequest{Key: []byte("key")}); err != nil {
				if failed.Add(1) == 1 {
					log.Print("the first failed call: ", err)
				}
			}
		})
	}
	clients.Wait()
	return map[string]float64{
		"failed first calls":          float64(failed.Load()),
		"seconds until the last call": time.Since(start).Seconds(),
	}
}

func main() {
	flag.Parse()
	rows := map[string]func() map[string]float64{"deletion": deletion, "crowd": crowd, "storm": storm}
	fmt.Println(string(must(json.Marshal(rows[*row]()))))
}
