// Package robustness runs the traffic, faults and validators of etcd's robustness suite.
//
// etcd's own driver fails when the request rate is low. This driver logs that with the prefix
// "NOTE: ". A fault that was not triggered fails the test, and the history is still validated.
package robustness

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/framework"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

const (
	// Traffic before and after the fault. It covers an election.
	undisturbedTime = 2 * time.Second
	// Covers the time-out of a broken peer connection, an election, and the copy of the shards.
	recoveryTimeout = 20 * time.Second
	// The search for a linearization usually takes under a second.
	validationTimeout = time.Minute
)

func TestMain(m *testing.M) { framework.E2eTestRunner.TestMain(m) }

// withElections ends a fault when every member serves again. etcd's framework checks gRPC health
// once, directly after the fault. An etcd member passes that check without a leader, whereas a
// sharded member fails it until one of its shards has a leader.
type withElections struct{ failpoint.Failpoint }

func (w withElections) Inject(
	ctx context.Context, t *testing.T, log *zap.Logger,
	cluster *e2e.EtcdProcessCluster, start time.Time, ids identity.Provider,
) ([]report.ClientReport, error) {
	history, err := w.Failpoint.Inject(ctx, t, log, cluster, start, ids)
	if err != nil {
		return nil, err
	}
	healed := time.Now()
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for _, member := range cluster.Procs {
		for !isReady(ctx, member) {
			if ctx.Err() != nil {
				return nil, fmt.Errorf("%s is not ready after %v", member.Config().Name, recoveryTimeout)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
	t.Logf("all members were ready %v after the fault", time.Since(healed).Round(time.Millisecond))
	return history, nil
}

// isReady also counts all keys, which needs the leader of every shard. A member passes /readyz with
// one of them, and also until it has noticed that the fault has broken a connection.
func isReady(ctx context.Context, member e2e.EtcdProcess) bool {
	const countAllKeys = `{"key": "AA==", "range_end": "AA==", "count_only": true}`
	url := member.EndpointsHTTP()[0]
	return succeeds(ctx, "POST", url+"/v3/kv/range", countAllKeys) && succeeds(ctx, "GET", url+"/readyz", "")
}

func succeeds(ctx context.Context, method, url, body string) bool {
	request, _ := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// dropProxyErrors keeps a member's peer proxy running. The proxy stops accepting connections once
// 16 of its errors are unread, and each dial to a member that is down is such an error.
func dropProxyErrors(ctx context.Context, member e2e.EtcdProcess) {
	for ctx.Err() == nil {
		var errors <-chan error
		if proxy := member.PeerProxy(); proxy != nil {
			errors = proxy.Error()
		}
		select {
		case <-errors:
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func run(t *testing.T, scenario scenarios.TestScenario) {
	log := zaptest.NewLogger(t)
	scenario.Cluster.Logger = log
	cluster, err := e2e.InitEtcdProcessCluster(t, &scenario.Cluster)
	if err == nil {
		switch scenario.Failpoint {
		case failpoint.BlackholePeerNetwork, failpoint.BlackholeUntilSnapshot:
			scenario.Failpoint = newIsolation(t, cluster, scenario.Failpoint)
		}
		for _, member := range cluster.Procs {
			go dropProxyErrors(t.Context(), member)
		}
		cluster, err = e2e.StartEtcdProcessCluster(t.Context(), t, cluster, &scenario.Cluster)
	}
	if err != nil {
		t.Fatalf("the cluster did not start: %v", err)
	}
	defer func() {
		for _, member := range cluster.Procs {
			member.Kill()
		}
		cluster.ConcurrentStop()
	}()

	if isSharded(cluster) {
		traffic.RequestTimeout = shardedRequestTimeout
		if len(cluster.Procs) == 1 {
			scenario.Traffic = watchedCompactions{scenario.Traffic, t}
		}
	}
	history := recordHistory(t, log, cluster, scenario)
	if err := client.CheckEndOfTestHashKV(t.Context(), cluster); err != nil {
		t.Errorf("VIOLATION: HashKV: %v", err)
	}
	// Without entries, the validators for watches and serializable reads would be skipped.
	var entries []model.EtcdRequest
	if isSharded(cluster) {
		history = checkWithoutLog(t, history)
	} else if entries, err = report.PersistedRequestsCluster(log, cluster); err != nil || len(entries) == 0 {
		t.Errorf("cannot read requests from the WALs: %v", err)
	}
	config := validate.Config{ExpectRevisionUnique: scenario.Traffic.ExpectUniqueRevision()}
	verdict := validate.ValidateAndReturnVisualize(log, config, history, entries, validationTimeout)
	if verdict.Linearization.Status == validate.Timeout {
		t.Errorf("INCONCLUSIVE: the linearizability check took over %v", validationTimeout)
	} else if err := verdict.Error(); err != nil {
		t.Errorf("VIOLATION: %v", err)
	}
}

// recordHistory sends traffic, injects the fault and watches each member, all concurrently.
func recordHistory(
	t *testing.T, log *zap.Logger, cluster *e2e.EtcdProcessCluster, scenario scenarios.TestScenario,
) []report.ClientReport {
	start, ids := time.Now(), identity.NewIDProvider()
	clients, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer clients.Close()
	defer watchers.Close()
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	lastRevision := make(chan int64, 1)
	// Deferred, because the watchers must also end if the traffic fails with t.Fatal.
	defer close(lastRevision)
	watch := client.CollectClusterWatchEventsParam{
		Lg: log, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers,
	}
	background.Go(func() {
		if err := client.CollectClusterWatchEvents(ctx, watch); err != nil {
			t.Errorf("a watch failed: %v", err)
		}
	})

	fault := scenario.Failpoint
	if isSharded(cluster) {
		fault = withElections{fault}
	}
	var injection report.FailpointReport
	stopTraffic := make(chan report.FailpointInjection, 1)
	background.Go(func() {
		// Deferred, because a fault can end this goroutine with t.Fatal.
		defer func() { stopTraffic <- injection.FailpointInjection }()
		time.Sleep(undisturbedTime)
		done, err := failpoint.Inject(ctx, t, log, cluster, fault, start, ids)
		if err != nil {
			t.Errorf("the fault or the recovery from it failed: %v", err)
			return
		}
		injection = *done
		time.Sleep(undisturbedTime)
	})

	profile, anyRate := scenario.Profile, *scenario.Profile.KeyValue
	anyRate.MinimalQPS = 0
	profile.KeyValue = &anyRate
	history := traffic.SimulateTraffic(ctx, t, log, cluster, profile, scenario.Traffic, stopTraffic, clients)
	lastRevision <- report.OperationsMaxRevision(history)
	background.Wait()

	stats := traffic.CalculateStats(history, 0, undisturbedTime)
	if wanted := scenario.Profile.KeyValue.MinimalQPS; stats.QPS() < wanted {
		t.Logf("NOTE: request rate missed: %.0f of %.0f a second before the fault", stats.QPS(), wanted)
	}
	return append(append(history, watchers.Reports()...), injection.Client...)
}
