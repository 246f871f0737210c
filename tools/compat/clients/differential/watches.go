package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const (
	maxStreams = 3
	// allWatches is the watch id of a reply to a progress request, and of a rejected watch.
	allWatches = -1
	// etcd ignores a progress request while a watch is catching up.
	progressRetryInterval = 50 * time.Millisecond
)

// stream is a Watch stream to one server. It collects the messages of each watch.
type stream struct {
	pb.Watch_WatchClient
	incoming chan *pb.WatchResponse
	messages map[int64][]*pb.WatchResponse
}

type streamPair struct {
	etcd, raftline *stream
	cancel         context.CancelFunc
	watches        map[int64]*pb.WatchCreateRequest
}

func openStream(ctx context.Context, connection *grpc.ClientConn) *stream {
	s := &stream{must(pb.NewWatchClient(connection).Watch(ctx)), make(chan *pb.WatchResponse, 1<<16), map[int64][]*pb.WatchResponse{}}
	go func() {
		for {
			message, err := s.Recv()
			if ctx.Err() == context.Canceled {
				return
			}
			s.incoming <- must(message, err)
		}
	}()
	return s
}

func isProgress(message *pb.WatchResponse) bool {
	return message.WatchId == allWatches && !message.Created && !message.Canceled
}

// receiveUntil collects messages up to the first that matches, and returns it. It returns nil at the timeout.
func (s *stream) receiveUntil(matches func(*pb.WatchResponse) bool, timeout <-chan time.Time) *pb.WatchResponse {
	for {
		select {
		case message := <-s.incoming:
			if !isProgress(message) {
				s.messages[message.WatchId] = append(s.messages[message.WatchId], message)
			}
			if matches(message) {
				return message
			}
		case <-timeout:
			return nil
		}
	}
}

// catchUp collects messages until the server reports that it has sent all events up to this revision.
func (s *stream) catchUp(rev int64) {
	request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	isDone := func(message *pb.WatchResponse) bool { return isProgress(message) && message.Header.Revision == rev }
	for {
		must(0, s.Send(request))
		if s.receiveUntil(isDone, time.After(progressRetryInterval)) != nil {
			return
		}
	}
}

// exchange sends a request, if any, on both streams, waits for a matching message on each, and returns etcd's.
func (p *streamPair) exchange(request *pb.WatchRequest, matches func(*pb.WatchResponse) bool) (reply *pb.WatchResponse) {
	for _, s := range []*stream{p.raftline, p.etcd} {
		if request != nil {
			must(0, s.Send(request))
		}
		reply = s.receiveUntil(matches, time.After(time.Minute))
	}
	return reply
}

func (r *run) watchStep() {
	r.Calls++
	if len(r.streams) == 0 || r.chance(20) {
		if len(r.streams) == maxStreams {
			r.closeStream()
		}
		r.streams = append(r.streams, r.openStreams())
	}
	streams := pick(r.generator, r.streams...)
	if ids := slices.Sorted(maps.Keys(streams.watches)); len(ids) > 0 && r.chance(20) {
		id := pick(r.generator, ids...)
		r.compareEvents(streams) // a cancelled watch loses its pending events
		request := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}
		streams.exchange(&pb.WatchRequest{RequestUnion: request}, (*pb.WatchResponse).GetCanceled)
		r.compareMessages(streams)
		delete(streams.watches, id)
		return
	}
	request := r.watch()
	if request.StartRevision == 0 || request.StartRevision >= r.compactedRev {
		r.createWatch(streams, request)
		return
	}
	// etcd reports no more progress on a stream with a compacted watch, so this one gets its own.
	streams = r.openStreams()
	defer streams.cancel()
	if r.createWatch(streams, request) {
		streams.exchange(nil, (*pb.WatchResponse).GetCanceled)
	}
	r.compareMessages(streams)
}

func (r *run) openStreams() *streamPair {
	ctx, cancel := context.WithCancel(r.ctx)
	return &streamPair{openStream(ctx, r.etcd), openStream(ctx, r.raftline), cancel, map[int64]*pb.WatchCreateRequest{}}
}

func (r *run) closeStream() {
	r.compareEvents(r.streams[0])
	r.streams[0].cancel()
	r.streams = r.streams[1:]
}

// createWatch returns whether etcd accepted the watch.
func (r *run) createWatch(streams *streamPair, request *pb.WatchCreateRequest) bool {
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
	reply := streams.exchange(create, (*pb.WatchResponse).GetCreated)
	if !reply.Canceled {
		streams.watches[reply.WatchId] = request
	}
	return !reply.Canceled
}

func (r *run) compareEvents(streams *streamPair) {
	// Progress is reported only once every watch has reached its start revision.
	for _, id := range slices.Sorted(maps.Keys(streams.watches)) {
		for r.rev < streams.watches[id].StartRevision && !r.hasDiverged {
			r.call(pb.KV_Put_FullMethodName, r.put(), &pb.PutResponse{})
		}
	}
	if len(streams.watches) > 0 && !r.hasDiverged {
		streams.etcd.catchUp(r.rev)
		streams.raftline.catchUp(r.rev)
	}
	r.compareMessages(streams)
}

// compareMessages compares and discards the collected messages. Their order is defined only within each watch.
func (r *run) compareMessages(streams *streamPair) {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(streams.etcd.messages)), maps.Keys(streams.raftline.messages))
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		expected := r.withoutToleratedRevisions(splitByRevision(streams.etcd.messages[id]))
		actual := r.withoutToleratedRevisions(splitByRevision(streams.raftline.messages[id]))
		for index := range max(len(expected), len(actual)) {
			want, got := messageAt(expected, index), messageAt(actual, index)
			r.tolerate(streams.watches[id], want, got)
			if !proto.Equal(want, got) {
				r.addDifference(fmt.Sprintf("watch %d %s", id, format(streams.watches[id])), format(want), format(got))
				break
			}
			r.Events += len(want.Events)
		}
	}
	clear(streams.etcd.messages)
	clear(streams.raftline.messages)
}

func messageAt(messages []*pb.WatchResponse, index int) *pb.WatchResponse {
	if index < len(messages) {
		return messages[index]
	}
	return &pb.WatchResponse{}
}

// splitByRevision gives each revision its own message. How many revisions share one depends on timing, also in etcd.
func splitByRevision(messages []*pb.WatchResponse) (split []*pb.WatchResponse) {
	for _, message := range messages {
		events := message.Events
		if len(events) == 0 {
			split = append(split, message)
			continue
		}
		message.Events = nil
		for index, event := range events {
			if rev := event.Kv.ModRevision; index == 0 || rev != events[index-1].Kv.ModRevision {
				part := proto.CloneOf(message)
				part.Header.Revision = min(part.Header.Revision, rev) // a header below its events stays a difference
				split = append(split, part)
			}
			last := split[len(split)-1]
			last.Events = append(last.Events, event)
		}
	}
	return split
}
