// Package raftline is a client of raftline in one file, to copy into a program. It needs Go 1.27 and nothing else.
//
//	db, err := raftline.New(raftline.Options{Addresses: []string{"10.0.0.1:7001", "10.0.0.2:7001"}})
//	_, err = db.Set("/app/db", "pg", raftline.Fields{"if": raftline.Fields{"absent": true}})
//	entry, err := db.Get("/app/db")
//	err = db.Watch(ctx, "/app/", func(update raftline.Update) { fmt.Println(update) })
//
// Each request has the fields that docs/reference/protocol.md lists. Change what you like.
package raftline

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/rand"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	try      = 3 * time.Second  // what one node may take, before the next one is asked
	silence  = 2 * time.Second  // after this a watch pings a silent node, and after as much again it leaves that node
	glance   = time.Second      // what another node may take, when a watch looks for one that is not behind
	longLine = 25 * time.Second // what the rest of a revision may take, once it has begun to arrive
	balanced = 3                // the connections that it takes to judge a single address, which may be a load balancer
	relogins = 2                // for one request: at the same node, then at the next, since one that is behind renews an ended login
)

// passwordGrace is how long a watch outlasts a rejected password. After that, only a restart will help.
var passwordGrace = time.Minute

// Fields are further fields of a request, such as "if", "prev", "lease" or "ttl".
type Fields map[string]any

