package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// writer is the client of the table `pausing-follower`.
var writer struct {
	session    *concurrency.Session
	stop       context.CancelFunc
	longestGap chan time.Duration
}

// startWriter takes a lock, and keeps writing until stopWriter.
func (t *fleetTask) startWriter() ([]error, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: t.Addresses, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	if writer.session, err = concurrency.NewSession(client, concurrency.WithTTL(int(t.TTL))); err != nil {
		return nil, err
	}
	if err := concurrency.NewMutex(writer.session, "/locks/writer").Lock(context.Background()); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	writer.stop, writer.longestGap = stop, make(chan time.Duration)
	go func() { writer.longestGap <- keepWriting(ctx, client, time.Second/time.Duration(t.Rate)) }()
	return nil, nil
}

// keepWriting returns the longest time without a write, including the one that has not ended.
func keepWriting(ctx context.Context, client *clientv3.Client, interval time.Duration) (longestGap time.Duration) {
	for wroteAt := time.Now(); ctx.Err() == nil; time.Sleep(interval) {
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		_, err := client.Put(attemptCtx, "/writer", "")
		cancel()
		longestGap = max(longestGap, time.Since(wroteAt))
		if err == nil {
			wroteAt = time.Now()
		}
	}
	return longestGap
}

func (t *fleetTask) stopWriter() ([]error, error) {
	select {
	case <-writer.session.Done():
		t.isLockLost = true
	default:
	}
	writer.stop()
	t.longestGapMs = (<-writer.longestGap).Seconds() * 1_000
	return nil, writer.session.Client().Close()
}
