// Command compat-clients runs typical application code with etcd's Go client, and prints the results. The output omits
// server-specific values, such as ids and absolute revisions, so the output of two servers can be
// compared line by line.
//
// It is run as: compat-clients recipes ENDPOINT, or: compat-clients writer ENDPOINT…
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.uber.org/zap"
)

// partTimeout only matters if a request hangs.
const partTimeout = 30 * time.Second

// part tests one feature, such as mutexes, on its own keys.
type part struct {
	name string
	run  func(context.Context, *clientv3.Client) error
}

var parts = []part{
	{"keys", keys},
	{"ranges", ranges},
	{"transactions", transactions},
	{"history", history},
	{"errors", failures},
	{"leases", leases},
	{"watches", watches},
	{"mutex", mutex},
	{"election", election},
	{"stm", stm},
	{"leasing", caches},
	{"mirror", mirrors},
	{"namespace", namespaces},
	{"endpoints", services},
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: compat-clients recipes|writer ENDPOINT…")
		os.Exit(2)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   os.Args[2:],
		DialTimeout: partTimeout,
		Logger:      zap.NewNop(),
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer client.Close()
	if os.Args[1] == "writer" {
		write(client)
		return
	}
	for _, part := range parts {
		say("# %s", part.name)
		ctx, cancel := context.WithTimeout(context.Background(), partTimeout)
		if err := part.run(ctx, client); err != nil {
			say("ended with: %v", err)
		}
		cancel()
	}
}

func say(format string, words ...any) { fmt.Printf(format+"\n", words...) }

// show formats keys, with their revisions relative to `base`.
func show(kvs []*mvccpb.KeyValue, base int64) string {
	texts := make([]string, len(kvs))
	for at, kv := range kvs {
		if kv.CreateRevision == 0 {
			texts[at] = fmt.Sprintf("%s, gone since +%d", kv.Key, kv.ModRevision-base)
			continue
		}
		leased := ""
		if kv.Lease != 0 {
			leased = " leased"
		}
		texts[at] = fmt.Sprintf("%s=%q created +%d changed +%d version %d%s",
			kv.Key, kv.Value, kv.CreateRevision-base, kv.ModRevision-base, kv.Version, leased)
	}
	return "[" + strings.Join(texts, "; ") + "]"
}

// now returns the current store revision.
func now(ctx context.Context, client *clientv3.Client) (int64, error) {
	reply, err := client.Get(ctx, "/none")
	if err != nil {
		return 0, err
	}
	return reply.Header.Revision, nil
}

// fill puts keys with their values, one after the other, and returns the revision before the first.
func fill(ctx context.Context, client *clientv3.Client, pairs ...string) (int64, error) {
	base, err := now(ctx, client)
	for at := 0; err == nil && at < len(pairs); at += 2 {
		_, err = client.Put(ctx, pairs[at], pairs[at+1])
	}
	return base, err
}

