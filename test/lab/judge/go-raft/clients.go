package main

import "slices"

type Request struct {
	Op      string
	Key     *string
	Value   *string
	Read    string
	Session int
	Seq     int
	Members []string
	Peer    *Message
}

type Reply map[string]any

func failure(message string) Reply {
	return Reply{"ok": false, "error": map[string]string{"message": message}}
}

func outcome(ok bool, otherwise string) Reply {
	if ok {
		return Reply{"ok": true}
	}
	return failure(otherwise)
}

// Command is a `set`, or opens a session.
type Command struct {
	Op      string
	Key     string `json:",omitempty"`
	Value   string `json:",omitempty"`
	Session int    `json:",omitempty"`
	Seq     int    `json:",omitempty"`
}

// Store is the state machine.
type Store struct {
	Values   map[string]string
	Sessions map[int]int // the last `seq` of each session (§8)
}

func (s Store) get(key string) Reply {
	if value, exists := s.Values[key]; exists {
		return Reply{"ok": true, "value": value}
	}
	return Reply{"ok": true, "value": nil}
}

func (s Store) isRetry(c Command) bool { return c.Session != 0 && c.Seq <= s.Sessions[c.Session] }

func (s Store) execute(index int, c Command) Reply {
	if c.Op == "session" {
		return Reply{"ok": true, "session": index}
	}
	if c.Session != 0 {
		if s.isRetry(c) && !planted("no-deduplication") && !planted("deduplication-before-log") {
			return Reply{"ok": true}
		}
		s.Sessions[c.Session] = c.Seq
	}
	s.Values[c.Key] = c.Value
	return Reply{"ok": true}
}

// Write is a client that waits for its entry to be applied.
type Write struct {
	term    int
	respond func(Reply)
}

// Read is a client that waits for a majority to acknowledge `round`, and for `index` to be applied (thesis §6.4).
type Read struct {
	key          string
	round, index int
	respond      func(Reply)
}

func (n *Node) handle(r Request, respond func(Reply)) {
	switch {
	case r.Op == "ping" || r.Op == "add-learner":
		respond(Reply{"ok": true})
	case r.Op == "status":
		respond(Reply{"ok": true, "role": n.role, "term": n.term})
	case !slices.Contains([]string{"get", "set", "session", "change-membership"}, r.Op):
		respond(failure("unknown op"))
	case (r.Op == "get" || r.Op == "set") && r.Key == nil, r.Op == "set" && r.Value == nil:
		respond(failure("missing key or value"))
	case r.Op == "get" && (r.Read == "stale" || planted("follower-reads") && n.role != leader):
		respond(n.store.get(*r.Key))
	case n.role != leader:
		respond(failure("not the leader"))
	case r.Op == "get":
		n.read(*r.Key, respond)
	case r.Op == "set":
		n.propose(Command{r.Op, *r.Key, *r.Value, r.Session, r.Seq}, respond)
	case r.Op == "session":
		n.propose(Command{Op: r.Op}, respond)
	default:
		n.changeMembership(sorted(r.Members), respond)
	}
}

func (n *Node) propose(command Command, respond func(Reply)) {
	if planted("deduplication-before-log") && n.store.isRetry(command) {
		respond(Reply{"ok": true})
		return
	}
	index := n.append(Entry{Term: n.term, Command: &command})
	if planted("reply-before-commit") && command.Op == "set" {
		respond(Reply{"ok": true})
		return
	}
	if earlier, exists := n.writes[index]; exists {
		earlier.respond(failure("the outcome is unknown"))
	}
	n.writes[index] = Write{n.term, respond}
}

func (n *Node) apply() {
	for n.applied < min(n.commit, n.lastIndex()) {
		n.applied++
		entry, reply := n.entry(n.applied), Reply{"ok": true}
		if entry.Command != nil {
			reply = n.store.execute(n.applied, *entry.Command)
		}
		if write, exists := n.writes[n.applied]; exists {
			if write.term != entry.Term && !planted("overwritten-write-acknowledged") {
				reply = failure("another leader replaced the write")
			}
			write.respond(reply)
			delete(n.writes, n.applied)
		}
	}
	n.compact()
}

func (n *Node) read(key string, respond func(Reply)) {
	// Until its no-op is committed, a leader does not know which entries are (§8).
	index := max(n.commit, n.termStart)
	if planted("read-before-first-commit") {
		index = n.commit
	}
	n.round++
	n.reads = append(n.reads, Read{key, n.round, index, respond})
}

func (n *Node) serveReads() {
	for len(n.reads) > 0 {
		read := n.reads[0]
		hasConfirmed := func(id string) bool { return id == n.id || n.progressOf(id).ackedRound >= read.round }
		isConfirmed := n.hasQuorum(hasConfirmed) || planted("local-reads")
		if planted("read-quorum-too-small") {
			isConfirmed = isConfirmed || slices.ContainsFunc(n.others(), hasConfirmed)
		}
		if !isConfirmed || n.applied < read.index {
			return
		}
		read.respond(n.store.get(read.key))
		n.reads = n.reads[1:]
	}
}

// rejectWaiting fails what only a leader can finish. Writes stay, since another leader may commit them.
func (n *Node) rejectWaiting() {
	for _, read := range n.reads {
		read.respond(failure("no longer the leader"))
	}
	for _, change := range n.changes {
		change.respond(failure("no longer the leader"))
	}
	n.reads, n.changes = nil, nil
}