// Options say where the nodes are, and who asks. CA, Cert and Key are PEM files. With CA or Cert the client speaks TLS.
// It accepts the nodes of the authority CA, or else those that the system trusts.
type Options struct {
	Addresses      []string
	User, Password string
	CA, Cert, Key  string
	// Timeout is for a request with all its tries, and is 10 seconds by default. The wait for a turn counts only while no
	// other request is answered.
	Timeout time.Duration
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

// loggedOut is the refusal of a login that the node had accepted. `user set` ends it even if the password stays the same.
type loggedOut struct{ refusal *Error }

func (e loggedOut) Error() string { return e.refusal.Error() }
func (e loggedOut) Unwrap() error { return e.refusal }

// Client asks one node at a time. Goroutines can share it: their requests take turns.
type Client struct {
	options    Options // never changes after New
	tls        *tls.Config
	moves      atomic.Int64 // how often the client has gone on to the next address
	answeredAt atomic.Pointer[time.Time]
	failure    atomic.Pointer[Error] // why the last attempt failed, until a request is answered
	// onDial is set for a watch. It is told the outcome of each dial, and returns the error to go on with.
	onDial func(address string, err error) error

	turn    chan struct{} // a mutex with a timeout, for the fields below
	conn    *connection
	cluster string // revisions, leases and sessions belong to one cluster
	level   int    // what the nodes of the cluster know
	session int64
	seq     int64
}

// connection carries lines of JSON.
type connection struct {
	net.Conn
	reader      *bufio.Reader
	lastID      int64
	isLoggedIn  bool
	isPromising bool        // whether the node knew a leader, and was not behind
	release     func() bool // detaches the connection from its context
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
	client := &Client{options: options, turn: make(chan struct{}, 1)}
	if options.CA == "" && options.Cert == "" {
		return client, nil
	}
	client.tls = &tls.Config{}
	if options.CA != "" {
		pem, err := os.ReadFile(options.CA)
		if err != nil {
			return nil, err
		}
		client.tls.RootCAs = x509.NewCertPool()
		if !client.tls.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%s has no certificate", options.CA)
		}
	}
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
	config.ServerName, _, _ = net.SplitHostPort(address)
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		others := x509.NewCertPool()
		for _, certificate := range state.PeerCertificates[1:] {
			others.AddCert(certificate)
		}
		node := state.PeerCertificates[0]
		if _, err := node.Verify(x509.VerifyOptions{Roots: config.RootCAs, Intermediates: others}); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		isNode := func(name string) bool { return strings.HasSuffix(name, ".node.raftline") }
		if config.RootCAs != nil && slices.ContainsFunc(node.DNSNames, isNode) {
			return nil
		}
		if err := node.VerifyHostname(config.ServerName); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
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

// List returns the entries whose keys begin with a prefix, in order. Only the whole store is listed with its outlines.
func (c *Client) List(prefix string) ([]Entry, error) {
	entries, _, _, err := c.list(context.Background(), prefix)
	return entries, err
}

// list also returns the revisions of the first page and of the last: changes between them may be missing.
func (c *Client) list(ctx context.Context, prefix string) (entries []Entry, first, last int64, err error) {
	for fields := (Fields{"prefix": prefix, "values": true}); ; {
		var page struct {
			Rev     int64
			Entries []Entry
			Next    *string
		}
		if err := c.request(ctx, "list", fields, &page); err != nil {
			return nil, 0, 0, err
		}
		for _, entry := range page.Entries {
			if isListed(prefix, entry.Key) {
				entries = append(entries, entry)
			}
		}
		last = page.Rev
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
	end, err := c.awaitTurn()
	if err != nil {
		return err
	}
	defer c.endTurn()
	for {
		if c.session == 0 {
			var opened struct{ Session int64 }
			if err := c.ask(context.Background(), "session", Fields{}, &opened, end); err != nil {
				return err
			}
			c.session = opened.Session
		}
		c.seq++
		once := Fields{"session": c.session, "seq": c.seq}
		if c.level >= 4 && c.seq > 1 {
			once["answered"] = c.seq - 1 // so that the cluster forgets these answers
		}
		err := c.ask(context.Background(), op, with(fields, once), reply, end)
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
	return c.request(context.Background(), op, fields, reply)
}

func (c *Client) request(ctx context.Context, op string, fields Fields, reply any) error {
	end, err := c.awaitTurn()
	if err != nil {
		return err
	}
	defer c.endTurn()
	return c.ask(ctx, op, fields, reply, end)
}

// Close closes the connection.
func (c *Client) Close() {
	c.turn <- struct{}{}
	defer c.endTurn()
	c.hangUp()
}

// awaitTurn waits until no other goroutine is using the client, and returns the deadline of the request.
func (c *Client) awaitTurn() (time.Time, error) {
	start := time.Now()
	left := func() time.Duration {
		if answeredAt := c.answeredAt.Load(); answeredAt != nil && answeredAt.After(start) {
			start = *answeredAt
		}
		return c.options.Timeout - time.Since(start)
	}
	timer := time.NewTimer(c.options.Timeout)
	defer timer.Stop()
	for {
		select {
		case c.turn <- struct{}{}:
			// If each call in a queue had only the rest of its time, none might get as far as a login after an outage.
			return time.Now().Add(max(left(), min(c.options.Timeout/2, try))), nil
		case <-timer.C:
			if rest := left(); rest > 0 {
				timer.Reset(rest)
				continue
			}
			refusal := Error{Code: "TIMEOUT", Message: "no request is being answered", Definite: true, Retry: true}
			if failure := c.failure.Load(); failure != nil {
				refusal.Code, refusal.Message = failure.Code, failure.Message
			}
			return time.Time{}, &refusal
		}
	}
}

func (c *Client) endTurn() { <-c.turn }

func (c *Client) hangUp() {
	if c.conn != nil {
		c.conn.release()
		c.conn.Close()
		c.conn = nil
	}
}

func (c *Client) address() string {
	return c.options.Addresses[c.moves.Load()%int64(len(c.options.Addresses))]
}

func (c *Client) nextAddress() { c.moves.Add(1) }

// sibling makes a client with a connection of its own, which starts at the same address.
func (c *Client) sibling() *Client {
	other := &Client{options: c.options, tls: c.tls, onDial: c.onDial, turn: make(chan struct{}, 1)}
	other.moves.Store(c.moves.Load())
	return other
}

// ask sends a request until it is answered: to the next node if one fails. Only reads, and changes with a seq, come here, so
// that it does no harm to send them again. (A session that is opened twice ends by itself.)
func (c *Client) ask(ctx context.Context, op string, fields Fields, reply any, end time.Time) error {
	last := Error{Code: "TIMEOUT", Message: "there was no time to ask", Retry: true}
	isOpen := false // whether an earlier try may have been applied
	logouts := 0
	for tries := 1; ; tries++ {
		left := time.Until(end)
		if left <= 0 {
			last.Definite = !isOpen
			return &last
		}
		limit := min(left, try)
		sent := false
		err := c.open(ctx, limit)
		if err == nil {
			sent = true
			request := with(fields, Fields{"op": op, "timeout": max(1, limit.Milliseconds())})
			err = c.conn.exchange(request, reply, limit+500*time.Millisecond)
		}
		var refusal *Error
		if now := time.Now(); err == nil || errors.As(err, &refusal) && !refusal.Retry {
			c.answeredAt.Store(&now)
			c.failure.Store(nil)
		}
		if IsCode(err, "UNAUTHENTICATED") {
			c.hangUp() // so that the next try or request logs in
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, errReplaced):
			c.session = 0
			return &Error{Code: "CLUSTER_MISMATCH", Message: err.Error(), Definite: !isOpen}
		case errors.As(err, new(loggedOut)) && logouts < relogins:
			if logouts > 0 {
				c.nextAddress()
			}
			last, logouts = *refusal, logouts+1
			continue
		case errors.As(err, &refusal):
			if !refusal.Retry {
				// A conflict is the session's answer to all tries. Another refusal, such as of a login, may be about the last alone.
				if isOpen && refusal.Code != "CONFLICT" {
					refusal.Definite = false
				}
				return refusal
			}
			last, isOpen = *refusal, isOpen || !refusal.Definite
		default:
			// An attempt that the deadline cut short must not hide why the earlier ones failed.
			if tries == 1 || time.Now().Before(end) {
				last = Error{Code: "TIMEOUT", Message: c.address() + ": " + err.Error(), Retry: true}
			}
			isOpen = isOpen || sent && fields["seq"] != nil
		}
		// No answer, or a temporary error: try the next node.
		c.failure.Store(&Error{Code: last.Code, Message: last.Message})
		c.hangUp()
		c.nextAddress()
		if tries >= len(c.options.Addresses) {
			pause := time.Duration(rand.Int63n(int64(50*time.Millisecond) << min(tries, 5)))
			sleep(ctx, min(pause, time.Until(end)))
		}
	}
}

// dial opens a connection, which ends with the context.
func (c *Client) dial(ctx context.Context, limit time.Duration) (*connection, error) {
	dialCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	socket, err := new(net.Dialer).DialContext(dialCtx, "tcp", c.address())
	if err != nil {
		return nil, err
	}
	stream := socket
	if c.tls != nil {
		secure := tls.Client(socket, nodeAt(c.address(), c.tls))
		if err := secure.HandshakeContext(dialCtx); err != nil {
			socket.Close()
			return nil, err
		}
		stream = secure
	}
	release := context.AfterFunc(ctx, func() { socket.Close() })
	return &connection{Conn: stream, reader: bufio.NewReader(stream), release: release}, nil
}

// open connects to the present address, logs in, and makes sure that it is the same cluster as before.
func (c *Client) open(ctx context.Context, limit time.Duration) (err error) {
	if c.conn != nil {
		return nil
	}
	c.conn, err = c.dial(ctx, limit)
	if c.onDial != nil {
		err = c.onDial(c.address(), err)
	}
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.hangUp()
		}
	}()
	requests := []Fields{{"op": "status"}}
	if c.options.User != "" {
		if c.tls == nil { // a node that speaks only TLS says so in its first reply, and must not get the password in clear text
			if err = c.conn.exchange(Fields{"op": "ping"}, nil, limit); err != nil {
				return err
			}
		}
		// A node checks a login before it looks at the next request, so the status need not wait for its reply.
		login := Fields{"op": "auth", "user": c.options.User, "password": c.options.Password}
		requests = append([]Fields{login}, requests...)
	}
	var status struct {
		Cluster, Origin string
		Level           int
		Leader          *struct{}
		Behind          bool
	}
	if err = c.conn.exchangeTogether(requests, &status, limit); err != nil {
		return err
	}
	if status.Cluster == "" || status.Origin == "" {
		return errors.New("the node belongs to no cluster yet")
	}
	c.level, c.conn.isPromising = status.Level, status.Leader != nil && !status.Behind
	before := c.cluster
	c.cluster = status.Cluster + " " + status.Origin
	if before != "" && before != c.cluster {
		return errReplaced
	}
	return nil
}

