//go:build tools

package main

// The server and etcd's benchmark tool are built from this module too.
import (
	_ "go.etcd.io/etcd/server/v3"
	_ "go.etcd.io/etcd/v3/tools/benchmark"
)
