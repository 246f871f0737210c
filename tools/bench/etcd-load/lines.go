package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
)

// readBufferBytes is the size that gRPC uses for each connection.
const readBufferBytes = 32 * 1024

// linesConnection speaks raftline's line protocol.
type linesConnection struct {
	requests *json.Encoder
	replies  *bufio.Reader
}

// message is a reply or a notification.
type message struct {
	Rev      int64
	Lease    int64
	Progress bool
	Error    *struct{ Code string }
	Closed   *struct{ Code string }
	entries  int
}

type fields = map[string]any

func dialLines(ctx context.Context, address string) (connection, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	return &linesConnection{json.NewEncoder(socket), bufio.NewReaderSize(socket, readBufferBytes)}, nil
}

// receive reads a line, and decodes the fields in front of its entries or events. Those are only counted, which relies
// on keys and values without braces.
func (c *linesConnection) receive() (m message, err error) {
	part, err := c.replies.ReadSlice('\n')
	head, _, hasList := bytes.Cut(part, []byte(":["))
	if hasList {
		head = slices.Concat(head, []byte(":0}"))
	}
	m.entries = bytes.Count(part, []byte("{")) - 1
	for err == bufio.ErrBufferFull {
		part, err = c.replies.ReadSlice('\n')
		m.entries += bytes.Count(part, []byte("{"))
	}
	if err == nil {
		err = json.Unmarshal(head, &m)
	}
	if m.Error != nil {
		err = fmt.Errorf("the request failed with %s", m.Error.Code)
	} else if m.Closed != nil {
		err = fmt.Errorf("the watch was closed with %s", m.Closed.Code)
	}
	return m, err
}

func (c *linesConnection) ask(request fields) (message, error) {
	request["id"] = 1
	if err := c.requests.Encode(request); err != nil {
		return message{}, err
	}
	return c.receive()
}

func (c *linesConnection) read(prefix string) (int64, int, error) {
	reply, err := c.ask(fields{"op": "list", "prefix": prefix, "values": true})
	return reply.Rev, reply.entries, err
}

func (c *linesConnection) watch(prefix string, from int64) error {
	_, err := c.ask(fields{"op": "watch", "prefix": prefix, "from": from})
	return err
}

func (c *linesConnection) nextChange() (int64, error) {
	for {
		if m, err := c.receive(); err != nil || !m.Progress {
			return m.Rev, err
		}
	}
}

func (c *linesConnection) put(key, value string, lease int64) (int64, error) {
	request := fields{"op": "set", "key": key, "value": value}
	if lease != 0 {
		request["lease"] = lease
	}
	reply, err := c.ask(request)
	return reply.Rev, err
}

func (c *linesConnection) grant(ttl int64) (int64, error) {
	reply, err := c.ask(fields{"op": "grant", "ttl": ttl})
	return reply.Lease, err
}

func (c *linesConnection) renew(lease int64) error {
	_, err := c.ask(fields{"op": "renew", "lease": lease})
	return err
}
