// A starting point for `raftline judge`. The contract is in docs/guides/build-your-own.md of the raftline package.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"log"
	"net"
	"strings"
)

type Node struct{ ID, Address string }

type Flags struct {
	ID, Listen, Data string
	Nodes            []Node
	Voters           []string // empty unless --voters is given
}

type Request struct {
	Op string `json:"op"`
}

type Reply map[string]any

func parseFlags() Flags {
	var flags Flags
	flag.StringVar(&flags.ID, "id", "", "the id of this node")
	flag.StringVar(&flags.Listen, "listen", "", "the address to listen on")
	flag.StringVar(&flags.Data, "data", "", "the directory for this node's files")
	flag.Func("nodes", "all nodes, as id=address,...", func(text string) error {
		for _, item := range strings.Split(text, ",") {
			id, address, _ := strings.Cut(item, "=")
			flags.Nodes = append(flags.Nodes, Node{id, address})
		}
		return nil
	})
	flag.Func("voters", "the initial configuration, as id,...", func(text string) error {
		flags.Voters = strings.Split(text, ",")
		return nil
	})
	flag.Parse()
	if flags.ID == "" || flags.Listen == "" {
		log.Fatal("--id and --listen are required")
	}
	return flags
}

func failure(message string) Reply {
	return Reply{"ok": false, "error": map[string]string{"message": message}}
}

// handle returns the reply to a request. Each connection calls it from its own goroutine.
func handle(request Request) Reply {
	switch request.Op {
	case "ping":
		return Reply{"ok": true}
	default:
		return failure("unknown op")
	}
}

func serve(connection net.Conn) {
	defer connection.Close()
	reader, encoder := bufio.NewReader(connection), json.NewEncoder(connection)
	for {
		line, err := reader.ReadBytes('\n')
		if err != nil {
			return
		}
		var request Request
		reply := failure("expected a JSON object")
		if json.Unmarshal(line, &request) == nil {
			reply = handle(request)
		}
		if encoder.Encode(reply) != nil {
			return
		}
	}
}

func main() {
	log.SetFlags(0)
	flags := parseFlags()
	listener, err := net.Listen("tcp", flags.Listen)
	if err != nil {
		log.Fatal(err)
	}
	log.Printf("%s listens on %s", flags.ID, flags.Listen)
	for {
		connection, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go serve(connection)
	}
}
