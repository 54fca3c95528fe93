// The part that all adapters share: node/PROTOCOL.md on stdin and stdout, each request on a goroutine of its own.
// Put this file beside yours. An adapter turns requests into calls to the daemon on its own machine:
//
//	func main() {
//		Serve(func(nodes []string) error { return put("ready", 1) }, func(kind string, body Body) (Body, error) {
//			switch kind {
//			case "read":
//				value, err := get(body["key"])
//				return Body{"value": value}, err
//			case "write":
//				return nil, put(body["key"], body["value"])
//			}
//			return nil, Refused{10, kind + " is not supported"}
//		})
//	}
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"time"
)

// changesNothing says whether a request only reads, so that any failure is a refusal.
func changesNothing(kind string, body Body) bool {
	// The description defines the requests, so their names say nothing.
	if reads, isOwn := os.LookupEnv("TEMBLOR_READS"); isOwn {
		return strings.Contains(","+reads+",", ","+kind+",")
	}
	switch kind {
	case "read", "poll", "list_committed_offsets", "load", "list", "watch", "balances", "scan":
		return true
	case "txn":
		steps, ok := body["txn"].([]any)
		for _, step := range steps {
			parts, _ := step.([]any)
			ok = ok && len(parts) > 0 && parts[0] == "r"
		}
		return ok
	}
	return false
}

// Body holds the fields of a request or a reply. Numbers are of type json.Number.
type Body map[string]any

// Refused means that the request had no effect, and never will have one. After any other error nobody knows.
// Code is 11, or 20 for no such key, 22 for a cas of another value, 30 for a conflict of transactions, 10 for a request
// that is not supported.
type Refused struct {
	Code int
	Text string
}

func (refused Refused) Error() string { return refused.Text }

type envelope struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
	Body Body   `json:"body"`
}

var writing sync.Mutex

func reply(request envelope, kind string, body Body) {
	if body == nil {
		body = Body{}
	}
	body["type"], body["in_reply_to"] = kind, request.Body["msg_id"]
	writing.Lock()
	defer writing.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(envelope{request.Dest, request.Src, body}); err != nil {
		fmt.Fprintln(os.Stderr, "no reply:", err)
	}
}

func handle(request envelope, ready func([]string) error, answer func(string, Body) (Body, error)) {
	kind, _ := request.Body["type"].(string)
	switch kind {
	case "init":
		var nodes []string
		for _, node := range request.Body["node_ids"].([]any) {
			nodes = append(nodes, node.(string))
		}
		for told := ""; ; time.Sleep(100 * time.Millisecond) {
			err := ready(nodes)
			if err == nil {
				break
			}
			if err.Error() != told {
				told = err.Error()
				fmt.Fprintln(os.Stderr, "not ready:", told)
			}
		}
		reply(request, "init_ok", nil)
	case "topology":
		reply(request, "topology_ok", nil)
	default:
		// A panic would end the adapter, which looks like a crash of the system.
		defer func() {
			if cause := recover(); cause != nil {
				fmt.Fprintf(os.Stderr, "panic: %v\n%s", cause, debug.Stack())
				reply(request, "error", Body{"code": 0, "text": fmt.Sprint("panic: ", cause)})
			}
		}()
		body, err := answer(kind, request.Body)
		if refused, ok := err.(Refused); ok {
			reply(request, "error", Body{"code": refused.Code, "text": refused.Text})
		} else if err != nil && changesNothing(kind, request.Body) {
			reply(request, "error", Body{"code": 11, "text": err.Error()})
		} else if err != nil {
			reply(request, "error", Body{"code": 0, "text": err.Error()})
		} else {
			reply(request, kind+"_ok", body)
		}
	}
}

// Serve answers requests until stdin ends. It calls ready with the names of all nodes until that returns no error,
// which should be once a write was acknowledged. Calls should give up after 2 to 4 seconds.
func Serve(ready func(nodes []string) error, answer func(kind string, body Body) (Body, error)) {
	lines := bufio.NewReader(os.Stdin)
	for {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		var request envelope
		decoder := json.NewDecoder(strings.NewReader(line))
		decoder.UseNumber()
		if err := decoder.Decode(&request); err != nil {
			fmt.Fprintln(os.Stderr, "no request:", err)
			continue
		}
		go handle(request, ready, answer)
	}
}
