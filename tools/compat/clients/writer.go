package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/v3"
)

// writers is the number of concurrent writers, each with its own keys.
const writers = 8

// write puts numbers until standard input ends, while a watch follows them. For each line of standard input, it prints the
// number of acknowledged puts. In the end it compares what was acknowledged with what the watch has seen. In between, nodes
// may be killed and started again.
func write(client *clientv3.Client) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	start, err := client.Put(ctx, "/write/start", "")
	if err != nil {
		say("ended with: %v", err)
		return
	}
	first := start.Header.Revision
	var watched sync.WaitGroup
	seen := map[string][]int64{} // the revisions of each key
	last := int64(0)
	var repeated, disordered int
	end := make(chan int64, 1)
	watched.Go(func() {
		until := int64(-1)
		events := client.Watch(ctx, "/write/", clientv3.WithPrefix(), clientv3.WithRev(first+1))
		for until == -1 || last < until {
			select {
			case until = <-end:
			case reply, isOpen := <-events:
				if !isOpen || reply.Err() != nil {
					say("the watch ended: %v", reply.Err())
					return
				}
				for _, event := range reply.Events {
					if revision := event.Kv.ModRevision; revision == last {
						repeated++
					} else if revision < last {
						disordered++
					}
					last = event.Kv.ModRevision
					seen[string(event.Kv.Key)] = append(seen[string(event.Kv.Key)], last)
				}
			}
		}
	})

	// Each writer remembers the revisions of its acknowledged puts.
	var isStopped atomic.Bool
	var callers sync.WaitGroup
	revisions := make([][]int64, writers)
	var acknowledged atomic.Int64
	for number := range writers {
		callers.Go(func() {
			key := fmt.Sprintf("/write/%d", number)
			for count := 0; !isStopped.Load(); count++ {
				limited, cancel := context.WithTimeout(ctx, 10*time.Second)
				reply, err := client.Put(limited, key, fmt.Sprint(count))
				cancel()
				if err != nil {
					continue // it may have been written or not
				}
				revisions[number] = append(revisions[number], reply.Header.Revision)
				acknowledged.Add(1)
			}
		})
	}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		say("%d", acknowledged.Load())
	}
	isStopped.Store(true)
	callers.Wait()
	stop, err := client.Put(ctx, "/write/stop", "")
	if err != nil {
		say("ended with: %v", err)
		return
	}
	end <- stop.Header.Revision
	watched.Wait()

	lost := 0
	for number, own := range revisions {
		there := map[int64]bool{}
		for _, revision := range seen[fmt.Sprintf("/write/%d", number)] {
			there[revision] = true
		}
		for _, revision := range own {
			if !there[revision] {
				lost++
			}
		}
	}
	// Every change has its own revision, so a watch of all keys has no gaps either.
	events := 0
	for _, own := range seen {
		events += len(own)
	}
	missed := int(stop.Header.Revision-first) - events
	say("acknowledged puts that are lost: %d", lost)
	say("events that the watch missed: %d, repeated: %d, out of order: %d", missed, repeated, disordered)
}
