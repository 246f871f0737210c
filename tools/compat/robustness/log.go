package main

import (
	"encoding/json"
	"fmt"
	"os"

	"go.etcd.io/etcd/tests/v3/robustness/model"
)

// bootstrapKey is set and removed by the transaction that creates revision 1, at which the model starts.
const bootstrapKey = "the first revision, for the clients of etcd"

// command is a command in raftline's log, or an operation of a transaction.
type command struct {
	Op, Key, To, Value string
	Lease              json.Number
	Rev                int64
	If                 []struct {
		Key, Is      string
		Mod, Version int64
	}
	Then, Else []command
}

// readLog converts committed commands, one per line, to the requests of etcd's model.
func readLog(path string) ([]model.EtcdRequest, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var requests []model.EtcdRequest
	isGranted := map[int64]bool{0: true}
	for decoder := json.NewDecoder(file); decoder.More(); {
		var entry command
		if err := decoder.Decode(&entry); err != nil {
			return nil, fmt.Errorf("cannot parse %s: %w", path, err)
		}
		// A lease gets its id when its grant is applied, so the id first appears in the log when the lease is used.
		if id := entry.leaseID(); !isGranted[id] {
			isGranted[id] = true
			requests = append(requests, model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: id}})
		}
		switch entry.Op {
		case "set", "remove":
			requests = append(requests, txnRequest(command{Then: []command{entry}}))
		case "txn":
			if len(entry.Then) == 0 || entry.Then[0].Key != bootstrapKey {
				requests = append(requests, txnRequest(entry))
			}
		case "revoke":
			requests = append(requests, model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: entry.leaseID()}})
		case "compact":
			// raftline names the last revision to discard, and etcd the first to keep.
			requests = append(requests, model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: entry.Rev + 1}})
		}
		// Any other command must leave the keys and the revision alone, or the history fails the validation.
	}
	return requests, nil
}

func (c command) leaseID() int64 {
	id, _ := c.Lease.Int64() // 0 without a lease
	return id
}

func txnRequest(txn command) model.EtcdRequest {
	request := model.TxnRequest{OperationsOnSuccess: operations(txn.Then), OperationsOnFailure: operations(txn.Else)}
	for _, condition := range txn.If {
		if condition.Is != "=" {
			panic("the model has no comparison " + condition.Is)
		}
		request.Conditions = append(request.Conditions, model.EtcdCondition{
			Key: condition.Key, ExpectedRevision: condition.Mod, ExpectedVersion: condition.Version,
		})
	}
	return model.EtcdRequest{Type: model.Txn, Txn: &request}
}

func operations(commands []command) (converted []model.EtcdOperation) {
	for _, c := range commands {
		var operation model.EtcdOperation
		switch c.Op {
		case "set":
			operation.Type = model.PutOperation
			operation.Put = model.PutOptions{Key: c.Key, Value: model.ToValueOrHash(c.Value), LeaseID: c.leaseID()}
		case "remove":
			operation.Type, operation.Delete = model.DeleteOperation, model.DeleteOptions{Key: c.Key}
		case "get", "range":
			operation.Type, operation.Range = model.RangeOperation, model.RangeOptions{Start: c.Key, End: c.To}
		default:
			panic("the model has no operation " + c.Op)
		}
		converted = append(converted, operation)
	}
	return converted
}
