package main

import (
	"io"
	"log"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const (
	members = 3
	// Entries kept behind the applied one; as many again gather before they are compacted.
	keptEntries = 2_000
)

// A testNode is one member with its log in memory.
type testNode struct {
	node    *raft.RawNode
	storage *raft.MemoryStorage
	applied uint64
}

// A group lives in one process: what a member sends is stepped by the others in the same round.
type group struct {
	nodes    []*testNode
	messages int
	inbox    []*raftpb.Message
	spare    []*raftpb.Message
}

func newGroup() *group {
	g := &group{}
	peers := make([]raft.Peer, members)
	for at := range peers {
		peers[at].ID = uint64(at + 1)
	}
	logger := &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}
	for _, peer := range peers {
		storage := raft.NewMemoryStorage()
		node, err := raft.NewRawNode(&raft.Config{
			ID:              peer.ID,
			ElectionTick:    10,
			HeartbeatTick:   1,
			Storage:         storage,
			MaxSizePerMsg:   1024 * 1024,
			MaxInflightMsgs: 512,
			CheckQuorum:     true,
			PreVote:         true,
			Logger:          logger,
		})
		must(err)
		must(node.Bootstrap(peers))
		g.nodes = append(g.nodes, &testNode{node: node, storage: storage})
	}
	g.settle()
	must(g.leader().Campaign())
	g.settle()
	return g
}

func (g *group) leader() *raft.RawNode { return g.nodes[0].node }

// settle goes on until nobody has anything to do.
func (g *group) settle() {
	for busy := true; busy; {
		busy = false
		for _, each := range g.nodes {
			if each.node.HasReady() {
				busy = true
				g.work(each)
			}
		}
		inbox := g.inbox
		if len(inbox) == 0 {
			continue
		}
		g.inbox, g.spare = g.spare[:0], inbox
		g.messages += len(inbox)
		for _, message := range inbox {
			must(g.nodes[message.GetTo()-1].node.Step(message))
		}
	}
}

func (g *group) work(s *testNode) {
	ready := s.node.Ready()
	if !raft.IsEmptyHardState(ready.HardState) {
		must(s.storage.SetHardState(ready.HardState))
	}
	must(s.storage.Append(ready.Entries))
	for _, entry := range ready.CommittedEntries {
		if entry.GetType() != raftpb.EntryNormal {
			change := &raftpb.ConfChange{}
			must(proto.Unmarshal(entry.GetData(), change))
			s.node.ApplyConfChange(change)
		}
		s.applied = entry.GetIndex()
	}
	g.inbox = append(g.inbox, ready.Messages...)
	s.node.Advance(ready)
	first, err := s.storage.FirstIndex()
	must(err)
	if s.applied > first+2*keptEntries {
		must(s.storage.Compact(s.applied - keptEntries))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
