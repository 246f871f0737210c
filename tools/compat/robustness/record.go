package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

const (
	runTimeout = 5 * time.Minute
	// Longer than etcd's 200 ms. On a busy machine most writes would time out, and each one widens the model's search.
	requestTimeout = time.Second
	// staleTraffic adds serializable reads that are recorded as linearizable. The validation must reject its history.
	staleTraffic = "stale-reads"
)

var traffics = map[string]traffic.Traffic{
	"etcd":              traffic.EtcdPutDeleteLease,
	"kubernetes":        traffic.Kubernetes,
	"kubernetes-delete": traffic.KubernetesCreateDelete,
	staleTraffic:        traffic.EtcdPut,
}

func record(directory, trafficName string, endpoints []string) error {
	workload, isKnown := traffics[trafficName]
	if !isKnown {
		return fmt.Errorf("unknown traffic %q", trafficName)
	}
	traffic.RequestTimeout = requestTimeout
	ctx, cancel := context.WithTimeout(context.Background(), runTimeout)
	defer cancel()
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	var otherReports []report.ClientReport
	err := checkEmpty(ctx, clients, endpoints)
	if err == nil {
		fmt.Println("started")
		finish := make(chan struct{})
		go func() {
			io.Copy(io.Discard, os.Stdin)
			close(finish)
		}()
		var group errgroup.Group
		group.Go(func() error { return sendTraffic(ctx, clients, workload, endpoints, finish) })
		if trafficName == staleTraffic {
			group.Go(func() error {
				stale, err := sendStaleReads(ctx, clients, endpoints, finish)
				otherReports = append(otherReports, stale)
				return err
			})
		}
		err = group.Wait()
	}
	detail := &report.TrafficDetail{ExpectUniqueRevision: workload.ExpectUniqueRevision()}
	saved, saveErr := report.NewTestReport(zap.NewNop(), filepath.Join(directory, historyDirectory), nil, detail)
	if saveErr != nil {
		return saveErr
	}
	saved.SetClientReports(append(clients.Reports(), otherReports...))
	if saveErr := saved.SaveEtcdData(); saveErr != nil {
		return saveErr
	}
	return err
}

// checkEmpty sends the first request to all nodes at once, since that request creates revision 1 in raftline.
func checkEmpty(ctx context.Context, clients *client.ClientSet, endpoints []string) error {
	var group errgroup.Group
	for _, endpoint := range endpoints {
		group.Go(func() error {
			return traffic.CheckEmptyDatabaseAtStart(ctx, zap.NewNop(), []string{endpoint}, clients)
		})
	}
	return group.Wait()
}

// sendTraffic runs readers, writers, watchers and a compactor until finish is closed. It returns when a watch on every
// node has received the last write.
func sendTraffic(ctx context.Context, clients *client.ClientSet, workload traffic.Traffic, endpoints []string, finish <-chan struct{}) error {
	lastRevision := make(chan int64, 1)
	defer close(lastRevision)
	var watchers errgroup.Group
	watchers.Go(func() error {
		return client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: zap.NewNop(), Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		})
	})

	profile := traffic.KeyValueMedium
	limiter := rate.NewLimiter(rate.Limit(profile.MaximalQPS), profile.MemberClientCount)
	keys, storage := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	var loops sync.WaitGroup
	err := traffic.SimulateKeyValueTraffic(ctx, &loops, &profile, endpoints, clients, workload, traffic.RunTrafficLoopParam{
		QPSLimiter:                         limiter,
		IDs:                                clients.IdentityProvider(),
		LeaseIDStorage:                     identity.NewLeaseIDStorage(),
		NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(profile.MaxNonUniqueRequestConcurrency),
		KeyStore:                           keys,
		Storage:                            storage,
		Finish:                             finish,
	})
	if err != nil {
		return err
	}
	err = traffic.SimulateWatchTraffic(ctx, &loops, &traffic.WatchDefault, endpoints, clients, workload, traffic.RunWatchLoopParam{
		Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: storage, Finish: finish, Logger: zap.NewNop(),
	})
	if err != nil {
		return err
	}
	compaction := traffic.CompactionDefault
	err = traffic.SimulateCompactionTraffic(ctx, &loops, &compaction, endpoints, clients, workload, traffic.RunCompactLoopParam{
		Period: compaction.Period, Finish: finish,
	})
	if err != nil {
		return err
	}
	loops.Wait()

	revision, err := writeLast(ctx, clients, endpoints)
	if err != nil {
		return err
	}
	lastRevision <- revision
	return watchers.Wait()
}

// writeLast ends the history with a successful write, as the validation requires, and returns its revision.
func writeLast(ctx context.Context, clients *client.ClientSet, endpoints []string) (int64, error) {
	writer, err := clients.NewClient(endpoints)
	if err != nil {
		return 0, err
	}
	for attempt := 0; ; attempt++ {
		reply, err := writer.Put(ctx, "last", fmt.Sprint(attempt))
		if err == nil {
			return reply.Header.Revision, nil
		}
		if ctx.Err() != nil {
			return 0, fmt.Errorf("the last write failed: %w", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func sendStaleReads(ctx context.Context, clients *client.ClientSet, endpoints []string, finish <-chan struct{}) (report.ClientReport, error) {
	reader, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return report.ClientReport{}, err
	}
	defer reader.Close()
	ids := clients.IdentityProvider()
	history := model.NewAppendableHistory(ids)
	for {
		select {
		case <-finish:
			return report.ClientReport{ClientID: ids.NewClientID(), KeyValue: history.Operations()}, nil
		case <-time.After(2 * time.Millisecond):
		}
		readCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		start := time.Since(clients.BaseTime())
		reply, err := reader.Get(readCtx, "key0", clientv3.WithSerializable())
		history.AppendRange("key0", "", 0, 0, false, start, time.Since(clients.BaseTime()), reply, err)
		cancel()
	}
}
