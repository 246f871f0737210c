package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// patience is how long an application waits before it counts as failed. It retries nothing but a login.
	patience = 60 * time.Second
	// failoverInterval is the time between two attempts to write, and so the resolution of a failover's duration.
	failoverInterval = 5 * time.Millisecond
	renewalsPerTTL   = 3
	// loginRetryDelay is that of raftline's client library.
	loginRetryDelay = 200 * time.Millisecond
)

// fleetTask mirrors FleetTask in requests.ts.
type fleetTask struct {
	Step         string   `json:"step"`
	Protocol     string   `json:"protocol"`
	Addresses    []string `json:"addresses"`
	Prefix       string   `json:"prefix"`
	Keys         int      `json:"keys"`
	Size         int      `json:"size"`
	Applications int      `json:"applications"`
	Pid          int      `json:"pid"`
	Hang         bool     `json:"hang"`
	TTL          int64    `json:"ttl"`
	Seconds      int64    `json:"seconds"`
	CAPath       string   `json:"caPath"`
	Leases       int      `json:"leases"`
	Rate         int      `json:"rate"`
	// These four are what the step has measured, if anything.
	rate         float64
	callsMs      []float64
	longestGapMs float64
	isLockLost   bool
	// tls is nil without a CA.
	tls *tls.Config
}

// fleetResult mirrors FleetResult in requests.ts.
type fleetResult struct {
	Ms           float64   `json:"ms"`
	CPUMs        float64   `json:"cpuMs"`
	Errors       []string  `json:"errors"`
	Rate         float64   `json:"rate"`
	CallsMs      []float64 `json:"callsMs,omitempty"`
	LongestGapMs float64   `json:"longestGapMs,omitempty"`
	IsLockLost   bool      `json:"isLockLost,omitempty"`
}

// connection is an application's connection to one node. Both protocols do the same work for it: they count the keys of
// a reply without decoding them. Decoding would take the cores that the generator shares with the nodes.
type connection interface {
	// logIn sets isBusy if the node has too many passwords to check.
	logIn(user, password string) (isBusy bool, err error)
	// read reads a prefix linearizably.
	read(prefix string) (rev int64, keys int, err error)
	// watch returns once the node has acknowledged the watch.
	watch(prefix string, from int64) error
	// nextChange returns the revision of the watch's next event.
	nextChange() (rev int64, err error)
	put(key, value string, lease int64) (rev int64, err error)
	grant(ttl int64) (lease int64, err error)
	renew(lease int64) error
}

// dial opens a connection, which closes when the context ends. With TLS, it logs in as the user of application n.
func (t *fleetTask) dial(ctx context.Context, n int) (connection, error) {
	dial := dialLines
	if t.Protocol == "etcd" {
		dial = dialEtcd
	}
	c, err := dial(ctx, t.Addresses[n%len(t.Addresses)], t.tls)
	if err != nil || t.tls == nil {
		return c, err
	}
	user := fmt.Sprintf("app%d", n)
	for {
		if isBusy, err := c.logIn(user, user); !isBusy {
			return c, err
		}
		time.Sleep(loginRetryDelay)
	}
}

// application is a member of the fleet that has started.
type application struct {
	connection
	stop context.CancelFunc
}

// fleet is what one step leaves for the next.
var fleet struct {
	applications []*application
	// admin is the connection that has written the keys.
	admin connection
	lease int64
}

func runFleetStep(t *fleetTask) (*fleetResult, error) {
	// The generator has memory to spare, but no CPU time.
	debug.SetGCPercent(400)
	step := map[string]func() ([]error, error){
		"seed": t.seed, "start": t.start, "change": t.change, "failover": t.failover, "grant": t.grant, "renew": t.renew,
		"hold": t.hold, "write": t.write, "check": t.check, "renewInTurn": t.renewInTurn,
		"probe": t.probe, "connectCallers": t.connectCallers, "call": t.call,
		"startWriter": t.startWriter, "stopWriter": t.stopWriter,
	}[t.Step]
	if step == nil {
		return nil, fmt.Errorf("unknown step %q", t.Step)
	}
	if t.CAPath != "" {
		pem, err := os.ReadFile(t.CAPath)
		if err != nil {
			return nil, err
		}
		t.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
		t.tls.RootCAs.AppendCertsFromPEM(pem)
	}
	began, cpu := time.Now(), processorTime()
	failures, err := step()
	result := &fleetResult{time.Since(began).Seconds() * 1_000, (processorTime() - cpu).Seconds() * 1_000, []string{}, t.rate, t.callsMs, t.longestGapMs, t.isLockLost}
	for _, failure := range failures {
		if failure != nil {
			result.Errors = append(result.Errors, failure.Error())
		}
	}
	return result, err
}

