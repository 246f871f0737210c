// A Raft for measuring `raftline judge`, written from the contract in docs/guides/build-your-own.md and the paper.
//
// Its choices differ from those of ../raft.py: one event loop, one-way messages on persistent connections, batching and
// pipelining, PreVote, a no-op at the start of each term, joint consensus, and one append-only file.
//
// The environment variable MISTAKE plants one mistake. To read the correct program, take every `planted` as false.
package main

import (
	"flag"
	"log"
	"net"
	"os"
	"runtime"
	"strings"
	"time"
)

var mistake = os.Getenv("MISTAKE")

func planted(name string) bool { return name == mistake }

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Node is owned by the event loop. Other goroutines reach it only through `events`.
type Node struct {
	id     string
	peers  map[string]*Peer
	events chan func()
	// Messages and replies, which leave only when everything that they promise is on disk.
	outbox []func()

	*Log
	store   Store
	commit  int
	applied int

	role     string
	deadline time.Time // of the next heartbeat at a leader, and of the next election elsewhere
	heardAt  time.Time // when a leader was last heard
	preVotes map[string]bool
	votes    map[string]bool

	progress  map[string]*Progress
	termStart int // the index of this leader's no-op
	round     int // numbers the broadcasts that confirm reads

	writes  map[int]Write
	reads   []Read
	changes []Change
}

// run handles all events that are ready as one batch, with one fsync and one message to each follower.
func (n *Node) run() {
	for {
		timer := time.NewTimer(time.Until(n.deadline))
		select {
		case event := <-n.events:
			event()
		case <-timer.C:
		}
		timer.Stop()
		for count := len(n.events); count > 0; count-- {
			(<-n.events)()
		}
		isDue := !time.Now().Before(n.deadline)
		if n.role == leader {
			n.advanceCommit()
		} else if isDue {
			n.onElectionTimeout()
		}
		n.apply()
		n.serveReads()
		if n.role == leader {
			n.replicate(isDue)
			n.advanceMembership()
		}
		if !planted("reply-before-write") {
			n.sync()
		}
		for _, send := range n.outbox {
			send()
		}
		n.outbox = nil
		n.sync()
	}
}

func main() {
	log.SetFlags(0)
	runtime.GOMAXPROCS(1)
	id := flag.String("id", "", "the id of this node")
	listen := flag.String("listen", "", "the address for clients and other nodes")
	nodes := flag.String("nodes", "", "all nodes, as id=address,...")
	data := flag.String("data", "", "the directory for this node's files")
	voters := flag.String("voters", "", "the initial configuration, as id,... (default: all nodes)")
	flag.Parse()

	n := &Node{id: *id, role: follower, peers: map[string]*Peer{}, events: make(chan func(), 1024), writes: map[int]Write{}}
	var initial Config
	for _, node := range strings.Split(*nodes, ",") {
		id, address, _ := strings.Cut(node, "=")
		initial.Voters = append(initial.Voters, id)
		n.peers[id] = newPeer(address)
	}
	if *voters != "" {
		initial.Voters = strings.Split(*voters, ",")
	}
	n.Log = openLog(*data, initial)
	n.restore()
	n.resetElectionTimer()
	log.Printf("starting in term %d, with entries %d to %d", n.term, n.snapshot.Index+1, n.lastIndex())

	listener, err := net.Listen("tcp", *listen)
	must(err)
	go n.accept(listener)
	n.run()
}
