package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"sync"
)

// The sizes of the read buffers. Only the reply to `read` is long.
const shortLineBytes, longLineBytes = 1_024, 131_072

// longLineBuffers are shared, since touching new memory for each application would cost more than reading its reply.
var longLineBuffers = sync.Pool{New: func() any { return new([longLineBytes]byte) }}

// linesConnection speaks raftline's line protocol.
type linesConnection struct {
	socket  net.Conn
	replies *bufio.Reader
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

func dialLines(ctx context.Context, address string, config *tls.Config) (connection, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if config != nil {
		socket = tls.Client(socket, config)
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	return &linesConnection{socket, bufio.NewReaderSize(socket, shortLineBytes)}, nil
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
	if err == bufio.ErrBufferFull {
		buffer := longLineBuffers.Get().(*[longLineBytes]byte)
		// No line follows a long one before the next request, so this reads nothing beyond its end.
		for err = nil; err == nil && !bytes.HasSuffix(part, []byte("\n")); {
			var size int
			size, err = c.socket.Read(buffer[:])
			part = buffer[:size]
			m.entries += bytes.Count(part, []byte("{"))
		}
		longLineBuffers.Put(buffer)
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
	if err := json.NewEncoder(c.socket).Encode(request); err != nil {
		return message{}, err
	}
	return c.receive()
}

func (c *linesConnection) logIn(user, password string) (bool, error) {
	reply, err := c.ask(fields{"op": "auth", "user": user, "password": password})
	return reply.Error != nil && reply.Error.Code == "BUSY", err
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
