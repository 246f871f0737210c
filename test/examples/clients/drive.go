// What a program does with raftline.go. The test compares its output with that of drive.py.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"drive/raftline"
)

type fields = raftline.Fields

func say(words ...any) {
	line := &bytes.Buffer{}
	encoder := json.NewEncoder(line)
	encoder.SetEscapeHTML(false)
	encoder.Encode(words)
	fmt.Print(line)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	timeout, err := time.ParseDuration(os.Getenv("TIMEOUT") + "s")
	if err != nil {
		timeout = time.Minute
	}
	db := must(raftline.New(raftline.Options{
		Addresses: strings.Split(os.Getenv("ADDRESSES"), ","),
		User:      os.Getenv("DB_USER"),
		Password:  os.Getenv("DB_PASSWORD"),
		CA:        os.Getenv("CA"),
		Timeout:   timeout,
		OnCurrent: func(isCurrent bool) {
			if os.Getenv("FOLLOW") != "" {
				say("current", isCurrent)
			}
		},
	}))
	defer db.Close()
	if os.Getenv("FOLLOW") != "" {
		panic(db.Watch(context.Background(), "/flags/", func(update raftline.Update) {
			for _, event := range update.Events {
				say("value", *event.Value)
			}
		}))
	}
	mod := must(db.Set("/p/a", "pg", nil))
	say("set", mod > 0, must(db.Get("/p/a")).Value, must(db.Get("/p/none")).Value)
	_, err = db.Set("/p/a", "late", fields{"if": fields{"absent": true}})
	if refusal, ok := err.(*raftline.Error); ok {
		say("refused", refusal.Code, refusal.Definite)
	}
	succeeded, results, err := db.Txn(fields{
		"if":   fields{"key": "/p/a", "value": "pg"},
		"then": []fields{{"op": "set", "key": "/p/b", "value": "ü"}, {"op": "get", "key": "/p/a"}},
	})
	must(0, err)
	say("txn", succeeded, len(results))
	must(db.Set("/p/.raftline-outline", "{}", nil))
	outlines := []string{}
	for _, entry := range must(db.List("")) {
		if *entry.Value == "{}" {
			outlines = append(outlines, entry.Key)
		}
	}
	say("outlines", outlines)
	list := []string{}
	for _, entry := range must(db.List("/p/")) {
		list = append(list, entry.Key+"="+*entry.Value)
	}
	say("list", list)
	say("removed", must(db.Remove(fields{"prefix": "/p/"})))

	total, _ := strconv.ParseInt(os.Getenv("TOTAL"), 10, 64)
	if total == 0 {
		return
	}
	must(db.Remove(fields{"prefix": "/count/"}))
	must(db.Set("/count/.raftline-outline", "{}", nil))
	seen := []string{}
	ready, complete := make(chan bool), make(chan bool)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		db.Watch(ctx, "/count/", func(update raftline.Update) {
			if update.Entries != nil && len(seen) == 0 {
				say("watching", len(update.Entries))
				close(ready)
			}
			for _, event := range update.Events {
				seen = append(seen, *event.Value)
				if len(seen) == int(total) {
					stop()
				}
			}
		})
		close(complete)
	}()
	<-ready
	must(db.Set("/count/.raftline-outline", "{}", nil))
	expected := []string{}
	for n := int64(1); n <= total; n++ {
		if must(db.Add("/count/a", 1, nil)) != n {
			say("wrong", n)
		}
		expected = append(expected, strconv.FormatInt(n, 10))
		if n == 20 {
			say("counting")
			bufio.NewReader(os.Stdin).ReadString('\n')
		}
	}
	<-complete
	say("counted", must(db.Get("/count/a")).Value, strings.Join(seen, " ") == strings.Join(expected, " "))
}
