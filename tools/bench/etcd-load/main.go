// Command etcd-load is the load generator that uses etcd's Go client, and that runs fleets against etcd and raftline. Like
// load.ts, it reads one JSON command per line from standard input and writes one reply per line. It exits when standard
// input closes.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const keyCount = 1_000

// task mirrors Task in requests.ts.
type task struct {
	Address  string  `json:"address"`
	Kind     string  `json:"clientKind"`
	Op       string  `json:"op"`
	Size     int     `json:"size"`
	Callers  int     `json:"callers"`
	Depth    int     `json:"depth"`
	Rate     float64 `json:"rate"`
	WarmUp   int     `json:"warmUp"`
	Duration int     `json:"duration"`
}

type command struct {
	Run     *task      `json:"run"`
	Prepare *task      `json:"prepare"`
	Fleet   *fleetTask `json:"fleet"`
}

// loadResult mirrors LoadResult in requests.ts: latencies in milliseconds, cpu as a share of one core.
type loadResult struct {
	OpsPerSecond float64 `json:"opsPerSecond"`
	P50          float64 `json:"p50"`
	P99          float64 `json:"p99"`
	P999         float64 `json:"p999"`
	CPU          float64 `json:"cpu"`
}

type response struct {
	Seen  any    `json:"seen,omitempty"`
	Error string `json:"error,omitempty"`
}

// clients has one client per server, as a real application would.
var clients = map[string]*clientv3.Client{}

func clientOf(address string) (*clientv3.Client, error) {
	if known, ok := clients[address]; ok {
		return known, nil
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialTimeout: 5 * time.Second})
	if err == nil {
		clients[address] = client
	}
	return client, err
}

func keysOf(size int) []string {
	keys := make([]string, keyCount)
	for n := range keys {
		keys[n] = fmt.Sprintf("/bench/%d/%04d", size, n)
	}
	return keys
}

// sender makes the nth request of a run.
type sender func(n uint64, key string) error

func senderOf(t *task, op string) (sender, error) {
	value := strings.Repeat("v", t.Size)
	if methods, ok := grpcMethods[t.Kind]; ok {
		return grpcSender(t.Address, op, methods[op], value)
	}
	client, err := clientOf(t.Address)
	return func(_ uint64, key string) (err error) {
		if op == "get" {
			_, err = client.Get(context.Background(), key)
		} else {
			_, err = client.Put(context.Background(), key, value)
		}
		return err
	}, err
}

func prepare(t *task) error {
	send, err := senderOf(t, "set")
	if err != nil {
		return err
	}
	for n, key := range keysOf(t.Size) {
		if err := send(uint64(n), key); err != nil {
			return err
		}
	}
	return nil
}

// recorder collects the latencies of the measured part of a run, and the first error.
type recorder struct {
	sync.Mutex
	latencies []time.Duration
	err       error
}

func (r *recorder) add(latency time.Duration, err error) {
	r.Lock()
	defer r.Unlock()
	r.latencies = append(r.latencies, latency)
	if r.err == nil {
		r.err = err
	}
}

func run(t *task) (*loadResult, error) {
	send, err := senderOf(t, t.Op)
	if err != nil {
		return nil, err
	}
	keys := keysOf(t.Size)
	var next atomic.Uint64
	var record recorder
	ask := func(due time.Time) {
		n := next.Add(1)
		err := send(n, keys[n%keyCount])
		record.add(time.Since(due), err)
	}
	var stopped atomic.Bool
	var callers sync.WaitGroup
	if t.Rate == 0 {
		for range t.Callers * t.Depth {
			callers.Go(func() {
				for !stopped.Load() {
					ask(time.Now())
				}
			})
		}
	} else {
		callers.Go(func() { pace(t.Rate, &stopped, &callers, ask) })
	}
	time.Sleep(time.Duration(t.WarmUp) * time.Millisecond)

	record.Lock()
	record.latencies = nil
	record.Unlock()
	began, cpu := time.Now(), processorTime()
	time.Sleep(time.Duration(t.Duration) * time.Millisecond)
	took := time.Since(began)
	share := float64(processorTime()-cpu) / float64(took)
	record.Lock()
	latencies := record.latencies
	record.Unlock()
	stopped.Store(true)
	callers.Wait()
	if record.err != nil {
		return nil, record.err
	}
	if len(latencies) == 0 {
		return nil, fmt.Errorf("%s completed no request in %d ms", t.Address, t.Duration)
	}
	slices.Sort(latencies)
	percentile := func(part float64) float64 {
		return latencies[int(part*float64(len(latencies)-1))].Seconds() * 1_000
	}
	rate := float64(len(latencies)) / took.Seconds()
	return &loadResult{rate, percentile(0.5), percentile(0.99), percentile(0.999), share}, nil
}

// pace sends at a fixed rate (open loop). Latency counts from the start of the millisecond in which a request was due.
func pace(rate float64, stopped *atomic.Bool, callers *sync.WaitGroup, ask func(time.Time)) {
	start, sent := time.Now(), 0
	for at := start; !stopped.Load(); at = at.Add(time.Millisecond) {
		time.Sleep(time.Until(at))
		due := int(at.Sub(start).Seconds()*rate) - sent
		sent += due
		for range due {
			callers.Go(func() { ask(at) })
		}
	}
}

func processorTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		return 0
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func main() {
	out := json.NewEncoder(os.Stdout)
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var o command
		var result response
		err := json.Unmarshal(lines.Bytes(), &o)
		switch {
		case err != nil:
		case o.Run != nil:
			result.Seen, err = run(o.Run)
		case o.Prepare != nil:
			err = prepare(o.Prepare)
		case o.Fleet != nil:
			result.Seen, err = runFleetStep(o.Fleet)
		}
		if err != nil {
			result = response{Error: err.Error()}
		}
		if out.Encode(result) != nil {
			return
		}
	}
}
