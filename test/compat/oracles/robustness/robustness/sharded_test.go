package robustness

// etcd's validators for watches and for reads at a revision replay etcd's log. A sharded cluster has
// no such log, so this file rebuilds the history from what the clients saw, and checks against that.

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/random"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

// A range asks every shard. With etcd's 200 ms, a busy machine would answer almost no request.
const shardedRequestTimeout = 2 * time.Second

func isSharded(cluster *e2e.EtcdProcessCluster) bool {
	_, err := os.Stat(filepath.Join(cluster.Procs[0].Config().DataDirPath, "shards"))
	return err == nil
}

// watchedCompactions compacts only revisions that its own watch has received. A kill of the only
// member cuts off every watch. etcd's loop could then compact a write that got no response before
// any watch is back, and the history could not be rebuilt. Other watches can still fall behind.
type watchedCompactions struct {
	traffic.Traffic
	t *testing.T
}

func (w watchedCompactions) RunCompactLoop(
	ctx context.Context, c *client.RecordingClient, param traffic.RunCompactLoopParam,
) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ticker := time.NewTicker(param.Period)
	defer ticker.Stop()
	compacted, received := int64(1), int64(1)
	watch := c.Watch(ctx, "", received+1, true, false, false)
	for {
		select {
		case <-param.Finish:
			w.t.Logf("compacted up to revision %d of %d", compacted, received)
			return
		case response, isOpen := <-watch:
			if !isOpen || response.Err() != nil {
				w.t.Errorf("VIOLATION: a watch ended after revision %d: %v", received, response.Err())
				return
			}
			for _, event := range response.Events {
				received = event.Kv.ModRevision
			}
		case <-ticker.C:
			revision := random.RandRange(compacted, received+1)
			if _, err := c.Compact(ctx, revision); err == nil {
				compacted = revision
			}
		}
	}
}

// checkWithoutLog requires that one history, with one write at each revision, explains all
// acknowledged transactions, all ranges and all watches. It returns the reports to linearize.
func checkWithoutLog(t *testing.T, reports []report.ClientReport) []report.ClientReport {
	writes := acknowledgedWrites(t, reports)
	acknowledged := maps.Clone(writes)
	addWatchedWrites(writes, reports)
	var requests []model.EtcdRequest
	for revision := int64(2); len(requests) < len(writes); revision++ {
		if writes[revision] == nil {
			t.Errorf("INCONCLUSIVE: no client saw revision %d; it is a hole, or was compacted", revision)
			return reports
		}
		txn := &model.TxnRequest{OperationsOnSuccess: writes[revision]}
		requests = append(requests, model.EtcdRequest{Type: model.Txn, Txn: txn})
	}
	replay := model.NewReplay(requests)
	ranges, events := 0, 0
	for _, client := range reports {
		for _, call := range client.KeyValue {
			request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
			if request.Type != model.Range || response.Range == nil {
				continue
			}
			ranges++
			if err := checkRange(replay, request, response); err != nil {
				t.Errorf("VIOLATION: client %d, range %+v: %v", client.ClientID, *request.Range, err)
			}
		}
		events += client.WatchEventCount()
		for _, watch := range client.Watch {
			if err := checkWatch(replay, watch); err != nil {
				t.Errorf("VIOLATION: client %d, watch %+v: %v", client.ClientID, watch.Request, err)
			}
		}
	}
	t.Logf("checked %d ranges and %d events against %d revisions, %d of them from responses",
		ranges, events, len(writes), len(acknowledged))
	unexplained := map[model.Event]int64{}
	for _, event := range replay.Events {
		if acknowledged[event.Revision] == nil {
			unexplained[event.Event] = event.Revision
		}
	}
	return settleTransactions(t, reports, unexplained)
}

// settleTransactions decides unanswered transactions by the events that no response explains, as
// each open one doubles the search for a linearization. A wrong decision can only fail that search.
func settleTransactions(
	t *testing.T, reports []report.ClientReport, unexplained map[model.Event]int64,
) []report.ClientReport {
	settled, open := slices.Clone(reports), map[model.RequestType]int{}
	for at, client := range reports {
		settled[at].KeyValue = nil
		for _, call := range client.KeyValue {
			request := call.Input.(model.EtcdRequest)
			isOpen := call.Output.(model.MaybeEtcdResponse).Error != "" && !request.IsRead()
			if isOpen && request.Type == model.Txn {
				revision, mayHaveDeleted := outcomeOf(request.Txn, unexplained)
				if revision == 0 && !mayHaveDeleted {
					continue
				}
				if revision != 0 {
					call.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: revision}
					call.Return, isOpen = max(call.Call+1, firstSeen(reports, revision)), false
				}
			}
			if isOpen {
				open[request.Type]++
			}
			settled[at].KeyValue = append(settled[at].KeyValue, call)
		}
	}
	t.Logf("requests with an unknown outcome: %v", open)
	return settled
}

