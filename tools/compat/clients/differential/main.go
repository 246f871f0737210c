// Command differential sends the same random calls to an empty etcd and an empty raftline, and compares their whole
// replies, errors and watch events. It prints a JSON report.
//
//	differential SEED CALLS ETCD RAFTLINE
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

const (
	runTimeout     = 10 * time.Minute
	maxDifferences = 10
	contextBytes   = 150
)

type report struct {
	Calls       int      `json:"calls"`
	Errors      int      `json:"errors"`
	Events      int      `json:"events"`
	Differences []string `json:"differences"`
	// Tolerated counts the known differences, by the topic of their row in docs/reference/etcd-api.md.
	Tolerated map[string]int `json:"tolerated"`
}

// run is the state of one comparison. The generator learns the revisions from etcd's replies.
type run struct {
	*generator
	report
	ctx              context.Context
	etcd, raftline   *grpc.ClientConn
	streams          []*streamPair
	hasDiverged      bool
	hasRepeatedWrite map[int64]bool
}

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: differential SEED CALLS ETCD RAFTLINE")
	}
	ctx, cancel := context.WithTimeout(context.Background(), runTimeout)
	defer cancel()
	r := &run{
		generator:        newGenerator(must(strconv.ParseUint(os.Args[1], 10, 64))),
		report:           report{Differences: []string{}, Tolerated: map[string]int{}},
		ctx:              ctx,
		hasRepeatedWrite: map[int64]bool{},
		etcd:             dial(os.Args[3]),
		raftline:         dial(os.Args[4]),
	}
	for calls := must(strconv.Atoi(os.Args[2])); r.Calls < calls && !r.hasDiverged && len(r.Differences) < maxDifferences; {
		r.step()
	}
	for len(r.streams) > 0 && !r.hasDiverged {
		r.closeStream()
	}
	fmt.Printf("%s\n", must(json.Marshal(r.report)))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func dial(address string) *grpc.ClientConn {
	return must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30))))
}

func (r *run) step() {
	switch roll := r.IntN(100); {
	case roll < 22:
		r.call(pb.KV_Put_FullMethodName, r.put(), &pb.PutResponse{})
	case roll < 47:
		r.call(pb.KV_Range_FullMethodName, r.read(), &pb.RangeResponse{})
	case roll < 52:
		r.call(pb.KV_DeleteRange_FullMethodName, r.deletion(), &pb.DeleteRangeResponse{})
	case roll < 82:
		r.call(pb.KV_Txn_FullMethodName, r.txn(), &pb.TxnResponse{})
	case roll < 94:
		r.leaseStep()
	case roll < 99:
		r.watchStep()
	default:
		// Whether a watch that is still catching up survives a compaction is a race.
		for _, streams := range r.streams {
			r.compareEvents(streams)
		}
		request := &pb.CompactionRequest{Revision: r.revision(), Physical: r.chance(50)}
		if r.call(pb.KV_Compact_FullMethodName, request, &pb.CompactionResponse{}) {
			r.compactedRev = request.Revision
		}
	}
}

func (r *run) leaseStep() {
	switch id := r.leaseID(); r.IntN(10) {
	case 0, 1, 2, 3:
		ttl := pick(r.generator, 3600, 86400, 400*86400, 9_000_000_000, 9_000_000_001)
		r.call(pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: id, TTL: int64(ttl)}, &pb.LeaseGrantResponse{})
	case 4:
		r.call(pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: id}, &pb.LeaseRevokeResponse{})
	case 5, 6:
		r.call(pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: id, Keys: r.chance(70)}, &pb.LeaseTimeToLiveResponse{})
	case 7:
		r.call(pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{}, &pb.LeaseLeasesResponse{})
	default:
		r.call(pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id}, &pb.LeaseKeepAliveResponse{})
	}
}

// call sends a request to both servers, compares the outcomes, and returns whether etcd accepted it.
func (r *run) call(method string, request, expected proto.Message) bool {
	r.Calls++
	actual := expected.ProtoReflect().New().Interface()
	actualErr := r.raftline.Invoke(r.ctx, method, request, actual)
	if topic := documentedRejection(request, actualErr); topic != "" {
		r.Tolerated[topic]++
		return false // etcd does not get the request, so that the states stay equal
	}
	expectedErr := r.etcd.Invoke(r.ctx, method, r.withExplicitOrder(request), expected)
	if expectedErr != nil {
		r.Errors++
	}
	expectedRev, actualRev := revisionOf(expected), revisionOf(actual)
	if expectedErr == nil && actualErr == nil {
		r.tolerate(request, expected, actual)
	} else if topic := documentedAcceptance(request, expectedErr); topic != "" && actualRev <= r.rev {
		r.Tolerated[topic]++
		return false
	}
	if !proto.Equal(status.Convert(expectedErr).Proto(), status.Convert(actualErr).Proto()) || !proto.Equal(expected, actual) {
		r.addDifference(method+" "+format(request), describe(expected, expectedErr), describe(actual, actualErr))
		r.hasDiverged = max(r.rev, expectedRev) != max(r.rev, actualRev)
	}
	r.rev = max(r.rev, expectedRev)
	return expectedErr == nil
}

func revisionOf(reply proto.Message) int64 {
	return reply.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader().GetRevision()
}

func (r *run) addDifference(request, expected, actual string) {
	common := 0
	for common < min(len(expected), len(actual)) && expected[common] == actual[common] {
		common++
	}
	if start := common - contextBytes; start > 0 {
		expected, actual = "…"+expected[start:], "…"+actual[start:]
	}
	r.Differences = append(r.Differences, fmt.Sprintf("call %d at revision %d, compacted at %d: %.3000s\n- %.500s\n+ %.500s",
		r.Calls, r.rev, r.compactedRev, request, expected, actual))
}

func describe(reply proto.Message, err error) string {
	if err != nil {
		return err.Error()
	}
	return format(reply)
}

func format(message proto.Message) string {
	return string(must(prototext.Marshal(message)))
}
