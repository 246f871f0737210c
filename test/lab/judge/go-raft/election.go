package main

import (
	"log"
	"math/rand"
	"strings"
	"time"
)

const (
	follower  = "follower"
	candidate = "candidate"
	leader    = "leader"

	minElectionTimeout = 300 * time.Millisecond
)

// receive applies the rules for all servers (Figure 2), and dispatches the message.
func (n *Node) receive(m Message) {
	// A PreVote changes nothing at its receiver (thesis §9.6).
	isIgnored := m.Kind == "pre-vote" || (planted("term-in-reply-ignored") && strings.HasSuffix(m.Kind, "-reply"))
	if m.Term > n.term && !isIgnored {
		n.adoptTerm(m.Term)
	}
	switch m.Kind {
	case "pre-vote":
		hasLeader := n.role == leader || time.Since(n.heardAt) < minElectionTimeout
		isGranted := m.Term >= n.term && !hasLeader && n.isUpToDate(m)
		n.send(m.From, Message{Kind: "pre-vote-reply", Round: m.Term, Success: isGranted})
	case "pre-vote-reply":
		if n.preVotes != nil && m.Round == n.term && m.Success {
			n.countPreVote(m.From)
		}
	case "vote":
		n.onVoteRequest(m)
	case "vote-reply":
		if n.role == candidate && m.Success && (m.Term == n.term || planted("late-vote-counts")) {
			n.countVote(m.From)
		}
	case "append":
		n.onAppend(m)
	case "append-reply":
		if n.role == leader && (m.Term == n.term || planted("earlier-term-reply-counts")) {
			n.onAppendReply(m)
		}
	}
}

func (n *Node) adoptTerm(term int) {
	switch {
	case planted("vote-kept-in-new-term"):
		n.setBallot(term, n.votedFor)
	case planted("follower-term-not-persisted"):
		n.term, n.votedFor = term, ""
	default:
		n.setBallot(term, "")
	}
	log.Printf("adopting term %d", term)
	if n.role != leader || !planted("no-step-down") {
		n.becomeFollower()
	}
}

func (n *Node) becomeFollower() {
	if n.role != follower {
		log.Printf("follower in term %d", n.term)
	}
	if n.role == leader {
		n.resetElectionTimer()
		n.rejectWaiting()
	}
	n.role, n.preVotes = follower, nil
}

func (n *Node) resetElectionTimer() {
	jitter := time.Duration(rand.Int63n(int64(minElectionTimeout)))
	if planted("fixed-timeout") {
		jitter = 0
	}
	n.deadline = time.Now().Add(minElectionTimeout + jitter)
}

func (n *Node) onElectionTimeout() {
	n.resetElectionTimer()
	if !n.mayCampaign() || (n.role == candidate && planted("no-second-campaign")) {
		return
	}
	n.preVotes = map[string]bool{}
	n.askForVotes("pre-vote")
	n.countPreVote(n.id)
}

func (n *Node) askForVotes(kind string) {
	for _, id := range n.others() {
		n.send(id, Message{Kind: kind, Index: n.lastIndex(), LogTerm: n.lastTerm()})
	}
}

func (n *Node) countPreVote(from string) {
	n.preVotes[from] = true
	if !n.hasWon(n.preVotes) {
		return
	}
	if planted("pre-votes-count-as-votes") {
		n.votes = n.preVotes
	} else if n.votes == nil || !planted("votes-not-cleared") {
		n.votes = map[string]bool{}
	}
	n.role, n.preVotes = candidate, nil
	if planted("own-vote-not-recorded") {
		n.setBallot(n.term+1, "")
	} else {
		n.setBallot(n.term+1, n.id)
	}
	log.Printf("candidate in term %d", n.term)
	n.resetElectionTimer()
	n.askForVotes("vote")
	n.countVote(n.id)
}

func (n *Node) hasWon(votes map[string]bool) bool {
	if planted("election-quorum-too-small") {
		return len(votes) >= len(n.config.Voters)/2
	}
	return n.hasQuorum(func(id string) bool { return votes[id] })
}

func (n *Node) onVoteRequest(m Message) {
	isCurrent := m.Term == n.term || planted("earlier-candidate-accepted")
	isFree := n.votedFor == "" || n.votedFor == m.From || planted("voting-twice")
	isGranted := isCurrent && isFree && n.isUpToDate(m)
	if isGranted {
		log.Printf("voting for %s in term %d", m.From, n.term)
		n.setBallot(n.term, m.From)
	}
	if n.role != leader && (isGranted || planted("timer-reset-on-rejection")) {
		n.resetElectionTimer()
	}
	n.send(m.From, Message{Kind: "vote-reply", Success: isGranted})
}

// isUpToDate compares a candidate's log with this node's (§5.4.1).
func (n *Node) isUpToDate(m Message) bool {
	lastTerm := n.lastTerm()
	switch {
	case planted("no-up-to-date-check"):
		return true
	case planted("longest-log-wins"):
		return m.Index >= n.lastIndex()
	case planted("only-last-term-compared"):
		return m.LogTerm >= lastTerm
	case planted("term-and-index-both-required"):
		return m.LogTerm >= lastTerm && m.Index >= n.lastIndex()
	}
	return m.LogTerm > lastTerm || (m.LogTerm == lastTerm && m.Index >= n.lastIndex())
}

func (n *Node) countVote(from string) {
	n.votes[from] = true
	if !n.hasWon(n.votes) {
		return
	}
	log.Printf("leader in term %d", n.term)
	n.role, n.preVotes, n.votes, n.deadline = leader, nil, nil, time.Now()
	if n.progress == nil || !planted("match-index-kept") {
		n.progress = map[string]*Progress{}
	}
	n.termStart = n.lastIndex() + 1
	for _, id := range n.others() {
		n.progressOf(id).next = n.termStart
	}
	if !planted("reads-wait-for-write") {
		n.append(Entry{Term: n.term})
	}
}
