package main

import (
	"bytes"
	"encoding/json"
	"log"
	"os"
	"path/filepath"
	"slices"
)

// Entry is a no-op if it has neither a command nor a configuration.
type Entry struct {
	Term    int
	Command *Command `json:",omitempty"`
	Config  *Config  `json:",omitempty"`
}

type Ballot struct {
	Term     int
	VotedFor string
}

// Record is one line of the file. An entry replaces the one at its index, and all later ones.
type Record struct {
	Snapshot *Snapshot `json:",omitempty"`
	Ballot   *Ballot   `json:",omitempty"`
	Index    int       `json:",omitempty"`
	Entry    *Entry    `json:",omitempty"`
}

// Log is the persistent state. Changes are buffered until `sync`.
type Log struct {
	term     int
	votedFor string
	snapshot Snapshot
	entries  []Entry // those after the snapshot

	config      Config // the latest one, committed or not (§6)
	configIndex int
	initial     Config

	path     string
	file     *os.File
	unsynced []byte
}

func openLog(directory string, initial Config) *Log {
	l := &Log{path: filepath.Join(directory, "log"), snapshot: Snapshot{Config: initial}, initial: initial}
	l.open()
	content, err := os.ReadFile(l.path)
	must(err)
	whole := content[:bytes.LastIndexByte(content, '\n')+1]
	if planted("torn-record-crashes") {
		whole = content
	}
	if !planted("torn-record-kept") {
		must(l.file.Truncate(int64(len(whole))))
	}
	for decoder := json.NewDecoder(bytes.NewReader(whole)); decoder.More(); {
		var record Record
		if err := decoder.Decode(&record); err != nil {
			if planted("torn-record-kept") {
				break
			}
			log.Fatalf("cannot read %s: %v", l.path, err)
		}
		l.replay(record)
	}
	if planted("snapshot-without-members") {
		l.snapshot.Config = initial
	}
	l.config, l.configIndex = l.configAt(l.lastIndex())
	if planted("configuration-not-restored") {
		l.config = initial
	}
	return l
}

func (l *Log) replay(record Record) {
	switch {
	case record.Snapshot != nil:
		l.snapshot = *record.Snapshot
	case record.Ballot != nil:
		if !planted("term-not-persisted") {
			l.term = record.Ballot.Term
		}
		if !planted("vote-not-persisted") {
			l.votedFor = record.Ballot.VotedFor
		}
	case planted("log-not-persisted"):
	case planted("truncation-not-persisted"):
		l.entries = append(l.entries, *record.Entry)
	default:
		l.entries = append(l.entries[:record.Index-l.snapshot.Index-1], *record.Entry)
	}
}

func (l *Log) open() {
	file, err := os.OpenFile(l.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	must(err)
	l.file = file
	directory, err := os.Open(filepath.Dir(l.path))
	must(err)
	must(directory.Sync())
	directory.Close()
}

func (l *Log) write(record Record) { l.unsynced = append(l.unsynced, encode(record)...) }

func (l *Log) sync() {
	if len(l.unsynced) == 0 {
		return
	}
	_, err := l.file.Write(l.unsynced)
	must(err)
	if !planted("no-fsync") {
		must(l.file.Sync())
	}
	l.unsynced = nil
}

// rewrite replaces the file atomically with one that starts at the snapshot.
func (l *Log) rewrite() {
	l.unsynced = encode(Record{Snapshot: &l.snapshot})
	l.setBallot(l.term, l.votedFor)
	for offset := range l.entries {
		l.write(Record{Index: l.snapshot.Index + 1 + offset, Entry: &l.entries[offset]})
	}
	l.file.Close()
	file, err := os.Create(l.path + ".new")
	must(err)
	l.file = file
	l.sync()
	file.Close()
	must(os.Rename(l.path+".new", l.path))
	l.open()
}

func (l *Log) setBallot(term int, votedFor string) {
	l.term, l.votedFor = term, votedFor
	l.write(Record{Ballot: &Ballot{term, votedFor}})
}

func (l *Log) lastIndex() int { return l.snapshot.Index + len(l.entries) }

func (l *Log) entry(index int) Entry { return l.entries[index-l.snapshot.Index-1] }

// termAt returns -1 for an entry that is missing or compacted.
func (l *Log) termAt(index int) int {
	switch {
	case index < l.snapshot.Index || index > l.lastIndex():
		return -1
	case index == l.snapshot.Index:
		return l.snapshot.Term
	}
	return l.entry(index).Term
}

func (l *Log) lastTerm() int {
	if len(l.entries) == 0 && planted("last-term-lost-in-snapshot") {
		return 0
	}
	return l.termAt(l.lastIndex())
}

func (l *Log) entriesAfter(index int) []Entry { return l.entries[index-l.snapshot.Index:] }

func (l *Log) append(entry Entry) int {
	l.entries = append(l.entries, entry)
	l.write(Record{Index: l.lastIndex(), Entry: &entry})
	if entry.Config != nil {
		l.config, l.configIndex = *entry.Config, l.lastIndex()
	}
	return l.lastIndex()
}

// truncate deletes the entries from this index on. The next `append` records that in the file.
func (l *Log) truncate(index int) {
	log.Printf("deleting entries %d to %d", index, l.lastIndex())
	l.entries = slices.Clone(l.entries[:index-l.snapshot.Index-1])
	if !planted("truncated-configuration-kept") {
		l.config, l.configIndex = l.configAt(l.lastIndex())
	}
}

// configAt returns the configuration as of an entry, and the index from which it is known.
func (l *Log) configAt(index int) (Config, int) {
	for index = min(index, l.lastIndex()); index > l.snapshot.Index; index-- {
		if config := l.entry(index).Config; config != nil {
			return *config, index
		}
	}
	return l.snapshot.Config, l.snapshot.Index
}
