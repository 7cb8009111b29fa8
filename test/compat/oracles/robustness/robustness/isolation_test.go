package robustness

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.uber.org/zap"
)

const (
	// A member that is really cut off falls behind within a few seconds.
	lagTimeout = 10 * time.Second
	// A member that still reaches a quorum answers a read within this time.
	probeTimeout = 300 * time.Millisecond
	// etcd's proxy moves up by this many ports. Each test has a network namespace of its own.
	proxyPortOffset = 1000
)

// isolation is etcd's blackhole fault in both directions. etcd's proxy cuts only the connections
// that a member accepts. A follower gets its entries on those that it dials, so it would keep up.
type isolation struct {
	failpoint.Failpoint
	// Nil while no member is cut off.
	current atomic.Pointer[cut]
}

type cut struct {
	member e2e.EtcdProcess
	pid    string
	healed chan struct{}
}

// newIsolation puts a relay in front of each member's proxy. Call it before the members start.
func newIsolation(t *testing.T, cluster *e2e.EtcdProcessCluster, fault failpoint.Failpoint) *isolation {
	i := &isolation{Failpoint: fault}
	for _, member := range cluster.Procs {
		proxyURL := &member.Config().Proxy.From
		listener, err := net.Listen("tcp", proxyURL.Host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		proxyURL.Host = fmt.Sprintf("localhost:%d", listener.Addr().(*net.TCPAddr).Port+proxyPortOffset)
		go func() {
			for {
				dialer, err := listener.Accept()
				if err != nil {
					return
				}
				go i.relay(dialer, member)
			}
		}()
	}
	return i
}

// relay forwards one connection. During a cut the connection is silent, and afterwards it breaks.
func (i *isolation) relay(dialer net.Conn, member e2e.EtcdProcess) {
	defer dialer.Close()
	acceptor, err := net.Dial("tcp", member.Config().Proxy.From.Host)
	if err != nil {
		return
	}
	dialerPid := sync.OnceValue(func() string {
		return pidOf("sport", portOf(dialer.RemoteAddr()), "dport", portOf(dialer.LocalAddr()))
	})
	forward := func(from, to net.Conn) {
		defer to.Close()
		buffer := make([]byte, 32*1024)
		for {
			length, readErr := from.Read(buffer)
			if c := i.current.Load(); c != nil && (c.member == member || c.pid == dialerPid()) {
				<-c.healed
				return
			}
			if _, err := to.Write(buffer[:length]); err != nil || readErr != nil {
				return
			}
		}
	}
	go forward(acceptor, dialer)
	forward(dialer, acceptor)
}

func portOf(address net.Addr) string { return ":" + strconv.Itoa(address.(*net.TCPAddr).Port) }

// pidOf names the process whose TCP socket matches this filter of `ss`. It is empty if none does.
func pidOf(filter ...string) string {
	output, _ := exec.Command("ss", append([]string{"-Htanp"}, filter...)...).Output()
	return regexp.MustCompile(`pid=\d+`).FindString(string(output))
}

// Inject fails unless the member was cut off, and then got a Raft snapshot if the fault needs one.
func (i *isolation) Inject(
	ctx context.Context, t *testing.T, _ *zap.Logger,
	cluster *e2e.EtcdProcessCluster, _ time.Time, _ identity.Provider,
) ([]report.ClientReport, error) {
	member := cluster.Procs[rand.Intn(len(cluster.Procs))]
	untilSnapshot := i.Failpoint == failpoint.BlackholeUntilSnapshot
	linesBefore := len(member.Logs().Lines())
	err := i.cutOff(ctx, t, cluster, member, untilSnapshot)
	// Shards bound their logs by bytes, so this lag needs no Raft snapshot there.
	if err == nil && untilSnapshot && !isSharded(cluster) {
		err = awaitSnapshot(t, member, linesBefore)
	}
	if err != nil {
		return nil, fmt.Errorf("NOT TRIGGERED: %w", err)
	}
	return nil, nil
}

func (i *isolation) cutOff(
	ctx context.Context, t *testing.T,
	cluster *e2e.EtcdProcessCluster, member e2e.EtcdProcess, untilSnapshot bool,
) error {
	reader, err := clientv3.New(clientv3.Config{Endpoints: member.EndpointsGRPC(), Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer reader.Close()
	status, err := reader.Status(ctx, member.EndpointsGRPC()[0])
	if err != nil {
		return err
	}
	pid := pidOf("sport", ":"+member.Config().Proxy.To.Port())
	if pid == "" {
		return errors.New("`ss` does not show the member's process; install iproute2")
	}
	c := &cut{member: member, pid: pid, healed: make(chan struct{})}
	i.current.Store(c)
	defer close(c.healed)
	defer i.current.Store(nil)

	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	if err := failpoint.Blackhole(ctx, t, member, cluster, untilSnapshot); err != nil {
		return fmt.Errorf("the member did not fall behind within %v: %w", lagTimeout, err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), probeTimeout)
	defer cancel()
	if _, err := reader.Get(ctx, "probe"); err == nil {
		return errors.New("the member still answers linearizable reads")
	}
	t.Logf("%s was cut off (leader: %v)", member.Config().Name, status.Leader == status.Header.MemberId)
	return nil
}

func awaitSnapshot(t *testing.T, member e2e.EtcdProcess, linesBefore int) error {
	for start := time.Now(); time.Since(start) < recoveryTimeout; time.Sleep(50 * time.Millisecond) {
		if strings.Contains(strings.Join(member.Logs().Lines()[linesBefore:], ""), "applied snapshot") {
			t.Logf("it applied a Raft snapshot after %v", time.Since(start).Round(time.Millisecond))
			return nil
		}
	}
	return fmt.Errorf("the member applied no Raft snapshot within %v", recoveryTimeout)
}