func keys(ctx context.Context, client *clientv3.Client) error {
	base, err := now(ctx, client)
	if err != nil {
		return err
	}
	for _, value := range []string{"one", "two", "", "drei und vier ü 🚀\n"} {
		put, err := client.Put(ctx, "/keys/a", value, clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		got, err := client.Get(ctx, "/keys/a")
		if err != nil {
			return err
		}
		say("put at +%d, before %s, now %s", put.Header.Revision-base, show(some(put.PrevKv), base), show(got.Kvs, base))
	}
	for range 2 {
		deleted, err := client.Delete(ctx, "/keys/a", clientv3.WithPrevKV())
		if err != nil {
			return err
		}
		say("deleted %d at +%d: %s", deleted.Deleted, deleted.Header.Revision-base, show(deleted.PrevKvs, base))
	}
	put, err := client.Put(ctx, "/keys/a", "again")
	if err != nil {
		return err
	}
	got, err := client.Get(ctx, "/keys/a", clientv3.WithSerializable())
	say("put at +%d, now %s", put.Header.Revision-base, show(got.Kvs, base))
	// Keys need no leading slash, and are stored verbatim.
	for _, key := range []string{"plain", "//", "/keys/", "/keys//b", "ü key", "a\x00b"} {
		if _, err := client.Put(ctx, key, key); err != nil {
			say("put %q: %v", key, err)
			continue
		}
		got, err := client.Get(ctx, key)
		if err != nil {
			return err
		}
		say("%q has %q", key, got.Kvs[0].Value)
		if _, err := client.Delete(ctx, key); err != nil {
			return err
		}
	}
	return err
}

func some(kv *mvccpb.KeyValue) []*mvccpb.KeyValue {
	if kv == nil {
		return nil
	}
	return []*mvccpb.KeyValue{kv}
}

func ranges(ctx context.Context, client *clientv3.Client) error {
	base, err := fill(ctx, client,
		"/r/a", "3", "/r/b", "1", "/r/c", "2", "/r/b", "9", "/r/d/e", "0", "/r0", "after", "/r", "before")
	if err != nil {
		return err
	}
	type options = []clientv3.OpOption
	for _, ask := range []struct {
		name, key string
		options   options
	}{
		{"prefix", "/r/", options{clientv3.WithPrefix()}},
		{"range", "/r/a", options{clientv3.WithRange("/r/c")}},
		{"empty range", "/r/c", options{clientv3.WithRange("/r/a")}},
		{"limit", "/r/", options{clientv3.WithPrefix(), clientv3.WithLimit(2)}},
		{"count", "/r/", options{clientv3.WithPrefix(), clientv3.WithCountOnly()}},
		{"keys only", "/r/", options{clientv3.WithPrefix(), clientv3.WithKeysOnly()}},
		{"by key, descending", "/r/", options{clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend)}},
		{"by value", "/r/", options{clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByValue, clientv3.SortAscend)}},
		{"by version, limit", "/r/", options{clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByVersion, clientv3.SortDescend), clientv3.WithLimit(1)}},
		{"first created", "/r/", clientv3.WithFirstCreate()},
		{"last changed", "/r/", clientv3.WithLastRev()},
		{"first key", "/r/", clientv3.WithFirstKey()},
		{"changed since +3", "/r/", options{clientv3.WithPrefix(), clientv3.WithMinModRev(base + 3)}},
		{"changed until +3", "/r/", options{clientv3.WithPrefix(), clientv3.WithMaxModRev(base + 3)}},
		{"created since +3", "/r/", options{clientv3.WithPrefix(), clientv3.WithMinCreateRev(base + 3)}},
		{"created until +2", "/r/", options{clientv3.WithPrefix(), clientv3.WithMaxCreateRev(base + 2)}},
		{"as of +3", "/r/", options{clientv3.WithPrefix(), clientv3.WithRev(base + 3)}},
		{"from a key on", "/r/d", options{clientv3.WithFromKey(), clientv3.WithLimit(3)}},
	} {
		got, err := client.Get(ctx, ask.key, ask.options...)
		if err != nil {
			say("%s: %v", ask.name, err)
			continue
		}
		say("%s: count %d, more %t, %s", ask.name, got.Count, got.More, show(got.Kvs, base))
	}
	all, err := client.Delete(ctx, "/r/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	if err != nil {
		return err
	}
	say("deleted %d at +%d: %s", all.Deleted, all.Header.Revision-base, show(all.PrevKvs, base))
	return nil
}

