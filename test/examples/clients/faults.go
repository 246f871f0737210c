// The scenarios of client-faults.test.ts. The argument names one, and each line of the output is JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"drive/raftline"
)

type fields = raftline.Fields

var (
	db     *raftline.Client
	prefix = os.Getenv("PREFIX")
)

func say(words ...any) {
	line, _ := json.Marshal(words)
	fmt.Println(string(line))
}

func outcome(value any, err error) any {
	if err != nil {
		refusal := err.(*raftline.Error)
		return fields{"code": refusal.Code, "definite": refusal.Definite}
	}
	return value
}

func inParallel(count int, work func(index int)) {
	var group sync.WaitGroup
	for index := 0; index < count; index++ {
		group.Add(1)
		go func(index int) {
			defer group.Done()
			work(index)
		}(index)
	}
	group.Wait()
}

// untilInputEnds returns a context that ends with standard input.
func untilInputEnds() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	return ctx
}

// history has goroutines use one client, while others start and cancel watches, and close its connection.
func history() {
	ctx, start := untilInputEnds(), time.Now()
	inParallel(8, func(index int) {
		client := fmt.Sprint("goroutine ", index)
		for number := 0; ctx.Err() == nil; number++ {
			pause := time.Duration(rand.Intn(40)) * time.Millisecond
			time.Sleep(pause)
			switch index {
			case 0:
				brief, cancel := context.WithTimeout(ctx, 4*pause)
				db.Watch(brief, prefix, func(raftline.Update) {})
				cancel()
			case 1:
				time.Sleep(10 * pause)
				db.Close()
			default:
				operate(client, fmt.Sprint(client, " ", number), start)
			}
		}
	})
}

func operate(client, value string, start time.Time) {
	op, key := []string{"get", "set", "add"}[rand.Intn(3)], prefix+string("abc"[rand.Intn(3)])
	invoked, result := time.Since(start).Microseconds(), fields{"kind": "ok"}
	var err error
	switch op {
	case "get":
		var entry raftline.Entry
		entry, err = db.Get(key)
		result["value"], result["mod"] = entry.Value, entry.Mod
	case "set":
		result["mod"], err = db.Set(key, value, nil)
	case "add":
		var sum int64
		key = prefix + "count"
		sum, err = db.Add(key, 1, nil)
		result["value"] = fmt.Sprint(sum)
	}
	if err != nil {
		result = fields{"kind": map[bool]string{true: "failed", false: "unknown"}[err.(*raftline.Error).Definite]}
	}
	say("operation", fields{
		"client": client, "key": key, "action": fields{"op": op, "value": value}, "result": result,
		"invoked": invoked, "returned": time.Since(start).Microseconds(),
	})
}

func threads() {
	count, _ := strconv.Atoi(os.Getenv("THREADS"))
	inParallel(count, func(int) {
		entry, err := db.Get("/k")
		say("got", outcome(entry.Value, err))
	})
}

func reply() {
	for _, request := range []fields{{"key": "/a"}, {"key": "/b", "id": "mine"}} {
		var reply fields
		err := db.Request("get", request, &reply)
		say("reply", outcome(reply, err))
	}
}

func write() {
	say("wrote", outcome(db.Set("/k", "v", nil)))
}

func watch() {
	err := db.Watch(untilInputEnds(), prefix, func(update raftline.Update) {
		for _, entry := range update.Entries {
			say("value", entry.Value)
		}
		for _, event := range update.Events {
			say("value", event.Value)
		}
	})
	if errors.Is(err, context.Canceled) {
		say("cancelled")
	} else {
		say("failed", err.(*raftline.Error).Code, err.Error())
	}
}

// race starts watches while a failing request goes from one address to the next.
func race() {
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	running, stop := context.WithCancel(context.Background())
	inParallel(2, func(index int) {
		if index == 0 {
			write()
			stop()
		}
		for ; running.Err() == nil; time.Sleep(time.Millisecond) {
			db.Watch(cancelled, prefix, func(raftline.Update) {})
		}
	})
}

func main() {
	timeout, err := time.ParseDuration(os.Getenv("TIMEOUT") + "s")
	if err != nil {
		timeout = time.Minute
	}
	addresses := strings.Split(os.Getenv("ADDRESSES"), ",")
	options := raftline.Options{Addresses: addresses, User: os.Getenv("DB_USER"), CA: os.Getenv("CA"), Timeout: timeout}
	if db, err = raftline.New(options); err != nil {
		panic(err)
	}
	scenarios := map[string]func(){
		"history": history, "threads": threads, "reply": reply, "write": write, "watch": watch, "race": race,
	}
	scenarios[os.Args[1]]()
}
