// An application of the Go client, like library.ts. Usage: application calls|watch ID
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"application/raftline"
)

const (
	callInterval = 500 * time.Millisecond
	exitDenied   = 4
)

func main() {
	mode, id := os.Args[1], os.Args[2]
	password, _ := os.ReadFile(os.Getenv("RAFTLINE_PASSWORD_FILE")) // there is none with a certificate
	db, err := raftline.New(raftline.Options{
		Addresses: strings.Split(os.Getenv("RAFTLINE_ADDRESS"), ","),
		User:      os.Getenv("RAFTLINE_USER"),
		Password:  string(password),
		CA:        os.Getenv("RAFTLINE_TLS_CA"),
		Cert:      os.Getenv("RAFTLINE_TLS_CERT"),
		Key:       os.Getenv("RAFTLINE_TLS_KEY"),
	})
	if err != nil {
		log.Fatal(err)
	}
	for ; mode == "calls"; time.Sleep(callInterval) {
		entry, err := db.Get("/app/version")
		if err == nil && entry.Value != nil {
			_, err = db.Set("/copies/"+id, *entry.Value, nil)
		}
		if err != nil {
			log.Print(err)
		}
		if raftline.IsCode(err, "UNAUTHENTICATED") && os.Getenv("RAFTLINE_TLS_CERT") != "" {
			os.Exit(exitDenied) // a new certificate needs a restart
		}
	}
	err = db.Watch(context.Background(), "/app/", func(update raftline.Update) {
		for _, entry := range update.Entries {
			fmt.Println("watch", *entry.Value)
		}
		for _, event := range update.Events {
			fmt.Println("watch", *event.Value)
		}
	})
	log.Print(err)
	if raftline.IsCode(err, "DENIED") || raftline.IsCode(err, "UNAUTHENTICATED") {
		os.Exit(exitDenied)
	}
	os.Exit(1)
}