func transactions(ctx context.Context, client *clientv3.Client) error {
	base, err := fill(ctx, client, "/t/a", "1", "/t/b", "2", "/t/b", "3")
	if err != nil {
		return err
	}
	for _, compare := range []struct {
		name string
		cmp  clientv3.Cmp
	}{
		{"value =", clientv3.Compare(clientv3.Value("/t/a"), "=", "1")},
		{"value !=", clientv3.Compare(clientv3.Value("/t/a"), "!=", "1")},
		{"value <", clientv3.Compare(clientv3.Value("/t/a"), "<", "2")},
		{"value of an absent key", clientv3.Compare(clientv3.Value("/t/none"), "!=", "1")},
		{"version >", clientv3.Compare(clientv3.Version("/t/b"), ">", 1)},
		{"version of an absent key", clientv3.Compare(clientv3.Version("/t/none"), "=", 0)},
		{"created", clientv3.Compare(clientv3.CreateRevision("/t/b"), "=", base+2)},
		{"changed", clientv3.Compare(clientv3.ModRevision("/t/b"), "=", base+3)},
		{"lease", clientv3.Compare(clientv3.LeaseValue("/t/b"), "=", 0)},
		{"a range", clientv3.Compare(clientv3.Version("/t/"), ">", 0).WithPrefix()},
		{"a range, one not", clientv3.Compare(clientv3.Version("/t/"), ">", 1).WithPrefix()},
		{"a range without keys", clientv3.Compare(clientv3.Version("/t/none/"), "=", 0).WithPrefix()},
	} {
		reply, err := client.Txn(ctx).If(compare.cmp).Commit()
		if err != nil {
			say("%s: %v", compare.name, err)
			continue
		}
		say("%s: %t", compare.name, reply.Succeeded)
	}
	reply, err := client.Txn(ctx).
		If(clientv3.Compare(clientv3.Value("/t/a"), "=", "1")).
		Then(
			clientv3.OpPut("/t/c", "new"),
			clientv3.OpGet("/t/", clientv3.WithPrefix()),
			clientv3.OpTxn(
				[]clientv3.Cmp{clientv3.Compare(clientv3.Value("/t/b"), "=", "none")},
				[]clientv3.Op{clientv3.OpPut("/t/then", "")},
				[]clientv3.Op{clientv3.OpPut("/t/else", "", clientv3.WithPrevKV()), clientv3.OpDelete("/t/a")},
			),
			clientv3.OpGet("/t/a"),
		).
		Commit()
	if err != nil {
		return err
	}
	say("transaction at +%d: %t", reply.Header.Revision-base, reply.Succeeded)
	for _, response := range reply.Responses {
		switch {
		case response.GetResponseRange() != nil:
			say("  get: %s", show(response.GetResponseRange().Kvs, base))
		case response.GetResponsePut() != nil:
			say("  put")
		case response.GetResponseTxn() != nil:
			inner := response.GetResponseTxn()
			say("  transaction: %t, %d responses", inner.Succeeded, len(inner.Responses))
		}
	}
	_, err = client.Txn(ctx).Then(clientv3.OpPut("/t/x", "1"), clientv3.OpPut("/t/x", "2")).Commit()
	say("one key twice: %v", err)
	_, err = client.Txn(ctx).Then(clientv3.OpPut("/t/x", "1"), clientv3.OpDelete("/t/", clientv3.WithPrefix())).Commit()
	say("a key and its range: %v", err)
	got, err := client.Get(ctx, "/t/", clientv3.WithPrefix())
	if err == nil {
		say("in the end: %s", show(got.Kvs, base))
	}
	return err
}

