package main

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"time"
)

// Message is any line between nodes. A reply is a message of its own, on the connection of the node that replies.
type Message struct {
	Kind string
	From string
	Term int
	// In a request, the entry before `Entries` or the candidate's last entry. In an "append-reply", the last entry that
	// matches, or after a rejection the entry to try next.
	Index    int       `json:",omitempty"`
	LogTerm  int       `json:",omitempty"`
	Entries  []Entry   `json:",omitempty"`
	Snapshot *Snapshot `json:",omitempty"`
	Commit   int       `json:",omitempty"`
	Round    int       `json:",omitempty"` // a reply repeats that of its request
	Success  bool      `json:",omitempty"`
}

func encode(value any) []byte {
	line, err := json.Marshal(value)
	must(err)
	return append(line, '\n')
}

func (n *Node) send(to string, m Message) {
	m.From, m.Term = n.id, n.term
	line := encode(map[string]Message{"peer": m})
	n.outbox = append(n.outbox, func() {
		select {
		case n.peers[to].queue <- line:
		default: // Raft tolerates a lost message, but not a blocked loop.
		}
	})
}

// Peer is the outgoing connection to one node.
type Peer struct {
	address    string
	queue      chan []byte
	connection net.Conn
}

func newPeer(address string) *Peer {
	peer := &Peer{address: address, queue: make(chan []byte, 256)}
	go func() {
		for line := range peer.queue {
			if !peer.write(line) && peer.dial() {
				peer.write(line)
			}
		}
	}()
	return peer
}

func (p *Peer) write(line []byte) bool {
	if p.connection == nil {
		return false
	}
	_, err := p.connection.Write(line)
	return err == nil
}

func (p *Peer) dial() bool {
	connection, err := net.DialTimeout("tcp", p.address, time.Second)
	if err != nil {
		return false
	}
	p.connection = connection
	// Nothing is ever received here. Reading notices a close before a message is lost to it.
	go func() {
		io.Copy(io.Discard, connection)
		connection.Close()
	}()
	return true
}

func (n *Node) accept(listener net.Listener) {
	for {
		connection, err := listener.Accept()
		must(err)
		go n.serve(connection)
	}
}

// serve reads the lines of a client or of another node.
func (n *Node) serve(connection net.Conn) {
	defer connection.Close()
	reader := bufio.NewReader(connection)
	for {
		line, err := reader.ReadBytes('\n')
		if err != nil {
			return
		}
		var request Request
		if json.Unmarshal(line, &request) != nil {
			connection.Write(encode(failure("expected a JSON object")))
		} else if request.Peer != nil {
			n.events <- func() { n.receive(*request.Peer) }
		} else {
			replies := make(chan Reply, 1)
			respond := func(reply Reply) { n.outbox = append(n.outbox, func() { replies <- reply }) }
			n.events <- func() { n.handle(request, respond) }
			connection.Write(encode(<-replies))
		}
	}
}
