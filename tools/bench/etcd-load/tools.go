//go:build tools

package main

import _ "go.etcd.io/etcd/server/v3" // the server is built from this module too
