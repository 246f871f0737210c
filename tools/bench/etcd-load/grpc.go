package main

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
)

const channelCount = 4

// grpcMethods has the method for each kind of client and operation. In all their requests, field 1 is the key, and in
// those that write, field 2 is the value.
var grpcMethods = map[string]map[string]string{
	"grpc-go-native": {"get": "/raftline.v1.Kv/Get", "set": "/raftline.v1.Kv/Set"},
	"grpc-go-etcd":   {"get": "/etcdserverpb.KV/Range", "set": "/etcdserverpb.KV/Put"},
}

// sizeCodec sends encoded requests and only measures replies, so that both APIs cost the client the same.
type sizeCodec struct{}

func (sizeCodec) Name() string { return "proto" }

func (sizeCodec) Marshal(request any) ([]byte, error) { return request.([]byte), nil }

func (sizeCodec) Unmarshal(reply []byte, size any) error {
	*size.(*int) = len(reply)
	return nil
}

var channelsByAddress = map[string][]*grpc.ClientConn{}

// grpcSender spreads plain gRPC calls over several connections.
func grpcSender(address, op, method, value string) (sender, error) {
	for len(channelsByAddress[address]) < channelCount {
		channel, err := grpc.NewClient("passthrough:///"+address,
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.ForceCodec(sizeCodec{})))
		if err != nil {
			return nil, err
		}
		channelsByAddress[address] = append(channelsByAddress[address], channel)
	}
	channels := channelsByAddress[address]
	return func(n uint64, key string) error {
		request := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), key)
		if op == "set" {
			request = protowire.AppendString(protowire.AppendTag(request, 2, protowire.BytesType), value)
		}
		var size int
		err := channels[n%channelCount].Invoke(context.Background(), method, request, &size)
		if err == nil && op == "get" && size < len(value) {
			return fmt.Errorf("%s returned no value for %s", address, key)
		}
		return err
	}, nil
}
