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
	writeEnvelope(envelope{request.Dest, request.Src, body})
}

func writeEnvelope(line envelope) {
	writing.Lock()
	defer writing.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		fmt.Fprintln(os.Stderr, "no reply:", err)
	}
}

// Observer reports what this node does. Name each kind of report in the call of Serve.
var Observer nodeObserver

type nodeObserver struct {
	reporting, sending sync.Mutex
	kinds              []string
	node               string // empty until init; temblor knows a node by its pipe
}

// Broadcast reports a message, which send puts on the node's one ordered channel. Calls run one at a time, so messages leave
// in the order of their reports. A report can't be taken back, so no error of send is a refusal.
func (o *nodeObserver) Broadcast(message any, send func() error) error {
	return o.broadcast(Body{"message": message}, send)
}

// BroadcastIn is Broadcast for a message that is only ordered within its group: a topic, a partition or a key.
func (o *nodeObserver) BroadcastIn(group string, message any, send func() error) error {
	return o.broadcast(Body{"message": message, "group": group}, send)
}

func (o *nodeObserver) broadcast(report Body, send func() error) error {
	o.sending.Lock()
	defer o.sending.Unlock()
	o.Report("broadcast", report)
	if err := send(); err != nil {
		return fmt.Errorf("failed after its report: %v", err)
	}
	return nil
}

// Deliver reports a delivery. Call it from the goroutine that receives.
func (o *nodeObserver) Deliver(message any) { o.Report("deliver", Body{"message": message}) }

// DeliverIn is Deliver for a message of a group. It is only needed if the sender does not report the group.
func (o *nodeObserver) DeliverIn(group string, message any) {
	o.Report("deliver", Body{"message": message, "group": group})
}

// Session reports a new subscription or view. Call it before the first delivery in that session.
func (o *nodeObserver) Session() { o.Report("session", nil) }

// Subscribed is like Session, once the server has confirmed the subscription. It then owes all later messages.
func (o *nodeObserver) Subscribed() { o.Report("session", Body{"confirmed": true}) }

// Applied reports a message of a replicated log, at the log's own index. It counts as a "deliver".
func (o *nodeObserver) Applied(index uint64, message any) {
	o.Report("deliver", Body{"index": index, "message": message})
}

// AppliedEntry reports any other command of such a log.
func (o *nodeObserver) AppliedEntry(index uint64, entry any) {
	o.Report("deliver", Body{"index": index, "entry": entry})
}

// Installed reports that a snapshot has replaced the state, up to and including this index.
func (o *nodeObserver) Installed(index uint64) { o.Report("installed", Body{"index": index}) }

// State reports a hash of the state after all entries at this index.
func (o *nodeObserver) State(index uint64, hash string) {
	o.Report("state-hash", Body{"index": index, "state": hash})
}

// Started reports that the replica has restarted, though the adapter has not. It may now apply its log again.
func (o *nodeObserver) Started() { o.Report("program-start", nil) }

// Leader reports that this node leads a term.
func (o *nodeObserver) Leader(term uint64) { o.Report("leader", Body{"term": term}) }

// Follows reports whom this node follows in a term.
func (o *nodeObserver) Follows(term uint64, leader string) {
	o.Report("follows", Body{"term": term, "leader": leader})
}

// Vote reports this node's vote in a term.
func (o *nodeObserver) Vote(term uint64, candidate string) {
	o.Report("vote", Body{"term": term, "for": candidate})
}

// StepsDown reports that this node no longer leads.
func (o *nodeObserver) StepsDown() { o.Report("steps-down", nil) }

// Leads reports that this node leads, in a system without terms.
func (o *nodeObserver) Leads() { o.Report("leader", nil) }

// Works reports a piece of a leader's work. Such reports then decide when this node leads.
func (o *nodeObserver) Works() { o.Report("works", nil) }

// Report is for reports with further fields, such as "pos" or "group".
func (o *nodeObserver) Report(kind string, fields Body) {
	body := Body{"type": kind}
	for name, value := range fields {
		body[name] = value
	}
	o.reporting.Lock()
	defer o.reporting.Unlock()
	// Even before init_ok: a kill would destroy a report that waits.
	writeEnvelope(envelope{o.node, "observer", body})
}

func (o *nodeObserver) setNode(node string) {
	o.reporting.Lock()
	defer o.reporting.Unlock()
	o.node = node
}

func (o *nodeObserver) answerInit(request envelope) {
	body := Body{}
	if len(o.kinds) > 0 {
		body["observe"] = o.kinds
	}
	reply(request, "init_ok", body)
}

func handle(request envelope, ready func([]string) error, answer func(string, Body) (Body, error)) {
	kind, _ := request.Body["type"].(string)
	switch kind {
	case "init":
		Observer.setNode(request.Dest)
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
		Observer.answerInit(request)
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
// reports names what the adapter tells Observer: "broadcast", "deliver", "leader", "follows", "vote", "steps-down".
func Serve(ready func(nodes []string) error, answer func(kind string, body Body) (Body, error), reports ...string) {
	Observer.kinds = reports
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
