// The application of client-host.test.ts. It runs each line of its input as a command, and prints the outcome as JSON.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"strings"
	"syscall"
	"time"

	"drive/raftline"
)

// watch returns a function that gets the next update. The watch waits between two of its calls.
func watch(db *raftline.Client) func() (any, error) {
	asked, updates, ended := make(chan bool), make(chan []string), make(chan error)
	go func() {
		<-asked
		ended <- db.Watch(context.Background(), "/count", func(update raftline.Update) {
			words := []string{"events"}
			if update.Entries != nil {
				words[0] = "entries"
			}
			for _, entry := range update.Entries {
				words = append(words, *entry.Value)
			}
			for _, event := range update.Events {
				words = append(words, *event.Value)
			}
			updates <- words
			<-asked
		})
	}()
	return func() (any, error) {
		asked <- true
		select {
		case words := <-updates:
			return words, nil
		case err := <-ended:
			return nil, err
		}
	}
}

func main() {
	db, err := raftline.New(raftline.Options{
		Addresses: strings.Split(os.Getenv("ADDRESSES"), ","),
		User:      os.Getenv("DB_USER"),
		Password:  os.Getenv("DB_PASSWORD"),
		CA:        os.Getenv("CA"),
		Cert:      os.Getenv("CERT"),
		Key:       os.Getenv("KEY"),
		Timeout:   time.Minute,
	})
	if err != nil {
		panic(err)
	}
	commands := map[string]func() (any, error){
		"add":    func() (any, error) { return db.Add("/count", 1, nil) },
		"update": watch(db),
		"get": func() (any, error) {
			entry, err := db.Get("/count")
			return entry.Value, err
		},
		"close": func() (any, error) {
			db.Close()
			return nil, nil
		},
		"leave_directory_and_root": func() (any, error) {
			err := os.Chdir("/")
			if err == nil && os.Getuid() == 0 {
				err = syscall.Setuid(65534)
			}
			return nil, err
		},
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		outcome, err := commands[lines.Text()]()
		if err != nil {
			refusal := err.(*raftline.Error)
			outcome = raftline.Fields{"code": refusal.Code, "definite": refusal.Definite}
		}
		json.NewEncoder(os.Stdout).Encode([]any{outcome})
	}
}
