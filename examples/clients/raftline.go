// Package raftline is a client of raftline in one file, to copy into a program. It needs the standard library alone.
//
//	db, err := raftline.New(raftline.Options{Addresses: []string{"10.0.0.1:7001", "10.0.0.2:7001"}})
//	_, err = db.Set("/app/db", "pg", raftline.Fields{"if": raftline.Fields{"absent": true}})
//	entry, err := db.Get("/app/db")
//	err = db.Watch(ctx, "/app/", func(update raftline.Update) { fmt.Println(update) })
//
// Each request has the fields that PROTOCOL.md lists. Change what you like.
package raftline

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	try      = 3 * time.Second  // what one node may take, before the next one is asked
	silence  = 2 * time.Second  // after this a watch pings a silent node, and after as much again it leaves that node
	glance   = time.Second      // what another node may take, when a watch looks for one that is not behind
	longLine = 25 * time.Second // what the rest of a revision may take, once it has begun to arrive
)

// Fields are further fields of a request, such as "if", "prev", "lease" or "ttl".
type Fields map[string]any

// Options say where the nodes are, and who asks. CA, Cert and Key are PEM files. With CA the client speaks TLS, and accepts
// the nodes of this authority.
type Options struct {
	Addresses      []string
	User, Password string
	CA, Cert, Key  string
	Timeout        time.Duration // of a request, with all its tries; 10 seconds by default
	// OnCurrent is called with false when a watch may be missing changes, and with true when it has caught up.
	OnCurrent func(isCurrent bool)
}

// Entry is a key. An absent one has no Value, and Mod is 0.
type Entry struct {
	Key     string  `json:"key"`
	Value   *string `json:"value"`
	Create  int64   `json:"create"`
	Mod     int64   `json:"mod"`
	Version int64   `json:"version"`
	Lease   int64   `json:"lease"`
}

// Event is a change of a key. Its Type is "set" or "remove".
type Event struct {
	Type string `json:"type"`
	Entry
}

// Update is what a watch tells: all Entries at the beginning, and then the Events of each revision.
type Update struct {
	Rev     int64
	Entries map[string]Entry
	Events  []Event
}

// Error is a refusal. If Definite is false, the change may have been applied.
type Error struct {
	Code     string `json:"code"`
	Message  string `json:"message"`
	Definite bool   `json:"definite"`
	Retry    bool   `json:"retry"`
}

func (e *Error) Error() string { return e.Code + ": " + e.Message }

// IsCode tells whether an error is a refusal with this code, such as "CONFLICT".
func IsCode(err error, code string) bool {
	var refusal *Error
	return errors.As(err, &refusal) && refusal.Code == code
}

var errReplaced = errors.New("another cluster answers now: read again before you change anything")

// Client asks one node at a time. Goroutines can share it: their requests take turns.
type Client struct {
	options     Options
	tls         *tls.Config
	mutex       sync.Mutex
	conn        net.Conn
	reader      *bufio.Reader
	cluster     string // revisions, leases and sessions belong to one cluster
	level       int    // what the nodes of the cluster know
	isPromising bool   // whether the connected node knew a leader, and was not behind
	session     int64
	seq         int64
}

// New makes a client. It connects with the first request.
func New(options Options) (*Client, error) {
	if options.Timeout == 0 {
		options.Timeout = 10 * time.Second
	}
	options.Addresses = slices.Clone(options.Addresses)
	rand.Shuffle(len(options.Addresses), func(i, j int) { // so that many programs spread over the nodes
		options.Addresses[i], options.Addresses[j] = options.Addresses[j], options.Addresses[i]
	})
	client := &Client{options: options}
	if options.CA == "" {
		return client, nil
	}
	pem, err := os.ReadFile(options.CA)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate", options.CA)
	}
	client.tls = &tls.Config{RootCAs: roots}
	if options.Cert != "" {
		pair, err := tls.LoadX509KeyPair(options.Cert, options.Key)
		if err != nil {
			return nil, err
		}
		client.tls.Certificates = []tls.Certificate{pair}
	}
	return client, nil
}

// nodeAt makes the TLS settings for one address. A certificate of the cluster's authority names the node, wherever it runs. So
// crypto/tls leaves the check of the host to VerifyConnection, which also makes the other checks then.
func nodeAt(address string, settings *tls.Config) *tls.Config {
	config := settings.Clone()
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		others := x509.NewCertPool()
		for _, certificate := range state.PeerCertificates[1:] {
			others.AddCert(certificate)
		}
		node := state.PeerCertificates[0]
		if _, err := node.Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: others}); err != nil {
			return err
		}
		isNode := func(name string) bool { return strings.HasSuffix(name, ".node.raftline") }
		if slices.ContainsFunc(node.DNSNames, isNode) {
			return nil
		}
		host, _, _ := net.SplitHostPort(address)
		return node.VerifyHostname(host)
	}
	return config
}