func (c *connection) exchange(request Fields, reply any, limit time.Duration) error {
	return c.exchangeTogether([]Fields{request}, reply, limit)
}

// exchangeTogether sends requests that the node answers in order. It returns the first error, or else decodes the last reply.
func (c *connection) exchangeTogether(requests []Fields, reply any, limit time.Duration) error {
	var lines []byte
	ids := make([]any, len(requests))
	for i, request := range requests {
		c.lastID++
		if ids[i] = request["id"]; ids[i] == nil {
			ids[i] = c.lastID
		}
		line, err := json.Marshal(with(request, Fields{"id": ids[i]}))
		if err != nil {
			return &Error{Code: "BAD_REQUEST", Message: err.Error(), Definite: true}
		}
		lines = append(append(lines, line...), '\n')
	}
	c.SetWriteDeadline(time.Now().Add(limit))
	if _, err := c.Write(lines); err != nil {
		return err
	}
	last := len(requests) - 1
	for i, request := range requests[:last] {
		if err := c.receive(request, ids[i], nil, limit); err != nil {
			return err
		}
	}
	return c.receive(requests[last], ids[last], reply, limit)
}

// receive reads the reply with the id of a request. An error without an id is about the line or the connection.
func (c *connection) receive(request Fields, id, reply any, limit time.Duration) (err error) {
	var line []byte
	var sent, received struct {
		ID    any
		Error *Error
	}
	idJSON, _ := json.Marshal(id)
	json.Unmarshal(idJSON, &sent.ID) // so that both ids have the same type
	c.SetReadDeadline(time.Now().Add(limit))
	for {
		if line, err = c.reader.ReadBytes('\n'); err != nil {
			return err
		}
		received.ID, received.Error = nil, nil
		if err = json.Unmarshal(line, &received); err != nil {
			return err
		}
		if received.ID == sent.ID || received.ID == nil && received.Error != nil {
			break
		}
	}
	if request["op"] == "auth" {
		c.isLoggedIn = received.Error == nil
	}
	if received.Error != nil {
		if c.isLoggedIn && received.Error.Code == "UNAUTHENTICATED" {
			return loggedOut{received.Error}
		}
		return received.Error
	}
	if reply == nil {
		return nil
	}
	if rest, ok := bytes.CutPrefix(line, fmt.Appendf(nil, `{"id":%s,`, idJSON)); ok && request["id"] == nil {
		line = append([]byte("{"), rest...) // the caller has not asked for an id
	}
	// The same name may have another type in another reply, so each is decoded into a type of its own.
	return json.Unmarshal(line, reply)
}

