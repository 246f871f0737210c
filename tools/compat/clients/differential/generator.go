package main

import (
	"bytes"
	"math"
	"math/rand/v2"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// keysPerRun keeps the order of ties defined: etcd sorts with Go's sort.Sort, which is stable up to 12 items.
const keysPerRun = 12

// Text whose order differs between UTF-8 and UTF-16, invalid UTF-8, and strings that JSON or raftline treat specially.
var allKeys = []string{
	"a", "a/", "a/b", "a/b/c", "a0", "ab", "b", "/", "/registry/pods/x", "a\x00", "\x00", "\x00\x00", "\n", "\"\\", "\x7f",
	"é", "ê", "\uffff", "\ufffd", "\ue000", "\U0001f600", "\U0010ffff", "__proto__", "data:application/octet-stream;base64,/w==",
	"\x80", "\xc3", "\xc3\x28", "a\xff", "a\xff\xff", "\xed\xa0\x80", "\xed\xb2\x80", "\xf0\x9f", "\xff", "\xff\xff",
}

var values = []string{
	"", "1", "2", "10", "a", "é", "\uffff", "\U0001f600", "line\nbreak", "null", "e", "data:",
	"data:application/octet-stream;base64,/w==", "\x00", "\x00\x00\x00\xc8", "\x00\x00\x01\x00", "\x80", "\xfb", "\xff", "k8s\x00\xfe",
}

var leaseIDs = []int64{1, 2, 1 << 53, 1<<53 + 1, math.MaxInt64, -1, math.MinInt64}

// generator makes requests that often hit the same keys and revisions, and sometimes are invalid.
type generator struct {
	*rand.Rand
	keys              []string
	rev, compactedRev int64
}

func newGenerator(seed uint64) *generator {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), rev: 1}
	for _, index := range g.Perm(len(allKeys))[:keysPerRun] {
		g.keys = append(g.keys, allKeys[index])
	}
	return g
}

func pick[T any](g *generator, items ...T) T { return items[g.IntN(len(items))] }

func (g *generator) chance(percent float64) bool { return g.Float64()*100 < percent }

// sometimes returns the value with this chance, and otherwise the default of its field.
func sometimes[T any](g *generator, percent float64, value T) (zero T) {
	if g.chance(percent) {
		return value
	}
	return zero
}

func (g *generator) key() []byte {
	if g.chance(0.5) {
		return nil
	}
	return []byte(pick(g, g.keys...))
}

// keyRange returns a single key, a prefix, an unbounded range, all keys, or a range between any two keys.
func (g *generator) keyRange() (key, end []byte) {
	switch key = g.key(); g.IntN(10) {
	case 0, 1:
		key = key[:min(len(key), 1+g.IntN(3))]
		return key, prefixEnd(key)
	case 2:
		return key, []byte{0}
	case 3:
		return []byte{0}, []byte{0}
	case 4, 5:
		return []byte(pick(g, allKeys...)), []byte(pick(g, allKeys...))
	}
	return key, nil
}

func prefixEnd(prefix []byte) []byte {
	for end := bytes.Clone(prefix); len(end) > 0; end = end[:len(end)-1] {
		if last := &end[len(end)-1]; *last < 0xff {
			*last++
			return end
		}
	}
	return []byte{0}
}

func (g *generator) value() []byte {
	if g.chance(1) {
		return []byte(strings.Repeat(pick(g, values...), 5000))
	}
	return []byte(pick(g, values...))
}

func (g *generator) leaseID() int64 { return pick(g, leaseIDs...) }

// revision is mostly a recent one, or near a bound of the history.
func (g *generator) revision() int64 {
	switch g.IntN(10) {
	case 0:
		return pick[int64](g, -1, 0, 1, 2, math.MaxInt64, math.MinInt64)
	case 1:
		return g.compactedRev + g.Int64N(3) - 1
	case 2:
		return g.rev + g.Int64N(3) - 1
	}
	return max(1, g.rev-g.Int64N(20))
}

func (g *generator) put() *pb.PutRequest {
	request := &pb.PutRequest{Key: g.key(), PrevKv: g.chance(40), IgnoreValue: g.chance(5), IgnoreLease: g.chance(5)}
	if !request.IgnoreValue || g.chance(10) {
		request.Value = g.value()
	}
	if !request.IgnoreLease || g.chance(10) {
		request.Lease = sometimes(g, 20, g.leaseID())
	}
	if g.chance(0.2) {
		request.Key = bytes.Repeat([]byte("k"), 5000)
	}
	return request
}