// Get reads a key.
func (c *Client) Get(key string) (entry Entry, err error) {
	err = c.Request("get", Fields{"key": key}, &entry)
	return entry, err
}

// Set writes a key, and returns its new revision.
func (c *Client) Set(key, value string, more Fields) (mod int64, err error) {
	var reply struct{ Mod int64 }
	err = c.Change("set", with(more, Fields{"key": key, "value": value}), &reply)
	return reply.Mod, err
}

// Add adds to the number in a key, and returns the new one.
func (c *Client) Add(key string, by int64, more Fields) (int64, error) {
	var reply struct{ Value string }
	if err := c.Change("add", with(more, Fields{"key": key, "by": by}), &reply); err != nil {
		return 0, err
	}
	return strconv.ParseInt(reply.Value, 10, 64)
}

// Remove removes a "key", or all that begin with a "prefix", and returns their number.
func (c *Client) Remove(what Fields) (removed int64, err error) {
	var reply struct{ Removed int64 }
	err = c.Change("remove", what, &reply)
	return reply.Removed, err
}

// Txn does the operations of "then" if all conditions of "if" hold, and otherwise those of "else".
func (c *Client) Txn(txn Fields) (succeeded bool, results []json.RawMessage, err error) {
	var reply struct {
		Succeeded bool
		Results   []json.RawMessage
	}
	err = c.Change("txn", txn, &reply)
	return reply.Succeeded, reply.Results, err
}

// List returns the entries whose keys begin with a prefix, in order.
func (c *Client) List(prefix string) ([]Entry, error) {
	entries, _, _, err := c.list(prefix)
	return entries, err
}

// list also returns the revisions of the first page and of the last: changes between them may be missing.
func (c *Client) list(prefix string) (entries []Entry, first, last int64, err error) {
	for fields := (Fields{"prefix": prefix, "values": true}); ; {
		var page struct {
			Rev     int64
			Entries []Entry
			Next    *string
		}
		if err := c.Request("list", fields, &page); err != nil {
			return nil, 0, 0, err
		}
		entries, last = append(entries, page.Entries...), page.Rev
		if first == 0 {
			first = page.Rev
		}
		if page.Next == nil {
			return entries, first, last, nil
		}
		fields["after"] = *page.Next
	}
}

// Change makes a change in the session of this client: it is applied once, however often it has to be sent.
func (c *Client) Change(op string, fields Fields, reply any) error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	end := time.Now().Add(c.options.Timeout)
	for {
		if c.session == 0 {
			var opened struct{ Session int64 }
			if err := c.ask("session", Fields{}, &opened, end); err != nil {
				return err
			}
			c.session = opened.Session
		}
		c.seq++
		once := Fields{"session": c.session, "seq": c.seq}
		if c.level >= 4 && c.seq > 1 {
			once["answered"] = c.seq - 1 // so that the cluster forgets these answers
		}
		err := c.ask(op, with(fields, once), reply, end)
		if !IsCode(err, "SESSION_EXPIRED") {
			return err
		}
		c.session = 0
		if refusal := err.(*Error); !refusal.Definite {
			return err // an earlier try may have been applied, and the session no longer knows
		}
	}
}

// Request makes any request that changes nothing.
func (c *Client) Request(op string, fields Fields, reply any) error {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.ask(op, fields, reply, time.Now().Add(c.options.Timeout))
}

// Close closes the connection.
func (c *Client) Close() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.hangUp()
}

func (c *Client) hangUp() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

func (c *Client) nextAddress() {
	c.options.Addresses = append(c.options.Addresses[1:], c.options.Addresses[0])
}

