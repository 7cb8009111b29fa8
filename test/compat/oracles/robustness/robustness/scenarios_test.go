package robustness

import (
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// etcd's other regressions need Go failpoints inside the server.
func TestIssue13766(t *testing.T) { regression(t) }
func TestIssue15220(t *testing.T) { regression(t) }
func TestIssue15271(t *testing.T) { regression(t) }
func TestIssue20221(t *testing.T) { regression(t) }

var etcd, kubernetes = traffic.EtcdPutDeleteLease, traffic.Kubernetes

func TestEtcdKill(t *testing.T)      { explore(t, etcd, failpoint.KillFailpoint) }
func TestEtcdBlackhole(t *testing.T) { explore(t, etcd, failpoint.BlackholePeerNetwork) }
func TestEtcdDelay(t *testing.T)     { explore(t, etcd, failpoint.DelayPeerNetwork) }
func TestEtcdReplace(t *testing.T)   { explore(t, etcd, failpoint.MemberReplace) }

func TestKubernetesKill(t *testing.T)     { explore(t, kubernetes, failpoint.KillFailpoint) }
func TestKubernetesSnapshot(t *testing.T) { explore(t, kubernetes, failpoint.BlackholeUntilSnapshot) }
func TestKubernetesDrop(t *testing.T)     { explore(t, kubernetes, failpoint.DropPeerNetwork) }
func TestKubernetesReplace(t *testing.T)  { explore(t, kubernetes, failpoint.MemberReplace) }

// regression runs the scenario of etcd that has the test's name.
func regression(t *testing.T) {
	for _, scenario := range scenarios.Regression(t) {
		if "Test"+scenario.Name == t.Name() {
			run(t, scenario)
			return
		}
	}
	t.Fatal("etcd has no regression scenario with this name")
}

// explore runs three members with frequent snapshots, compactions and progress notifications.
func explore(t *testing.T, requests traffic.Traffic, fault failpoint.Failpoint) {
	scenario := scenarios.TestScenario{Traffic: requests, Failpoint: fault}
	scenario.Profile.KeyValue = &traffic.KeyValueHigh
	scenario.Profile.Watch = &traffic.WatchDefault
	scenario.Profile.Compaction = &traffic.CompactionDefault
	scenario.Cluster = *e2e.NewConfig(
		// Network faults need the proxy, and the proxy needs peer TLS.
		e2e.WithPeerProxy(true),
		e2e.WithIsPeerTLS(true),
		e2e.WithSnapshotCount(50),
		e2e.WithSnapshotCatchUpEntries(100),
		e2e.WithWatchProcessNotifyInterval(100*time.Millisecond),
	)
	run(t, scenario)
}
