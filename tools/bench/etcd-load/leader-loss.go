package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	// attemptTimeout is as long as raftline's client waits for a silent node. etcd's client has no timeout by default, and
	// does not retry a write, so its caller must do both.
	attemptTimeout = 2 * time.Second
	callerKey      = "/caller"
)

// callers are the clients of the table `leader-loss`.
var callers struct{ writerAtFollower, writerAtLeader, reader *clientv3.Client }

// connectCallers gets the addresses with the leader's first.
func (t *fleetTask) connectCallers() (_ []error, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	connect := func(endpoints []string) (client *clientv3.Client) {
		if err == nil {
			client, err = clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
		}
		if err == nil {
			_, err = client.Put(ctx, callerKey, "")
		}
		return client
	}
	callers.writerAtFollower = connect(t.Addresses[1:2])
	callers.reader = connect(t.Addresses[1:2])
	callers.writerAtLeader = connect(t.Addresses)
	if err != nil {
		return nil, err
	}
	return nil, turnTo(ctx, callers.writerAtLeader, t.Addresses[0])
}

// turnTo reads until the next request of a client goes to the node at this address. The client uses its nodes in turn.
func turnTo(ctx context.Context, client *clientv3.Client, address string) error {
	status, err := client.Status(ctx, address)
	if err != nil {
		return err
	}
	count := len(client.Endpoints())
	var members []uint64
	for {
		reply, err := client.Get(ctx, callerKey)
		if err != nil {
			return err
		}
		members = append(members, reply.Header.MemberId)
		turn := members[max(0, len(members)-count):]
		distinct := map[uint64]bool{}
		for _, member := range turn {
			distinct[member] = true
		}
		if len(distinct) == count && turn[0] == status.Header.MemberId {
			return nil
		}
	}
}

// call makes the CALLS of leader-loss.ts at once, records how long each takes to succeed, and closes the clients.
func (t *fleetTask) call() ([]error, error) {
	began := time.Now()
	clients := []*clientv3.Client{callers.writerAtFollower, callers.writerAtLeader, callers.reader}
	failures := make([]error, len(clients))
	t.callsMs = make([]float64, len(clients))
	var pending sync.WaitGroup
	for n, client := range clients {
		pending.Go(func() {
			defer client.Close()
			for err := attempt(client); err != nil; err = attempt(client) {
				if time.Since(began) > patience {
					failures[n] = fmt.Errorf("no call succeeded within %v: %w", patience, err)
					return
				}
				time.Sleep(failoverInterval)
			}
			t.callsMs[n] = time.Since(began).Seconds() * 1_000
		})
	}
	pending.Wait()
	return failures, nil
}

func attempt(client *clientv3.Client) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
	defer cancel()
	if client == callers.reader {
		_, err = client.Get(ctx, callerKey)
	} else {
		_, err = client.Put(ctx, callerKey, "")
	}
	return err
}
