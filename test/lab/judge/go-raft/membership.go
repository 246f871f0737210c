package main

import "slices"

// Config is joint while it has `Old` (§6).
type Config struct {
	Voters []string
	Old    []string `json:",omitempty"`
}

func (c Config) members() []string { return sorted(append(slices.Clone(c.Voters), c.Old...)) }

func sorted(ids []string) []string {
	ids = slices.Clone(ids)
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Change is a client that waits for a configuration.
type Change struct {
	voters  []string
	respond func(Reply)
}

func (n *Node) others() []string {
	return slices.DeleteFunc(n.config.members(), func(id string) bool { return id == n.id })
}

func (n *Node) hasQuorum(agrees func(id string) bool) bool {
	isMajority := func(voters []string) bool {
		count := 0
		for _, id := range voters {
			if agrees(id) {
				count++
			}
		}
		if planted("removed-leader-counts-itself") && !slices.Contains(voters, n.id) {
			count++
		}
		if planted("quorum-too-small") && n.role == leader {
			return count >= len(voters)/2
		}
		return count > len(voters)/2
	}
	config := n.config
	switch {
	case planted("quorum-of-old-configuration"):
		config = n.initial
	case planted("joint-new-voters-alone"):
		config.Old = nil
	case planted("joint-old-voters-alone") && config.Old != nil:
		config.Voters = config.Old
	}
	return isMajority(config.Voters) && (config.Old == nil || isMajority(config.Old))
}

// mayCampaign includes a node whose removal is uncommitted, since it may have the only up-to-date log (thesis §4.2.2).
func (n *Node) mayCampaign() bool {
	if planted("outsider-campaigns") {
		return true
	}
	committed, _ := n.configAt(n.commit)
	return slices.Contains(n.config.members(), n.id) || slices.Contains(committed.members(), n.id)
}

func (n *Node) changeMembership(voters []string, respond func(Reply)) {
	isStable := n.config.Old == nil && n.configIndex <= n.commit
	switch {
	case len(voters) == 0 || slices.ContainsFunc(voters, func(id string) bool { return n.peers[id] == nil }):
		respond(failure("members must be ids from --nodes"))
	case !isStable && !planted("overlapping-changes"):
		respond(failure("another change is in progress"))
	case isStable && slices.Equal(voters, sorted(n.config.Voters)):
		respond(Reply{"ok": true})
	default:
		n.append(Entry{Term: n.term, Config: &Config{Voters: voters, Old: n.config.Voters}})
		if planted("change-acknowledged-before-commit") {
			respond(Reply{"ok": true})
		} else {
			n.changes = append(n.changes, Change{voters, respond})
		}
	}
}

// advanceMembership takes the leader's next step once the latest configuration is committed.
func (n *Node) advanceMembership() {
	if n.configIndex > n.commit {
		return
	}
	if n.config.Old != nil {
		n.append(Entry{Term: n.term, Config: &Config{Voters: n.config.Voters}})
		n.replicate(true)
		return
	}
	for _, change := range n.changes {
		change.respond(outcome(slices.Equal(change.voters, n.config.Voters), "another change replaced this one"))
	}
	n.changes = nil
	if !slices.Contains(n.config.Voters, n.id) && !planted("removed-leader-stays") {
		n.becomeFollower()
	}
}
