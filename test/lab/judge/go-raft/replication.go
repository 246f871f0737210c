package main

import "time"

const (
	heartbeatInterval    = 75 * time.Millisecond
	maxEntriesPerMessage = 64
)

// Progress is what a leader knows about a follower.
type Progress struct {
	next       int // advances when entries are sent, so several messages can be in flight
	match      int
	sentRound  int
	ackedRound int
}

func (n *Node) progressOf(id string) *Progress {
	if n.progress[id] == nil {
		n.progress[id] = &Progress{next: n.lastIndex() + 1}
	}
	return n.progress[id]
}

func (n *Node) replicate(isHeartbeat bool) {
	if isHeartbeat {
		n.deadline = time.Now().Add(heartbeatInterval)
	}
	for _, id := range n.others() {
		p := n.progressOf(id)
		if (!isHeartbeat || planted("no-heartbeats")) && p.next > n.lastIndex() && p.sentRound == n.round {
			continue
		}
		m := Message{Kind: "append", Commit: n.commit, Round: n.round}
		if p.next <= n.snapshot.Index {
			m.Snapshot, p.next = &n.snapshot, n.snapshot.Index+1
		} else {
			m.Index = min(p.next-1, n.lastIndex())
			entries := n.entriesAfter(m.Index)
			m.LogTerm, m.Entries = n.termAt(m.Index), entries[:min(len(entries), maxEntriesPerMessage)]
			p.next = m.Index + len(m.Entries) + 1
		}
		p.sentRound = n.round
		n.send(id, m)
	}
}

func (n *Node) onAppend(m Message) {
	if n.role == candidate && planted("candidate-ignores-leader") {
		return
	}
	reply := Message{Kind: "append-reply", Round: m.Round}
	if m.Term == n.term || planted("earlier-term-accepted") {
		n.becomeFollower()
		n.heardAt = time.Now()
		if !planted("heartbeat-keeps-timer") {
			n.resetElectionTimer()
		}
		if planted("vote-cleared-by-heartbeat") && n.votedFor != "" {
			n.setBallot(n.term, "")
		}
		if m.Snapshot != nil {
			reply.Index, reply.Success = n.install(*m.Snapshot), true
		} else {
			reply.Index, reply.Success = n.appendEntries(m)
		}
	} else {
		// The sender may lead this node's term by now, and must not take the reply for that of a recent round.
		reply.Index, reply.Round = n.lastIndex()+1, 0
	}
	n.send(m.From, reply)
}

// appendEntries returns the last index that matches the leader's log, or else the index for the leader to try next.
func (n *Node) appendEntries(m Message) (int, bool) {
	if m.Index < n.snapshot.Index {
		return n.snapshot.Index, true
	}
	if m.Index > n.lastIndex() {
		return n.lastIndex() + 1, false
	}
	skipsCheck := planted("no-consistency-check") || (planted("heartbeat-not-checked") && len(m.Entries) == 0)
	if conflict := n.termAt(m.Index); conflict != m.LogTerm && !skipsCheck {
		first := m.Index
		for first > n.commit+1 && n.termAt(first-1) == conflict {
			first--
		}
		return first, false
	}
	for offset, entry := range m.Entries {
		index := m.Index + 1 + offset
		if index <= n.lastIndex() {
			matches := n.termAt(index) == entry.Term && !planted("truncation-on-every-append")
			if matches || planted("no-truncation") {
				continue
			}
			n.truncate(index)
		}
		n.append(entry)
	}
	match := m.Index + len(m.Entries)
	switch {
	case planted("follower-applies-uncommitted"):
		n.commit = max(n.commit, match)
	case planted("commit-beyond-verified"):
		n.commit = max(n.commit, min(m.Commit, n.lastIndex()))
	default:
		n.commit = max(n.commit, min(m.Commit, match))
	}
	return match, true
}

func (n *Node) onAppendReply(m Message) {
	p := n.progressOf(m.From)
	p.ackedRound = max(p.ackedRound, m.Round)
	if planted("read-confirmed-by-earlier-round") {
		p.ackedRound = n.round
	}
	switch {
	case m.Success && planted("match-index-from-log"):
		p.match = n.lastIndex()
	case m.Success:
		p.match = max(p.match, m.Index)
		p.next = max(p.next, p.match+1)
	case !planted("no-backtracking"):
		p.next = max(1, min(p.next, m.Index))
	}
}

func (n *Node) advanceCommit() {
	for index := n.lastIndex(); index > n.commit; index-- {
		if n.termAt(index) != n.term && !planted("earlier-term-committed-by-counting") {
			return
		}
		// The leader counts itself before its fsync, since no effect of the commit leaves the outbox until then.
		if n.hasQuorum(func(id string) bool { return id == n.id || n.progressOf(id).match >= index }) {
			n.commit = index
		}
	}
}
