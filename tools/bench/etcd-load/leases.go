package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// concurrentStarts limits how many applications connect and grant their leases at once.
const concurrentStarts = 64

// background collects the failures of the loops that outlive their step.
var background struct {
	sync.Mutex
	failures []error
}

func failInBackground(err error) {
	background.Lock()
	defer background.Unlock()
	background.failures = append(background.failures, err)
}

// holder is a connection with its leases.
type holder struct {
	connection
	leases []int64
}

func (t *fleetTask) newHolder(n, leases int) (h holder, err error) {
	h.connection, err = t.dial(context.Background(), n)
	for len(h.leases) < leases && err == nil {
		var lease int64
		lease, err = h.grant(t.TTL)
		h.leases = append(h.leases, lease)
	}
	return h, err
}

// hold starts the applications, which then renew their leases in the background, evenly spread over time.
func (t *fleetTask) hold() ([]error, error) {
	period := time.Duration(t.TTL) * time.Second / renewalsPerTTL
	interval := period / time.Duration(t.Leases)
	epoch := time.Now()
	failures := make([]error, t.Applications)
	starts := make(chan struct{}, concurrentStarts)
	var pending sync.WaitGroup
	for n := range t.Applications {
		starts <- struct{}{}
		pending.Go(func() {
			defer func() { <-starts }()
			var h holder
			if h, failures[n] = t.newHolder(n, t.Leases); failures[n] == nil {
				go h.renewEvery(interval, epoch.Add(interval*time.Duration(n)/time.Duration(t.Applications)))
			}
		})
	}
	pending.Wait()
	return failures, nil
}

// renewEvery renews the next lease at each multiple of the interval from `phase`, until a renewal fails.
func (h holder) renewEvery(interval time.Duration, phase time.Time) {
	for n := 0; ; n++ {
		time.Sleep(interval - time.Since(phase.Add(-interval))%interval)
		if err := h.renew(h.leases[n%len(h.leases)]); err != nil {
			failInBackground(err)
			return
		}
	}
}

// write starts to write a key at a fixed rate, in the background.
func (t *fleetTask) write() ([]error, error) {
	c, err := t.dial(context.Background(), 0)
	if err != nil {
		return nil, err
	}
	go func() {
		for range time.Tick(time.Second / time.Duration(t.Rate)) {
			if _, err := t.put(c, 0); err != nil {
				failInBackground(err)
				return
			}
		}
	}()
	return nil, nil
}

// check returns the failures in the background since the last check.
func (t *fleetTask) check() ([]error, error) {
	background.Lock()
	defer background.Unlock()
	failures := background.failures
	background.failures = nil
	return failures, nil
}

// renewInTurn lets each application renew its leases in turn, each as soon as the last reply has arrived. It measures
// the renewals per second of all applications, after a second of warm-up.
func (t *fleetTask) renewInTurn() ([]error, error) {
	var count atomic.Int64
	var isOver atomic.Bool
	var pending sync.WaitGroup
	failures := make([]error, t.Applications)
	for n := range t.Applications {
		h, err := t.newHolder(n, t.Leases)
		if err != nil {
			return nil, err
		}
		pending.Go(func() {
			for turn := 0; failures[n] == nil && !isOver.Load(); turn++ {
				failures[n] = h.renew(h.leases[turn%len(h.leases)])
				count.Add(1)
			}
		})
	}
	time.Sleep(time.Second)
	before, began := count.Load(), time.Now()
	time.Sleep(time.Duration(t.Seconds) * time.Second)
	t.rate = float64(count.Load()-before) / time.Since(began).Seconds()
	isOver.Store(true)
	pending.Wait()
	return nil, errors.Join(failures...)
}
