// The adapter for %NAME%. This example keeps a map in one file; replace that with calls to your library.
package main

import (
	"encoding/json"
	"errors"
	"log"
	"os"
	"sync"
)

var (
	entries    = map[string]any{}
	oneAtATime sync.Mutex // each request runs in its own goroutine
)

// openStore runs first, so temblor reports any error. Use small buffers and segments to trigger compactions.
func openStore() error {
	if err := os.Chdir(os.Getenv("TEMBLOR_DATA_DIR")); err != nil {
		return err
	}
	text, err := os.ReadFile("store")
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return syncFile(".")
}

// batch puts and deletes keys atomically, and returns once they are durable. Each write is a key and a value, or nil.
func batch(writes []any) error {
	for _, write := range writes {
		key, value := write.([]any)[0].(string), write.([]any)[1]
		if value == nil {
			delete(entries, key)
		} else {
			entries[key] = value
		}
	}
	text, err := json.Marshal(entries)
	if err == nil {
		err = os.WriteFile("store.new", text, 0o644)
	}
	if err == nil {
		err = syncFile("store.new")
	}
	if err == nil {
		err = os.Rename("store.new", "store")
	}
	if err == nil {
		err = syncFile(".")
	}
	return err
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return file.Sync()
}

func main() {
	if err := openStore(); err != nil {
		log.Fatal("error: ", err)
	}
	Serve(func([]string) error { return nil }, func(kind string, body Body) (Body, error) {
		oneAtATime.Lock()
		defer oneAtATime.Unlock()
		switch kind {
		case "batch":
			if err := batch(body["writes"].([]any)); err != nil {
				log.Fatal("error: ", err) // this map is now ahead of its file; a library can just return the error
			}
			return Body{}, nil
		case "scan": // a consistent snapshot of all keys
			text, err := json.Marshal(entries)
			return Body{"entries": json.RawMessage(text)}, err
		}
		return nil, Refused{10, kind + " is not supported"}
	})
	// Close the store here. Many stores write a checkpoint on close, and temblor tests crashes there too.
}