// Watch calls tell with all entries below a prefix, and then with each revision, once and in order, until the context ends. If
// the nodes no longer know what has happened meanwhile, it tells all entries again.
//
// A watch outlasts any outage. It fails if it has never reached a node, and the certificate at every address is wrong.
// Once it has read its keys, it also outlasts a wrong role, and for a minute a rejected password.
func (c *Client) Watch(ctx context.Context, prefix string, tell func(Update)) error {
	watcher := c.sibling()
	watcher.onDial = watcher.certificateCheck()
	defer watcher.Close()
	hasWarned := false
	var next int64 // the next revision, once the entries are known
	wasCurrent := false
	denied := &denials{hasPassword: c.options.User != ""}
	report := func(isCurrent bool) {
		if isCurrent != wasCurrent && c.options.OnCurrent != nil {
			c.options.OnCurrent(isCurrent)
		}
		wasCurrent = isCurrent
	}
	for ctx.Err() == nil {
		err := watcher.watch(ctx, prefix, &next, tell, report, denied)
		report(false)
		if err == nil {
			continue // it has moved to a better node
		}
		if watcher.conn != nil { // otherwise it has already left the node that failed
			watcher.Close()
			watcher.nextAddress()
		}
		var refusal *Error
		switch {
		case IsCode(err, "COMPACTED") || IsCode(err, "CLUSTER_MISMATCH") || errors.Is(err, errReplaced):
			next = 0
		case IsCode(err, "FUTURE_REV"): // this node is behind the one before
			sleep(ctx, 100*time.Millisecond)
		case errors.As(err, &refusal) && !refusal.Retry:
			if !denied.outlasts(refusal) {
				return err
			}
			sleep(ctx, time.Second+time.Duration(rand.Int63n(int64(3*time.Second)))) // a person has to act first
		case watcher.cluster == "" && !hasWarned && ctx.Err() == nil:
			hasWarned = true
			log.Printf("raftline: a watch has not reached any node yet, and tries again: %v", err)
		}
	}
	return ctx.Err()
}

// denials decides whether a watch keeps trying after a denial, and warns when that starts and ends.
type denials struct {
	hasPassword bool // a certificate is read once, so its rejection is final
	hasWorked   bool
	isDenied    bool
	giveUpAt    time.Time // set while the password is rejected
}

func (d *denials) noteSuccess() {
	if d.isDenied {
		log.Printf("raftline: a watch is allowed again")
	}
	d.hasWorked, d.isDenied, d.giveUpAt = true, false, time.Time{}
}