func (g *generator) read() *pb.RangeRequest {
	key, end := g.keyRange()
	return &pb.RangeRequest{
		Key: key, RangeEnd: end,
		Limit:             sometimes(g, 30, pick[int64](g, 1, 2, 3, 5, -1, math.MaxInt64)),
		Revision:          sometimes(g, 25, g.revision()),
		SortOrder:         pb.RangeRequest_SortOrder(sometimes(g, 35, g.enum(3))),
		SortTarget:        pb.RangeRequest_SortTarget(sometimes(g, 35, g.enum(5))),
		Serializable:      g.chance(10),
		KeysOnly:          g.chance(15),
		CountOnly:         g.chance(8),
		MinModRevision:    sometimes(g, 6, g.revision()),
		MaxModRevision:    sometimes(g, 6, g.revision()),
		MinCreateRevision: sometimes(g, 6, g.revision()),
		MaxCreateRevision: sometimes(g, 6, g.revision()),
	}
}

// enum returns one of count values, or rarely an undefined one.
func (g *generator) enum(count int32) int32 {
	if g.chance(0.5) {
		return count
	}
	return g.Int32N(count)
}

func (g *generator) deletion() *pb.DeleteRangeRequest {
	request := &pb.DeleteRangeRequest{Key: g.key(), PrevKv: g.chance(50)}
	if g.chance(30) {
		request.Key, request.RangeEnd = g.keyRange()
	}
	return request
}

func (g *generator) txn() *pb.TxnRequest {
	isReadOnly := g.chance(20)
	txn := g.nestedTxn(isReadOnly, 3)
	forEachOperation(txn, func(op proto.Message) {
		// Only raftline would apply the writes of this transaction: see "negative revisions" in the reference.
		if read, ok := op.(*pb.RangeRequest); ok && !isReadOnly {
			read.Revision = max(0, read.Revision)
		}
	})
	avoidEtcdPanic(txn)
	if g.chance(3) {
		for range g.IntN(40) {
			txn = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}}}
		}
	}
	if g.chance(1) {
		for count := 126 + g.IntN(4); len(txn.Compare) < count; {
			txn.Compare = append(txn.Compare, g.compare())
		}
	}
	return txn
}

// avoidEtcdPanic keeps a put from reusing the value or lease of a key that its transaction deletes. Where the check for
// duplicates misses that, etcd 3.7.4 panics.
func avoidEtcdPanic(txn *pb.TxnRequest) {
	forEachOperation(txn, func(op proto.Message) {
		put, isPut := op.(*pb.PutRequest)
		if !isPut {
			return
		}
		forEachOperation(txn, func(other proto.Message) {
			if deletion, ok := other.(*pb.DeleteRangeRequest); ok && deletes(deletion, put.Key) {
				put.IgnoreValue, put.IgnoreLease = false, false
			}
		})
	})
}

func (g *generator) nestedTxn(isReadOnly bool, depth int) *pb.TxnRequest {
	txn := &pb.TxnRequest{}
	for range g.IntN(3) {
		txn.Compare = append(txn.Compare, g.compare())
	}
	for range g.IntN(4) {
		txn.Success = append(txn.Success, g.operation(isReadOnly, depth))
	}
	for range g.IntN(3) {
		txn.Failure = append(txn.Failure, g.operation(isReadOnly, depth))
	}
	return txn
}

func (g *generator) operation(isReadOnly bool, depth int) *pb.RequestOp {
	switch {
	case g.chance(0.2):
		return &pb.RequestOp{}
	case depth > 0 && g.chance(15):
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: g.nestedTxn(isReadOnly, depth-1)}}
	case isReadOnly || g.chance(40):
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: g.read()}}
	case g.chance(75):
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: g.put()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deletion()}}
}

func (g *generator) compare() *pb.Compare {
	compare := &pb.Compare{Key: g.key(), Result: pb.Compare_CompareResult(g.IntN(4)), Target: pb.Compare_CompareTarget(g.IntN(5))}
	if g.chance(25) {
		compare.Key, compare.RangeEnd = g.keyRange()
	}
	operand := compare.Target
	if g.chance(3) {
		operand = pb.Compare_CompareTarget(g.IntN(6)) // of another target, or none
	}
	switch operand {
	case pb.Compare_VERSION:
		compare.TargetUnion = &pb.Compare_Version{Version: g.Int64N(5) - 1}
	case pb.Compare_CREATE:
		compare.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: sometimes(g, 70, g.revision())}
	case pb.Compare_MOD:
		compare.TargetUnion = &pb.Compare_ModRevision{ModRevision: sometimes(g, 70, g.revision())}
	case pb.Compare_VALUE:
		compare.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		compare.TargetUnion = &pb.Compare_Lease{Lease: sometimes(g, 70, g.leaseID())}
	}
	return compare
}

func (g *generator) watch() *pb.WatchCreateRequest {
	key, end := g.keyRange()
	request := &pb.WatchCreateRequest{
		Key: key, RangeEnd: end,
		StartRevision: sometimes(g, 50, min(g.revision(), g.rev+3)),
		PrevKv:        g.chance(50),
		WatchId:       sometimes(g, 20, 1+g.Int64N(4)),
		Fragment:      g.chance(10),
	}
	for g.chance(15) {
		request.Filters = append(request.Filters, pb.WatchCreateRequest_FilterType(g.enum(2)))
	}
	return request
}