// ask sends a request until it is answered: to the next node if one fails. Only reads, and changes with a seq, come here, so
// that it does no harm to send them again. (A session that is opened twice ends by itself.)
func (c *Client) ask(op string, fields Fields, reply any, end time.Time) error {
	last := &Error{Code: "TIMEOUT", Message: "there was no time to ask", Retry: true}
	isOpen := false // whether an earlier try may have been applied
	for tries := 1; ; tries++ {
		left := time.Until(end)
		if left <= 0 {
			last.Definite = !isOpen
			return last
		}
		limit := min(left, try)
		sent := false
		err := c.open(limit)
		if err == nil {
			sent = true
			request := with(fields, Fields{"op": op, "timeout": max(1, limit.Milliseconds())})
			err = c.exchange(request, reply, limit+500*time.Millisecond)
		}
		var refusal *Error
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errReplaced):
			c.session = 0
			return &Error{Code: "CLUSTER_MISMATCH", Message: err.Error(), Definite: !isOpen}
		case errors.As(err, &refusal):
			if !refusal.Retry {
				if isOpen && refusal.Code == "SESSION_EXPIRED" {
					refusal.Definite = false
				}
				return refusal
			}
			last, isOpen = refusal, isOpen || !refusal.Definite
		default:
			// An attempt that the deadline cut short must not hide why the earlier ones failed.
			if tries == 1 || time.Now().Before(end) {
				last = &Error{Code: "TIMEOUT", Message: c.options.Addresses[0] + ": " + err.Error(), Retry: true}
			}
			isOpen = isOpen || sent && fields["seq"] != nil
		}
		// No answer, or a temporary error: try the next node.
		c.hangUp()
		c.nextAddress()
		if tries >= len(c.options.Addresses) {
			pause := time.Duration(rand.Int63n(int64(50*time.Millisecond) << min(tries, 5)))
			time.Sleep(min(pause, time.Until(end)))
		}
	}
}

// open connects to the first address, logs in, and makes sure that it is the same cluster as before.
func (c *Client) open(limit time.Duration) (err error) {
	if c.conn != nil {
		return nil
	}
	dialer := &net.Dialer{Timeout: limit}
	if c.tls == nil {
		c.conn, err = dialer.Dial("tcp", c.options.Addresses[0])
	} else {
		var conn *tls.Conn
		if conn, err = tls.DialWithDialer(dialer, "tcp", c.options.Addresses[0], nodeAt(c.options.Addresses[0], c.tls)); err == nil {
			c.conn = conn
		}
	}
	if err != nil {
		c.conn = nil
		return err
	}
	c.reader = bufio.NewReader(c.conn)
	defer func() {
		if err != nil {
			c.hangUp()
		}
	}()
	if c.options.User != "" {
		login := Fields{"op": "auth", "user": c.options.User, "password": c.options.Password}
		if err = c.exchange(login, nil, limit); err != nil {
			return err
		}
	}
	var status struct {
		Cluster, Origin string
		Level           int
		Leader          *struct{}
		Behind          bool
	}
	if err = c.exchange(Fields{"op": "status"}, &status, limit); err != nil {
		return err
	}
	if status.Cluster == "" || status.Origin == "" {
		return errors.New("the node belongs to no cluster yet")
	}
	c.level, c.isPromising = status.Level, status.Leader != nil && !status.Behind
	before := c.cluster
	c.cluster = status.Cluster + " " + status.Origin
	if before != "" && before != c.cluster {
		return errReplaced
	}
	return nil
}

// exchange sends a line, and reads the reply to it.
func (c *Client) exchange(request Fields, reply any, limit time.Duration) error {
	line, err := json.Marshal(request)
	if err != nil {
		return &Error{Code: "BAD_REQUEST", Message: err.Error(), Definite: true}
	}
	c.conn.SetWriteDeadline(time.Now().Add(limit))
	if _, err = c.conn.Write(append(line, '\n')); err != nil {
		return err
	}
	return c.read(reply, limit)
}

// read reads a line. The same name may have another type in another reply, so each is decoded into a type of its own.
func (c *Client) read(reply any, limit time.Duration) error {
	c.conn.SetReadDeadline(time.Now().Add(limit))
	line, err := c.reader.ReadBytes('\n')
	if err != nil {
		return err
	}
	var common struct{ Error *Error }
	if err = json.Unmarshal(line, &common); err != nil {
		return err
	}
	if common.Error != nil {
		return common.Error
	}
	if reply == nil {
		return nil
	}
	return json.Unmarshal(line, reply)
}

