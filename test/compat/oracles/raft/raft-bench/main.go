// Raft-bench is the twin of bench/micro/raft.ts around the Go library: the same groups do the same
// work in the same order. Its argument is the seconds of CPU that a row takes; it prints a row a
// line, as JSON, with the fields of the twin's Figures.
package main

import (
	"encoding/json"
	"os"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

const (
	payloadBytes = 256
	idleGroups   = 1_000
	// Before a row is measured, as in the twin, whose compiler needs them.
	warmUpOperations = 50_000
	// Between two looks at the clock, and over which allocated bytes are counted.
	countedOperations = 2_000
)

type row struct {
	name   string
	groups []*group
	// Does the work of one round and returns how many operations it was.
	round func() int
}

type figures struct {
	Name              string  `json:"name"`
	MessagesPerSecond float64 `json:"messagesPerSecond"`
	CPUMicros         float64 `json:"cpuMicros"`
	Bytes             float64 `json:"bytes"`
}

func main() {
	seconds, err := strconv.ParseFloat(os.Args[1], 64)
	if err != nil {
		panic(err)
	}
	runtime.GOMAXPROCS(1)
	// Each row is built just before it runs, so the collector does not scan the other rows.
	for _, prepare := range []func() row{
		func() row { return replication("put 1", 1) },
		func() row { return replication("put 64", 64) },
		func() row { return reading("read 1", 1) },
		func() row { return reading("read 64", 64) },
		idle,
	} {
		line, err := json.Marshal(measure(prepare(), time.Duration(seconds*float64(time.Second))))
		if err != nil {
			panic(err)
		}
		os.Stdout.Write(append(line, '\n'))
	}
}

func replication(name string, batch int) row {
	one, payload := newGroup(), make([]byte, payloadBytes)
	return row{name, []*group{one}, func() int {
		for range batch {
			if err := one.leader().Propose(payload); err != nil {
				panic(err)
			}
		}
		one.settle()
		return batch
	}}
}

func reading(name string, batch int) row {
	one, context := newGroup(), make([]byte, 8)
	return row{name, []*group{one}, func() int {
		for range batch {
			one.leader().ReadIndex(context)
		}
		one.settle()
		return batch
	}}
}

func idle() row {
	groups := make([]*group, idleGroups)
	for at := range groups {
		groups[at] = newGroup()
	}
	return row{"idle", groups, func() int {
		for _, each := range groups {
			for _, member := range each.nodes {
				member.node.Tick()
			}
			each.settle()
		}
		return len(groups)
	}}
}

func measure(r row, duration time.Duration) figures {
	r.run(warmUpOperations)
	runtime.GC()
	messages, start := r.messages(), cpuTime()
	operations := 0
	for cpuTime()-start < duration {
		operations += r.run(countedOperations)
	}
	used := cpuTime() - start
	return figures{
		Name:              r.name,
		MessagesPerSecond: float64(r.messages()-messages) / used.Seconds(),
		CPUMicros:         float64(used.Microseconds()) / float64(operations),
		Bytes:             r.bytes(),
	}
}

// run does at least so many operations and returns how many it did.
func (r row) run(count int) int {
	done := 0
	for done < count {
		done += r.round()
	}
	return done
}

func (r row) messages() int {
	sum := 0
	for _, group := range r.groups {
		sum += group.messages
	}
	return sum
}

// bytes is what one operation allocates.
func (r row) bytes() float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	operations := r.run(countedOperations)
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc-before.TotalAlloc) / float64(operations)
}

// cpuTime is what the process used so far, its collector included.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		panic(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