func history(ctx context.Context, client *clientv3.Client) error {
	base, err := fill(ctx, client, "/h/a", "1", "/h/a", "2", "/h/a", "3")
	if err != nil {
		return err
	}
	for after := int64(1); after <= 3; after++ {
		got, err := client.Get(ctx, "/h/a", clientv3.WithRev(base+after))
		if err != nil {
			return err
		}
		say("as of +%d: %s", after, show(got.Kvs, base))
	}
	_, err = client.Get(ctx, "/h/a", clientv3.WithRev(base+100))
	say("a future revision: %v, known %t", err, errors.Is(err, rpctypes.ErrFutureRev))
	_, err = client.Compact(ctx, base+2)
	say("compacted: %v", err)
	_, err = client.Get(ctx, "/h/a", clientv3.WithRev(base+1))
	say("a compacted revision: %v, known %t", err, errors.Is(err, rpctypes.ErrCompacted))
	got, err := client.Get(ctx, "/h/a", clientv3.WithRev(base+2))
	if err != nil {
		return err
	}
	say("the oldest revision: %s", show(got.Kvs, base))
	_, err = client.Compact(ctx, base+1)
	say("compacted before: %v", err)
	_, err = client.Compact(ctx, base+100)
	say("compacted in the future: %v", err)
	lost := <-client.Watch(ctx, "/h/a", clientv3.WithRev(base+1))
	say("a watch from a compacted revision: %v", lost.Err())
	// The server reports its compact revision. The events may arrive in one message or in several.
	for seen := range client.Watch(ctx, "/h/a", clientv3.WithRev(lost.CompactRevision)) {
		if err := seen.Err(); err != nil {
			return err
		}
		if last := seen.Events[len(seen.Events)-1].Kv; last.ModRevision == base+3 {
			say("a watch from the oldest revision: %s", last.Value)
			return nil
		}
	}
	return ctx.Err()
}

func failures(ctx context.Context, client *clientv3.Client) error {
	_, err := client.Put(ctx, "", "x")
	say("put without a key: %v", err)
	_, err = client.Get(ctx, "")
	say("get without a key: %v", err)
	_, err = client.Delete(ctx, "")
	say("delete without a key: %v", err)
	_, err = client.Put(ctx, "/e/a", "x", clientv3.WithLease(12345))
	say("put with a lease that does not exist: %v", err)
	_, err = client.Put(ctx, "/e/a", "", clientv3.WithIgnoreValue())
	say("keep the value of an absent key: %v", err)
	_, err = client.Revoke(ctx, 12345)
	say("revoke: %v", err)
	_, err = client.KeepAliveOnce(ctx, 12345)
	say("keep alive: %v", err)
	ttl, err := client.TimeToLive(ctx, 12345)
	say("time to live: %v", err)
	if err == nil {
		say("  %d of %d", ttl.TTL, ttl.GrantedTTL)
	}
	_, err = client.Put(ctx, "/e/large", strings.Repeat("x", 2<<20))
	say("a value of 2 MiB: %v", err)
	ops := make([]clientv3.Op, 129)
	for at := range ops {
		ops[at] = clientv3.OpPut(fmt.Sprintf("/e/%d", at), "")
	}
	_, err = client.Txn(ctx).Then(ops...).Commit()
	say("129 operations: %v", err)
	_, err = client.Put(ctx, "/e/large", strings.Repeat("x", 500_000))
	say("a value of 500 kB: %v", err)
	return nil
}

