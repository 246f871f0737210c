package main

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// Each difference that this file tolerates is counted under the topic of its row in docs/reference/etcd-api.md.

const maxKeyBytes = 1024

// documentedRejection returns the topic that explains why raftline rejected a request that etcd may accept.
func documentedRejection(request proto.Message, err error) string {
	hasLongKey := false
	forEachOperation(request, func(op proto.Message) {
		put, isPut := op.(*pb.PutRequest)
		hasLongKey = hasLongKey || isPut && len(put.Key) > maxKeyBytes
	})
	if hasLongKey && errors.Is(err, rpctypes.ErrGRPCRequestTooLarge) {
		return "keys"
	}
	return ""
}

// documentedAcceptance returns the topic that explains why raftline accepted a request that etcd rejected.
func documentedAcceptance(request proto.Message, err error) string {
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return ""
	}
	if compaction, ok := request.(*pb.CompactionRequest); ok && (compaction.Revision == 0 || compaction.Revision == 1) {
		return "repeated compaction"
	}
	topic := ""
	forEachOperation(request, func(op proto.Message) {
		if read, ok := op.(*pb.RangeRequest); ok && read.Revision < 0 {
			topic = "negative revisions"
		}
	})
	return topic
}

// withExplicitOrder returns the request for etcd, which without a sort order would apply the limit before it sorts.
func (r *run) withExplicitOrder(request proto.Message) proto.Message {
	request = proto.Clone(request)
	forEachOperation(request, func(op proto.Message) {
		read, ok := op.(*pb.RangeRequest)
		if ok && read.Limit > 0 && read.SortTarget != pb.RangeRequest_KEY && read.SortOrder == pb.RangeRequest_NONE {
			r.Tolerated["sorting with a limit"]++
			read.SortOrder = pb.RangeRequest_ASCEND
		}
	})
	return request
}

// forEachOperation visits a request, and the operations in all its branches.
func forEachOperation(request proto.Message, visit func(proto.Message)) {
	visit(request)
	if txn, ok := request.(*pb.TxnRequest); ok {
		for _, op := range slices.Concat(txn.Success, txn.Failure) {
			if op.Request != nil {
				forEachOperation(contentOf(op), visit)
			}
		}
	}
}

// tolerate edits two replies to one request, to remove what may differ.
func (r *run) tolerate(request, expected, actual proto.Message) {
	normalize(expected)
	normalize(actual)
	r.clearExtraFields(request, actual)
	if revisionOf(expected) > r.rev && writesKeyTwice(request, expected) {
		r.hasRepeatedWrite[revisionOf(expected)] = true
	}
}

// clearExtraFields clears the fields of raftline's reply that etcd leaves empty.
func (r *run) clearExtraFields(request, actual proto.Message) {
	clearHeader := func(header *pb.ResponseHeader) {
		r.Tolerated["extra fields"]++
		header.Revision = 0
	}
	if message, ok := actual.(*pb.WatchResponse); ok && message.CompactRevision != 0 {
		clearHeader(message.Header)
	}
	forEachResult(request, actual, func(op, result proto.Message) {
		if nested, ok := result.(*pb.TxnResponse); ok && result != actual {
			clearHeader(nested.Header)
		}
		if read, ok := op.(*pb.RangeRequest); ok && read.KeysOnly && read.SortTarget != pb.RangeRequest_VALUE {
			for _, kv := range result.(*pb.RangeResponse).Kvs {
				kv.Lease = 0
			}
		}
	})
}

// forEachResult visits a request, and the operations of the branches that ran, each with its reply.
func forEachResult(request, reply proto.Message, visit func(op, result proto.Message)) {
	visit(request, reply)
	if txn, ok := request.(*pb.TxnRequest); ok {
		ops, result := txn.Failure, reply.(*pb.TxnResponse)
		if result.Succeeded {
			ops = txn.Success
		}
		for index, op := range ops {
			forEachResult(contentOf(op), contentOf(result.Responses[index]), visit)
		}
	}
}

// writesKeyTwice returns whether a transaction both put and deleted a key, which etcd's check for duplicates can miss.
func writesKeyTwice(request, reply proto.Message) bool {
	var puts [][]byte
	var deletions []*pb.DeleteRangeRequest
	forEachResult(request, reply, func(op, _ proto.Message) {
		switch op := op.(type) {
		case *pb.PutRequest:
			puts = append(puts, op.Key)
		case *pb.DeleteRangeRequest:
			deletions = append(deletions, op)
		}
	})
	return slices.ContainsFunc(deletions, func(deletion *pb.DeleteRangeRequest) bool {
		return slices.ContainsFunc(puts, func(key []byte) bool { return deletes(deletion, key) })
	})
}

func deletes(deletion *pb.DeleteRangeRequest, key []byte) bool {
	from, end := string(deletion.Key), cmp.Or(string(deletion.RangeEnd), string(deletion.Key)+"\x00")
	return from <= string(key) && (string(key) < end || end == "\x00")
}

// withoutToleratedRevisions drops the events of revision 1, and of revisions that wrote a key twice.
func (r *run) withoutToleratedRevisions(messages []*pb.WatchResponse) []*pb.WatchResponse {
	return slices.DeleteFunc(messages, func(message *pb.WatchResponse) bool {
		switch {
		case len(message.Events) == 0:
			return false
		case message.Events[0].Kv.ModRevision == 1:
			r.Tolerated["first revision"]++
		case r.hasRepeatedWrite[message.Events[0].Kv.ModRevision]:
			r.Tolerated["two writes of one key"]++
		default:
			return false
		}
		return true
	})
}

// normalize removes what also differs between two etcd clusters: ids, terms, elapsed time, and the order of sets.
func normalize(reply proto.Message) {
	if header := reply.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader(); header != nil {
		header.ClusterId, header.MemberId, header.RaftTerm = 0, 0, 0
	}
	switch reply := reply.(type) {
	case *pb.TxnResponse:
		for _, op := range reply.Responses {
			normalize(contentOf(op))
		}
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(reply.Keys, bytes.Compare)
		if elapsed := reply.GrantedTTL - reply.TTL; reply.TTL > 0 && elapsed >= 0 && elapsed <= int64(runTimeout.Seconds()) {
			reply.TTL = reply.GrantedTTL
		}
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(reply.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
}

// contentOf returns the request in a RequestOp, or the reply in a ResponseOp.
func contentOf(op proto.Message) proto.Message {
	message := op.ProtoReflect()
	return message.Get(message.WhichOneof(message.Descriptor().Oneofs().Get(0))).Message().Interface()
}
