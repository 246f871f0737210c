package main

import (
	"encoding/json"
	"log"
	"slices"
)

const entriesPerSnapshot = 100

type Snapshot struct {
	Index  int
	Term   int
	Config Config
	Store  json.RawMessage `json:",omitempty"`
}

func (n *Node) compact() {
	if n.applied-n.snapshot.Index < entriesPerSnapshot || planted("no-compaction") {
		return
	}
	store := n.store
	if planted("snapshot-without-state") {
		store.Values = map[string]string{}
	}
	if planted("sessions-not-in-snapshot") {
		store.Sessions = map[int]int{}
	}
	config, _ := n.configAt(n.applied)
	if planted("snapshot-with-latest-members") {
		config = n.config
	}
	snapshot := Snapshot{n.applied, n.termAt(n.applied), config, encode(store)}
	n.snapshot, n.entries = snapshot, slices.Clone(n.entriesAfter(n.applied))
	n.rewrite()
}

// install handles a leader's snapshot (Figure 13), and returns the last index that matches the leader's log.
func (n *Node) install(snapshot Snapshot) int {
	if snapshot.Index <= n.commit && !planted("stale-snapshot-installed") {
		return snapshot.Index
	}
	log.Printf("installing a snapshot up to entry %d", snapshot.Index)
	continues := n.termAt(snapshot.Index) == snapshot.Term
	if planted("conflicting-log-kept-after-snapshot") {
		continues = n.termAt(snapshot.Index) >= 0
	}
	var rest []Entry
	if continues {
		rest = slices.Clone(n.entriesAfter(snapshot.Index))
	}
	if planted("snapshot-without-members") {
		snapshot.Config = n.snapshot.Config
	}
	n.snapshot, n.entries = snapshot, rest
	n.config, n.configIndex = n.configAt(n.lastIndex())
	if !planted("installed-snapshot-not-persisted") {
		n.rewrite()
	}
	previous := n.store
	n.restore()
	if planted("installed-snapshot-not-applied") {
		n.store = previous
	}
	for index, write := range n.writes {
		if index <= snapshot.Index {
			write.respond(failure("the outcome is unknown"))
			delete(n.writes, index)
		}
	}
	return snapshot.Index
}

// restore resets the state machine to the snapshot.
func (n *Node) restore() {
	n.store = Store{Values: map[string]string{}, Sessions: map[int]int{}}
	if n.snapshot.Store != nil {
		must(json.Unmarshal(n.snapshot.Store, &n.store))
	}
	n.commit, n.applied = n.snapshot.Index, n.snapshot.Index
}