func (d *denials) outlasts(refusal *Error) bool {
	switch {
	case !d.hasWorked:
		return false
	case refusal.Code == "DENIED":
		d.giveUpAt = time.Time{}
	case refusal.Code != "UNAUTHENTICATED" || !d.hasPassword:
		return false
	case d.giveUpAt.IsZero():
		d.giveUpAt = time.Now().Add(passwordGrace)
	case time.Now().After(d.giveUpAt):
		return false
	}
	if !d.isDenied {
		log.Printf("raftline: a watch is denied, and keeps trying: %v", refusal)
	}
	d.isDenied = true
	return true
}

// certificateCheck makes the onDial of a watch.
func (c *Client) certificateCheck() func(address string, err error) error {
	rejections := 0              // in a row, and so at one address after another
	isWrong := map[string]bool{} // by address
	return func(address string, err error) error {
		var wrong *tls.CertificateVerificationError
		if !errors.As(err, &wrong) {
			rejections = 0
			if err == nil && isWrong[address] {
				delete(isWrong, address)
				log.Printf("raftline: a watch accepts the certificate of %s now", address)
			}
			return err
		}
		if rejections++; c.cluster == "" && rejections >= max(len(c.options.Addresses), balanced) {
			message := fmt.Sprintf("no address has a certificate that this CA accepts; %s: %v", address, err)
			return &Error{Code: "UNAUTHENTICATED", Message: message, Definite: true}
		}
		if !isWrong[address] {
			isWrong[address] = true
			log.Printf("raftline: a watch rejects the certificate of %s, and tries again: %v", address, err)
		}
		return err
	}
}

func (c *Client) watch(ctx context.Context, prefix string, next *int64, tell func(Update), report func(bool), denied *denials) error {
	var entries map[string]Entry
	var complete int64
	if *next == 0 {
		list, first, last, err := c.list(ctx, prefix)
		if err != nil {
			return err
		}
		denied.noteSuccess()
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
	if err := c.request(ctx, "watch", Fields{"prefix": prefix, "from": *next}, &opened); err != nil {
		return err
	}
	denied.noteSuccess()
	isBehind, searchAt, pause := opened.Behind, time.Time{}, 4*time.Second
	for ctx.Err() == nil {
		report(!isBehind && *next > opened.Rev)
		if isBehind && time.Now().After(searchAt) {
			if hasMoved, err := c.moveToBetterNode(ctx); hasMoved || err != nil {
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
		if err := c.conn.readOrPing(&push); err != nil {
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
		var events []Event
		for _, event := range push.Events {
			if isListed(prefix, event.Key) {
				events = append(events, event)
			}
		}
		if entries == nil {
			if len(events) > 0 {
				tell(Update{Rev: push.Rev, Events: events})
			}
			continue
		}
		for _, event := range events { // made while the pages were read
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
	return ctx.Err()
}

// readOrPing reads the next line, which may answer a ping. It fails if the node is frozen.
func (c *connection) readOrPing(push any) error {
	c.SetDeadline(time.Now().Add(silence))
	_, err := c.reader.Peek(1)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.SetDeadline(time.Now().Add(silence))
		if _, err = c.Write([]byte("{\"op\":\"ping\"}\n")); err == nil {
			_, err = c.reader.Peek(1)
		}
	}
	if err != nil {
		return err
	}
	c.SetReadDeadline(time.Now().Add(longLine))
	line, err := c.reader.ReadBytes('\n')
	if err != nil {
		return err
	}
	var common struct{ Error *Error }
	if json.Unmarshal(line, &common) == nil && common.Error != nil {
		return common.Error
	}
	return json.Unmarshal(line, push)
}

// moveToBetterNode connects to a node that is not behind, if there is one.
func (c *Client) moveToBetterNode(ctx context.Context) (bool, error) {
	other := c.sibling()
	other.cluster = c.cluster
	tries := len(c.options.Addresses) - 1
	if tries == 0 {
		tries = balanced
	}
	for ; tries > 0; tries-- {
		other.nextAddress()
		err := other.open(ctx, glance)
		if errors.Is(err, errReplaced) || err == nil && other.conn.isPromising {
			c.hangUp()
			c.conn, c.cluster = other.conn, other.cluster
			c.moves.Store(other.moves.Load())
			return true, err
		}
		other.hangUp()
	}
	return false, nil
}

// isListed is false for an outline, a key that records the types of a document, unless the whole store or an outline was
// asked for.
func isListed(prefix, key string) bool {
	const outlineName = ".raftline-outline"
	return prefix == "" || strings.HasSuffix(prefix, outlineName) || !strings.HasSuffix(key, outlineName)
}

// sleep returns early if the context ends.
func sleep(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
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