// Watch calls tell with all entries below a prefix, and then with each revision, once and in order, until the context ends. If
// the nodes no longer know what has happened meanwhile, it tells all entries again.
func (c *Client) Watch(ctx context.Context, prefix string, tell func(Update)) error {
	watcher := &Client{options: c.options, tls: c.tls}
	watcher.options.Addresses = slices.Clone(c.options.Addresses)
	defer watcher.Close()
	var next int64 // the next revision, once the entries are known
	wasCurrent := false
	report := func(isCurrent bool) {
		if isCurrent != wasCurrent && c.options.OnCurrent != nil {
			c.options.OnCurrent(isCurrent)
		}
		wasCurrent = isCurrent
	}
	for ctx.Err() == nil {
		err := watcher.watch(ctx, prefix, &next, tell, report)
		report(false)
		if err == nil {
			continue // it has moved to a better node
		}
		watcher.Close()
		watcher.nextAddress()
		var refusal *Error
		switch {
		case IsCode(err, "COMPACTED") || IsCode(err, "CLUSTER_MISMATCH") || errors.Is(err, errReplaced):
			next = 0
		case IsCode(err, "FUTURE_REV"): // this node is behind the one before
			time.Sleep(100 * time.Millisecond)
		case errors.As(err, &refusal) && !refusal.Retry:
			return err
		}
	}
	return ctx.Err()
}

func (c *Client) watch(ctx context.Context, prefix string, next *int64, tell func(Update), report func(bool)) error {
	var entries map[string]Entry
	var complete int64
	if *next == 0 {
		list, first, last, err := c.list(prefix)
		if err != nil {
			return err
		}
		entries = map[string]Entry{}
		for _, entry := range list {
			entries[entry.Key] = entry
		}
		if complete = last; first == last {
			tell(Update{Rev: last, Entries: entries})
			entries, *next = nil, last+1
		} else {
			defer func() {
				if entries != nil {
					*next = 0 // they were never told
				}
			}()
			*next = first + 1
		}
	}
	var opened struct {
		Rev    int64
		Behind bool
	}
	if err := c.Request("watch", Fields{"prefix": prefix, "from": *next}, &opened); err != nil {
		return err
	}
	conn := c.conn
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	isBehind, searchAt, pause := opened.Behind, time.Time{}, 4*time.Second
	for {
		report(!isBehind && *next > opened.Rev)
		if isBehind && time.Now().After(searchAt) {
			if hasMoved, err := c.moveToBetterNode(); hasMoved || err != nil {
				return err
			}
			// The whole cluster may be down or overloaded, and hopping between its nodes would not help.
			searchAt, pause = time.Now().Add(pause/2+time.Duration(rand.Int63n(int64(pause)))), min(2*pause, 16*time.Second)
		}
		var push struct {
			Watch, Rev       int64
			Events           []Event
			Progress, Behind bool
			Closed           *Error
		}
		if err := c.readOrPing(&push); err != nil {
			return err
		}
		if push.Closed != nil {
			return errors.New(push.Closed.Message) // the node ends the watch: go on at another
		}
		if push.Watch == 0 {
			continue // it answers a ping
		}
		if push.Progress {
			isBehind = push.Behind
		}
		*next = push.Rev + 1
		if entries == nil {
			if len(push.Events) > 0 {
				tell(Update{Rev: push.Rev, Events: push.Events})
			}
			continue
		}
		for _, event := range push.Events { // made while the pages were read
			if event.Type == "set" {
				entries[event.Key] = event.Entry
			} else {
				delete(entries, event.Key)
			}
		}
		if push.Rev >= complete {
			tell(Update{Rev: push.Rev, Entries: entries})
			entries = nil
		}
	}
}

// readOrPing reads the next line, which may answer a ping. It fails if the node is frozen.
func (c *Client) readOrPing(reply any) error {
	c.conn.SetDeadline(time.Now().Add(silence))
	_, err := c.reader.Peek(1)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.conn.SetDeadline(time.Now().Add(silence))
		if _, err = c.conn.Write([]byte("{\"op\":\"ping\"}\n")); err == nil {
			_, err = c.reader.Peek(1)
		}
	}
	if err != nil {
		return err
	}
	return c.read(reply, longLine)
}

// moveToBetterNode connects to a node that is not behind, if there is one. A single address may be a load balancer.
func (c *Client) moveToBetterNode() (bool, error) {
	other := &Client{options: c.options, tls: c.tls, cluster: c.cluster}
	other.options.Addresses = slices.Clone(c.options.Addresses)
	tries := len(c.options.Addresses) - 1
	if tries == 0 {
		tries = 3
	}
	for ; tries > 0; tries-- {
		other.nextAddress()
		err := other.open(glance)
		if errors.Is(err, errReplaced) || err == nil && other.isPromising {
			c.hangUp()
			c.options, c.conn, c.reader, c.cluster = other.options, other.conn, other.reader, other.cluster
			return true, err
		}
		other.hangUp()
	}
	return false, nil
}

// with returns the fields of both.
func with(some, more Fields) Fields {
	both := Fields{}
	for _, fields := range []Fields{some, more} {
		for name, value := range fields {
			both[name] = value
		}
	}
	return both
}
