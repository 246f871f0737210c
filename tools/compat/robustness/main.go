// Command robustness applies etcd's robustness tests to any cluster that serves the etcd API. The traffic, the model
// and the validation are etcd's. The caller, robustness.ts, starts the cluster and injects the faults.
//
//	robustness record DIR TRAFFIC ENDPOINT…   sends traffic until standard input ends, and saves the history in DIR
//	robustness validate DIR                   validates that history against the committed commands in DIR/log.ndjson
package main

import (
	"errors"
	"fmt"
	"os"
)

func main() {
	err := errors.New("usage: robustness record DIR TRAFFIC ENDPOINT… | validate DIR")
	switch args := os.Args[1:]; {
	case len(args) > 3 && args[0] == "record":
		err = record(args[1], args[2], args[3:])
	case len(args) == 2 && args[0] == "validate":
		err = validateHistory(args[1])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