func leases(ctx context.Context, client *clientv3.Client) error {
	granted, err := client.Grant(ctx, 100)
	if err != nil {
		return err
	}
	say("granted %d s", granted.TTL)
	for _, key := range []string{"/l/a", "/l/b"} {
		if _, err := client.Put(ctx, key, "x", clientv3.WithLease(granted.ID)); err != nil {
			return err
		}
	}
	ttl, err := client.TimeToLive(ctx, granted.ID, clientv3.WithAttachedKeys())
	if err != nil {
		return err
	}
	sort.Slice(ttl.Keys, func(a, b int) bool { return string(ttl.Keys[a]) < string(ttl.Keys[b]) })
	say("%d s of %d s left: %t, keys %s", ttl.GrantedTTL, ttl.GrantedTTL, ttl.TTL > 90, ttl.Keys)
	alive, err := client.KeepAliveOnce(ctx, granted.ID)
	if err != nil {
		return err
	}
	say("kept alive for %d s: %t", alive.TTL, alive.ID == granted.ID)
	all, err := client.Leases(ctx)
	if err != nil {
		return err
	}
	isListed := false
	for _, lease := range all.Leases {
		isListed = isListed || lease.ID == granted.ID
	}
	say("is in the list: %t", isListed)
	// A put without a lease detaches the key from its lease.
	if _, err := client.Put(ctx, "/l/b", "free"); err != nil {
		return err
	}
	if _, err := client.Revoke(ctx, granted.ID); err != nil {
		return err
	}
	got, err := client.Get(ctx, "/l/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	say("after the revoke: %d key, %s", got.Count, got.Kvs[0].Key)

	// A lease that is not kept alive expires, and its keys are deleted.
	short, err := client.Grant(ctx, 1)
	if err != nil {
		return err
	}
	put, err := client.Put(ctx, "/l/short", "x", clientv3.WithLease(short.ID))
	if err != nil {
		return err
	}
	for seen := range client.Watch(ctx, "/l/short", clientv3.WithRev(put.Header.Revision+1)) {
		say("expired: %s %s", seen.Events[0].Type, seen.Events[0].Kv.Key)
		break
	}
	_, err = client.KeepAliveOnce(ctx, short.ID)
	say("keep alive after the end: %v", err)
	return nil
}

func watches(ctx context.Context, client *clientv3.Client) error {
	base, err := fill(ctx, client, "/w/a", "1", "/w/b", "2")
	if err != nil {
		return err
	}
	// Past events, and then new ones.
	events := client.Watch(ctx, "/w/", clientv3.WithPrefix(), clientv3.WithRev(base+1), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
	deletes := client.Watch(ctx, "/w/", clientv3.WithPrefix(), clientv3.WithRev(base+1), clientv3.WithFilterPut())
	created := <-events
	say("created %t, %d events", created.Created, len(created.Events))
	if _, err := client.Put(ctx, "/w/a", "3"); err != nil {
		return err
	}
	if _, err := client.Delete(ctx, "/w/", clientv3.WithPrefix()); err != nil {
		return err
	}
	if _, err := client.Txn(ctx).Then(clientv3.OpPut("/w/x", "1"), clientv3.OpPut("/w/y", "2")).Commit(); err != nil {
		return err
	}
	for count := 0; count < 7; {
		seen, isOpen := <-events
		if !isOpen || seen.Err() != nil {
			return fmt.Errorf("the watch ended: %v", seen.Err())
		}
		for _, event := range seen.Events {
			count++
			say("%s %s, before %s", event.Type, show(some(event.Kv), base), show(some(event.PrevKv), base))
		}
	}
	for count := 0; count < 2; {
		for _, event := range (<-deletes).Events {
			count++
			say("of the deletes: %s %s", event.Type, event.Kv.Key)
		}
	}
	if err := client.RequestProgress(ctx); err != nil {
		return err
	}
	progress := <-events
	say("progress %t, up to +%d", progress.IsProgressNotify(), progress.Header.Revision-base)
	return nil
}

func mutex(ctx context.Context, client *clientv3.Client) error {
	first, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	if err != nil {
		return err
	}
	defer first.Close()
	second, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	if err != nil {
		return err
	}
	defer second.Close()
	one, two := concurrency.NewMutex(first, "/mutex"), concurrency.NewMutex(second, "/mutex")
	if err := one.Lock(ctx); err != nil {
		return err
	}
	say("the second tries: %v", two.TryLock(ctx))
	reply, err := client.Txn(ctx).If(one.IsOwner()).Then(clientv3.OpPut("/owned", "x")).Commit()
	if err != nil {
		return err
	}
	say("the first owns it: %t", reply.Succeeded)
	locked := make(chan error)
	go func() { locked <- two.Lock(ctx) }()
	if err := one.Unlock(ctx); err != nil {
		return err
	}
	say("the second locks after the first: %v", <-locked)
	// Closing a session releases its lock.
	go func() { locked <- one.Lock(ctx) }()
	if err := second.Close(); err != nil {
		return err
	}
	say("the first locks after the end of the second: %v", <-locked)

	// Twenty callers add to one key that only the mutex protects.
	var callers sync.WaitGroup
	if err := one.Unlock(ctx); err != nil {
		return err
	}
	failed := make(chan error, 20)
	for range 20 {
		callers.Go(func() {
			session, err := concurrency.NewSession(client)
			if err != nil {
				failed <- err
				return
			}
			defer session.Close()
			lock := concurrency.NewMutex(session, "/mutex")
			if err := lock.Lock(ctx); err != nil {
				failed <- err
				return
			}
			got, err := client.Get(ctx, "/sum")
			if err != nil {
				failed <- err
				return
			}
			sum := ""
			if len(got.Kvs) == 1 {
				sum = string(got.Kvs[0].Value)
			}
			if _, err := client.Put(ctx, "/sum", sum+"x"); err != nil {
				failed <- err
			}
			if err := lock.Unlock(ctx); err != nil {
				failed <- err
			}
		})
	}
	callers.Wait()
	close(failed)
	if err := <-failed; err != nil {
		return err
	}
	got, err := client.Get(ctx, "/sum")
	if err == nil {
		say("20 callers: %d", len(got.Kvs[0].Value))
	}
	return err
}

func election(ctx context.Context, client *clientv3.Client) error {
	var elections []*concurrency.Election
	for range 2 {
		session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
		if err != nil {
			return err
		}
		defer session.Close()
		elections = append(elections, concurrency.NewElection(session, "/election"))
	}
	_, err := elections[0].Leader(ctx)
	say("before: %v", err)
	observed := elections[1].Observe(ctx)
	if err := elections[0].Campaign(ctx, "first"); err != nil {
		return err
	}
	say("observed: %s", (<-observed).Kvs[0].Value)
	if err := elections[0].Proclaim(ctx, "first, again"); err != nil {
		return err
	}
	say("observed: %s", (<-observed).Kvs[0].Value)
	won := make(chan error)
	go func() { won <- elections[1].Campaign(ctx, "second") }()
	if err := elections[0].Resign(ctx); err != nil {
		return err
	}
	say("the second wins: %v", <-won)
	say("observed: %s", (<-observed).Kvs[0].Value)
	leader, err := elections[0].Leader(ctx)
	if err != nil {
		return err
	}
	say("leader: %s", leader.Kvs[0].Value)
	say("the first proclaims: %v", elections[0].Proclaim(ctx, "no"))
	return elections[1].Resign(ctx)
}

// stm runs concurrent transfers between accounts. The total must stay constant.
func stm(ctx context.Context, client *clientv3.Client) error {
	for name, level := range map[string]concurrency.Isolation{
		"serializable snapshot": concurrency.SerializableSnapshot,
		"serializable":          concurrency.Serializable,
		"repeatable reads":      concurrency.RepeatableReads,
	} {
		if _, err := fill(ctx, client, "/stm/0", "10", "/stm/1", "10", "/stm/2", "10"); err != nil {
			return err
		}
		var callers sync.WaitGroup
		failed := make(chan error, 30)
		for number := range 30 {
			callers.Go(func() {
				from, to := fmt.Sprintf("/stm/%d", number%3), fmt.Sprintf("/stm/%d", (number+1)%3)
				_, err := concurrency.NewSTM(client, func(store concurrency.STM) error {
					var a, b int
					fmt.Sscan(store.Get(from), &a)
					fmt.Sscan(store.Get(to), &b)
					store.Put(from, fmt.Sprint(a-1))
					store.Put(to, fmt.Sprint(b+1))
					return nil
				}, concurrency.WithIsolation(level), concurrency.WithAbortContext(ctx))
				if err != nil {
					failed <- err
				}
			})
		}
		callers.Wait()
		close(failed)
		if err := <-failed; err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		got, err := client.Get(ctx, "/stm/", clientv3.WithPrefix())
		if err != nil {
			return err
		}
		values := make([]string, len(got.Kvs))
		for at, kv := range got.Kvs {
			values[at] = string(kv.Value)
		}
		if text := strings.Join(values, " "); text != "10 10 10" {
			return fmt.Errorf("%s: %s", name, text)
		}
	}
	say("30 transfers in each isolation: every account has its 10")
	return nil
}

func caches(ctx context.Context, client *clientv3.Client) error {
	one, closeOne, err := leasing.NewKV(client, "/leasing/")
	if err != nil {
		return err
	}
	defer closeOne()
	two, closeTwo, err := leasing.NewKV(client, "/leasing/")
	if err != nil {
		return err
	}
	defer closeTwo()
	if _, err := one.Put(ctx, "/c/a", "1"); err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		kv   clientv3.KV
		put  string
	}{{"one", one, ""}, {"two", two, "2"}, {"one", one, "3"}, {"two", two, ""}} {
		if step.put != "" {
			if _, err := step.kv.Put(ctx, "/c/a", step.put); err != nil {
				return err
			}
		}
		for _, kv := range []clientv3.KV{one, two, client} {
			got, err := kv.Get(ctx, "/c/a")
			if err != nil {
				return err
			}
			say("%s put %q: %s, version %d", step.name, step.put, got.Kvs[0].Value, got.Kvs[0].Version)
		}
	}
	reply, err := two.Txn(ctx).
		If(clientv3.Compare(clientv3.Value("/c/a"), "=", "3")).
		Then(clientv3.OpPut("/c/a", "4"), clientv3.OpPut("/c/b", "new")).
		Commit()
	if err != nil {
		return err
	}
	got, err := one.Get(ctx, "/c/a")
	if err != nil {
		return err
	}
	say("transaction %t, then %s", reply.Succeeded, got.Kvs[0].Value)
	deleted, err := one.Delete(ctx, "/c/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	got, err = two.Get(ctx, "/c/a")
	if err == nil {
		say("deleted %d, then %d left", deleted.Deleted, got.Count)
	}
	return err
}

func mirrors(ctx context.Context, client *clientv3.Client) error {
	for at := range 5 {
		if _, err := client.Put(ctx, fmt.Sprintf("/m/%d", at), "x"); err != nil {
			return err
		}
	}
	syncer := mirror.NewSyncer(client, "/m/", 0)
	replies, failed := syncer.SyncBase(ctx)
	count := 0
	for reply := range replies {
		count += len(reply.Kvs)
	}
	if err := <-failed; err != nil {
		return err
	}
	say("base: %d keys", count)
	updates := syncer.SyncUpdates(ctx)
	if _, err := client.Put(ctx, "/m/new", "y"); err != nil {
		return err
	}
	if _, err := client.Delete(ctx, "/m/0"); err != nil {
		return err
	}
	for count := 0; count < 2; {
		for _, event := range (<-updates).Events {
			count++
			say("update: %s %s", event.Type, event.Kv.Key)
		}
	}
	return nil
}

func namespaces(ctx context.Context, client *clientv3.Client) error {
	own := namespace.NewKV(client.KV, "/space")
	if _, err := own.Put(ctx, "/a", "1"); err != nil {
		return err
	}
	inside, err := own.Get(ctx, "", clientv3.WithFromKey())
	if err != nil {
		return err
	}
	outside, err := client.Get(ctx, "/space", clientv3.WithPrefix())
	if err == nil {
		say("%s is %s", inside.Kvs[0].Key, outside.Kvs[0].Key)
	}
	return err
}

func services(ctx context.Context, client *clientv3.Client) error {
	manager, err := endpoints.NewManager(client, "service")
	if err != nil {
		return err
	}
	changes, err := manager.NewWatchChannel(ctx)
	if err != nil {
		return err
	}
	if err := manager.AddEndpoint(ctx, "service/1", endpoints.Endpoint{Addr: "127.0.0.1:1", Metadata: "one"}); err != nil {
		return err
	}
	for _, change := range <-changes {
		say("change: %s %s", change.Key, change.Endpoint.Addr)
	}
	if err := manager.DeleteEndpoint(ctx, "service/1"); err != nil {
		return err
	}
	for _, change := range <-changes {
		say("change: %s, deleted %t", change.Key, change.Op == endpoints.Delete)
	}
	return nil
}
