package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// etcdConnection speaks etcd's API over plain gRPC. A clientv3.Client costs more to create, and would hide failures by
// retrying.
type etcdConnection struct {
	ctx        context.Context
	channel    *grpc.ClientConn
	events     pb.Watch_WatchClient
	keepAlives pb.Lease_LeaseKeepAliveClient
}

func dialEtcd(ctx context.Context, address string, config *tls.Config) (connection, error) {
	transport := insecure.NewCredentials()
	if config != nil {
		transport = credentials.NewTLS(config)
	}
	channel, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(transport))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { channel.Close() })
	return &etcdConnection{ctx: ctx, channel: channel}, nil
}

func (c *etcdConnection) logIn(user, password string) (bool, error) {
	reply, err := pb.NewAuthClient(c.channel).Authenticate(c.ctx, &pb.AuthenticateRequest{Name: user, Password: password})
	if err == nil {
		c.ctx = metadata.AppendToOutgoingContext(c.ctx, "token", reply.Token)
	}
	// etcd hashes all passwords at once, and may time out or lose its leader meanwhile.
	return status.Code(err) == codes.ResourceExhausted || status.Code(err) == codes.Unavailable, err
}

// The field numbers of a RangeResponse.
const headerField, kvsField = 1, 2

// rangeSummary is a RangeResponse whose keys are only counted.
type rangeSummary struct {
	header pb.ResponseHeader
	keys   int
}

type summaryCodec struct{ encoding.CodecV2 }

func (summaryCodec) Unmarshal(data mem.BufferSlice, target any) error {
	summary := target.(*rangeSummary)
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	for rest := buffer.ReadOnlyData(); len(rest) > 0; {
		field, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			return protowire.ParseError(size)
		}
		switch field {
		case kvsField:
			summary.keys++
		case headerField:
			header, _ := protowire.ConsumeBytes(rest[protowire.SizeTag(field):])
			if err := proto.Unmarshal(header, &summary.header); err != nil {
				return err
			}
		}
		rest = rest[size:]
	}
	return nil
}

func (c *etcdConnection) read(prefix string) (int64, int, error) {
	request := &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix))}
	var summary rangeSummary
	codec := grpc.ForceCodecV2(summaryCodec{encoding.GetCodecV2("proto")})
	err := c.channel.Invoke(c.ctx, "/etcdserverpb.KV/Range", request, &summary, codec)
	return summary.header.Revision, summary.keys, err
}

func (c *etcdConnection) watch(prefix string, from int64) (err error) {
	if c.events, err = pb.NewWatchClient(c.channel).Watch(c.ctx); err != nil {
		return err
	}
	end := clientv3.GetPrefixRangeEnd(prefix)
	create := &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: []byte(end), StartRevision: from}
	if err = c.events.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}); err == nil {
		_, err = c.receive()
	}
	return err
}

func (c *etcdConnection) receive() (*pb.WatchResponse, error) {
	response, err := c.events.Recv()
	if err == nil && response.Canceled {
		err = fmt.Errorf("the watch was cancelled: %s", response.CancelReason)
	}
	return response, err
}

func (c *etcdConnection) nextChange() (int64, error) {
	for {
		response, err := c.receive()
		if err != nil {
			return 0, err
		}
		if len(response.Events) > 0 {
			return response.Events[0].Kv.ModRevision, nil
		}
	}
}

func (c *etcdConnection) put(key, value string, lease int64) (int64, error) {
	reply, err := pb.NewKVClient(c.channel).Put(c.ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease})
	return reply.GetHeader().GetRevision(), err
}

func (c *etcdConnection) grant(ttl int64) (int64, error) {
	leases := pb.NewLeaseClient(c.channel)
	reply, err := leases.LeaseGrant(c.ctx, &pb.LeaseGrantRequest{TTL: ttl})
	if err == nil && c.keepAlives == nil {
		c.keepAlives, err = leases.LeaseKeepAlive(c.ctx)
	}
	return reply.GetID(), err
}

func (c *etcdConnection) renew(lease int64) error {
	if err := c.keepAlives.Send(&pb.LeaseKeepAliveRequest{ID: lease}); err != nil {
		return err
	}
	reply, err := c.keepAlives.Recv()
	if err == nil && reply.TTL <= 0 {
		err = errors.New("the lease has expired")
	}
	return err
}