// outcomeOf returns the revision of the transaction's puts, whose values are unique, or 0.
func outcomeOf(txn *model.TxnRequest, unexplained map[model.Event]int64) (revision int64, mayHaveDeleted bool) {
	for _, each := range txn.AllOperations() {
		if each.Type == model.PutOperation {
			revision = max(revision, unexplained[model.Event{Type: each.Type, Key: each.Put.Key, Value: each.Put.Value}])
		} else if unexplained[model.Event{Type: each.Type, Key: each.Delete.Key}] != 0 {
			mayHaveDeleted = true
		}
	}
	return revision, mayHaveDeleted
}

// firstSeen returns the time of the first response with at least this revision.
func firstSeen(reports []report.ClientReport, revision int64) int64 {
	first := int64(math.MaxInt64)
	for _, client := range reports {
		for _, call := range client.KeyValue {
			if call.Output.(model.MaybeEtcdResponse).Revision >= revision {
				first = min(first, call.Return)
			}
		}
	}
	return first
}

// acknowledgedWrites returns the effects of the answered transactions, by revision.
func acknowledgedWrites(t *testing.T, reports []report.ClientReport) map[int64][]model.EtcdOperation {
	writes := map[int64][]model.EtcdOperation{}
	for _, client := range reports {
		for _, call := range client.KeyValue {
			request, response := call.Input.(model.EtcdRequest), call.Output.(model.MaybeEtcdResponse)
			if request.Type != model.Txn || response.Txn == nil {
				continue
			}
			branch := request.Txn.OperationsOnSuccess
			if response.Txn.Failure {
				branch = request.Txn.OperationsOnFailure
			}
			var effects []model.EtcdOperation
			for at, each := range branch {
				each.Put.LeaseID = 0
				if each.Type == model.PutOperation || response.Txn.Results[at].Deleted > 0 {
					effects = append(effects, each)
				}
			}
			if effects == nil {
				continue
			}
			if writes[response.Revision] != nil {
				t.Errorf("VIOLATION: two writes got revision %d", response.Revision)
			}
			writes[response.Revision] = effects
		}
	}
	return writes
}

// addWatchedWrites adds lease revocations, and writes whose responses were lost.
func addWatchedWrites(writes map[int64][]model.EtcdOperation, reports []report.ClientReport) {
	for _, client := range reports {
		for _, watch := range client.Watch {
			if watch.Request.Key != "" || !watch.Request.WithPrefix {
				continue
			}
			seen := map[int64][]model.EtcdOperation{}
			for _, response := range watch.Responses {
				for _, event := range response.Events {
					effect := model.EtcdOperation{Type: event.Type}
					effect.Put.Key, effect.Put.Value, effect.Delete.Key = event.Key, event.Value, event.Key
					seen[event.Revision] = append(seen[event.Revision], effect)
				}
			}
			for revision, effects := range seen {
				if writes[revision] == nil {
					writes[revision] = effects
				}
			}
		}
	}
}

func checkRange(replay *model.EtcdReplay, request model.EtcdRequest, got model.MaybeEtcdResponse) error {
	state, err := replay.StateForRevision(cmp.Or(request.Range.Revision, got.Revision))
	if err != nil {
		return err
	}
	_, want := state.Step(request)
	if got.Range.Count != want.Range.Count || !slices.Equal(got.Range.KVs, want.Range.KVs) {
		return fmt.Errorf("got %+v, want %+v", *got.Range, *want.Range)
	}
	return nil
}

// checkWatch requires exactly the matching events, in order and in whole revisions, and that no
// progress notification is ahead of them or behind them.
func checkWatch(replay *model.EtcdReplay, watch model.WatchOperation) error {
	due := replay.EventsForWatch(watch.Request)
	hasBegun, reached := watch.Request.Revision != 0, int64(0)
	for _, response := range watch.Responses {
		if len(response.Events) == 0 && !response.IsProgressNotify {
			continue
		}
		first, last := response.Revision+1, response.Revision
		if count := len(response.Events); count > 0 {
			first, last = response.Events[0].Revision, response.Events[count-1].Revision
		}
		// Without a start revision, the first response shows where the watch began.
		for ; !hasBegun && len(due) > 0 && due[0].Revision < first; due = due[1:] {
		}
		if first <= reached {
			return fmt.Errorf("a response goes back from revision %d to %d", reached, first)
		}
		for _, event := range response.Events {
			if len(due) == 0 || event.PersistedEvent != due[0] {
				return fmt.Errorf("got %+v, want %+v", event.PersistedEvent, due[:min(1, len(due))])
			}
			due = due[1:]
			// A compaction may have removed the previous value.
			before, _ := replay.StateForRevision(event.Revision - 1)
			if value, exists := before.GetValue(event.Key); event.PrevValue != nil && (!exists || *value != *event.PrevValue) {
				return fmt.Errorf("%+v has the previous value %+v", event.PersistedEvent, *event.PrevValue)
			}
		}
		if len(due) > 0 && due[0].Revision <= last {
			return fmt.Errorf("%+v is missing at revision %d", due[0], last)
		}
		hasBegun, reached = true, last
	}
	return nil
}