func (t *fleetTask) put(c connection, n int) (int64, error) {
	return c.put(fmt.Sprintf("%s%04d", t.Prefix, n), strings.Repeat("v", t.Size), 0)
}

func (t *fleetTask) seed() (_ []error, err error) {
	fleet.admin, err = t.dial(context.Background(), 0)
	for n := 0; n < t.Keys && err == nil; n++ {
		_, err = t.put(fleet.admin, n)
	}
	return nil, err
}

// eachApplication calls `act` for all applications at once. Those that fail or time out leave the fleet.
func eachApplication(act func(n int, app *application) error) []error {
	applications := fleet.applications
	failures := make([]error, len(applications))
	var pending sync.WaitGroup
	for n, app := range applications {
		pending.Go(func() {
			timer := time.AfterFunc(patience, app.stop)
			failures[n] = act(n, app)
			if !timer.Stop() {
				failures[n] = fmt.Errorf("timed out after %v", patience)
			}
		})
	}
	pending.Wait()
	fleet.applications = nil
	for n, app := range applications {
		if failures[n] == nil {
			fleet.applications = append(fleet.applications, app)
		} else {
			app.stop()
		}
	}
	return failures
}

func (t *fleetTask) start() ([]error, error) {
	contexts := make([]context.Context, t.Applications)
	fleet.applications = make([]*application, t.Applications)
	for n := range contexts {
		app := &application{}
		contexts[n], app.stop = context.WithCancel(context.Background())
		fleet.applications[n] = app
	}
	return eachApplication(func(n int, app *application) (err error) {
		if app.connection, err = t.dial(contexts[n], n); err != nil {
			return err
		}
		rev, keys, err := app.read(t.Prefix)
		if err != nil {
			return err
		}
		if keys != t.Keys {
			return fmt.Errorf("read %d keys instead of %d", keys, t.Keys)
		}
		return app.watch(t.Prefix, rev+1)
	}), nil
}

func (t *fleetTask) change() ([]error, error) {
	written, err := t.put(fleet.admin, 0)
	if err != nil {
		return nil, err
	}
	return eachApplication(func(_ int, app *application) error {
		rev, err := app.nextChange()
		if err == nil && rev != written {
			return fmt.Errorf("received revision %d instead of %d", rev, written)
		}
		return err
	}), nil
}

// failover kills or suspends the leader, and returns when another node has acknowledged a write.
func (t *fleetTask) failover() ([]error, error) {
	if t.Pid <= 0 {
		return nil, errors.New("the leader has no process id")
	}
	signal := syscall.SIGKILL
	if t.Hang {
		signal = syscall.SIGSTOP
	}
	if err := syscall.Kill(t.Pid, signal); err != nil {
		return nil, err
	}
	return t.probe()
}

// probe returns when a node has acknowledged a write. Attempts start at a fixed rate, each on a new connection, and none
// waits for another. So no client's timeout or backoff affects the result.
func (t *fleetTask) probe() ([]error, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	ticker := time.NewTicker(failoverInterval)
	defer ticker.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		go func() {
			if c, err := t.dial(ctx, n); err == nil {
				if _, err := t.put(c, 0); err == nil {
					cancel()
				}
			}
		}()
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return []error{fmt.Errorf("no write succeeded within %v", patience)}, nil
	}
	return nil, nil
}

func (t *fleetTask) grant() (_ []error, err error) {
	if fleet.lease, err = fleet.admin.grant(t.TTL); err == nil {
		_, err = fleet.admin.put("/leased", "", fleet.lease)
	}
	return nil, err
}

func (t *fleetTask) renew() (_ []error, err error) {
	ticker := time.NewTicker(time.Duration(t.TTL) * time.Second / renewalsPerTTL)
	defer ticker.Stop()
	for n := int64(0); n < t.Seconds*renewalsPerTTL/t.TTL && err == nil; n++ {
		<-ticker.C
		err = fleet.admin.renew(fleet.lease)
	}
	return nil, err
}
