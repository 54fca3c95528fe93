// A node: Raft's leader election over stdin and stdout, without a log.
//
// A node with no leader starts a new term, and becomes leader if a majority votes
// for it. Each node votes once per term, so a term has at most one leader.
// Ongaro and Ousterhout 2014, section 5.2.
//
//	go build -o node .
//	temblor run election --bin ./node --nemesis kill,partition
package main

import (
	"encoding/json"
	"io"
	"log"
	"math/rand"
	"os"
	"path/filepath"
	"time"
)

const (
	heartbeat = 50 * time.Millisecond  // between a leader's heartbeats
	timeout   = 250 * time.Millisecond // a node's election timeout is one to two times this long
)

// Line is an envelope that this node receives.
type Line struct {
	Src  string
	Body struct {
		Type    string
		Term    int
		Observe []string
		MsgID   int      `json:"msg_id"`
		NodeID  string   `json:"node_id"`
		NodeIDs []string `json:"node_ids"`
	}
}

// State is what has to survive a crash.
type State struct {
	Term     int
	VotedFor string // in this term
}

// Object is a JSON object that this node writes.
type Object map[string]any

var (
	reports   = []string{"term", "vote", "leader", "follows", "steps-down"}
	statePath = filepath.Join(os.Getenv("TEMBLOR_DATA_DIR"), "state.json")
	random    = rand.New(rand.NewSource(time.Now().UnixNano()))

	me       string
	nodes    []string
	watched  = []string{}
	state    State
	leader   string              // of this term
	votes    = map[string]bool{} // for this node, in this term
	deadline <-chan time.Time
)

func handle(line Line) {
	switch {
	case line.Body.Type == "init":
		start(line)
	case contains(nodes, line.Src):
		receive(line.Src, line.Body.Type, line.Body.Term)
	case line.Body.Type == "topology":
		reply(line, Object{"type": "topology_ok"})
	default:
		reply(line, Object{"type": "error", "code": 10, "text": "this node only elects"})
	}
}

func start(line Line) {
	me, nodes = line.Body.NodeID, line.Body.NodeIDs
	for _, what := range line.Body.Observe {
		if contains(reports, what) {
			watched = append(watched, what)
		}
	}
	if text, err := os.ReadFile(statePath); !os.IsNotExist(err) {
		check(err)
		check(json.Unmarshal(text, &state))
	}
	reply(line, Object{"type": "init_ok", "observe": watched})
	report("term", Object{})
	waitForLeader()
}

func receive(peer, kind string, term int) {
	if term > state.Term {
		enter(term)
	}
	switch {
	case term < state.Term:
		send(peer, "newer_term")
	case kind == "request_vote" && (state.VotedFor == "" || state.VotedFor == peer):
		vote(peer)
		send(peer, "grant_vote")
	case kind == "grant_vote":
		countVote(peer)
	case kind == "heartbeat":
		if leader == "" {
			leader = peer
			report("follows", Object{"leader": peer})
		}
		waitForLeader()
	}
}

func onDeadline() {
	if leader == me {
		sendToAll("heartbeat")
		deadline = time.After(heartbeat)
		return
	}
	enter(state.Term + 1)
	vote(me)
	sendToAll("request_vote")
	countVote(me)
}

func enter(term int) {
	if leader == me {
		report("steps-down", Object{})
		waitForLeader()
	}
	state, leader, votes = State{Term: term}, "", map[string]bool{}
	save()
	report("term", Object{})
}

func vote(candidate string) {
	state.VotedFor = candidate
	save()
	report("vote", Object{"for": candidate})
	waitForLeader()
}

func countVote(voter string) {
	votes[voter] = true // a set, because links may duplicate a vote
	quorum := len(nodes)/2 + 1
	if leader == "" && len(votes) >= quorum {
		leader = me
		report("leader", Object{})
		deadline = time.After(0)
	}
}

// waitForLeader picks a random timeout, so that candidates rarely split the vote.
func waitForLeader() {
	deadline = time.After(timeout + time.Duration(random.Int63n(int64(timeout))))
}

// save makes the state durable. A crash leaves either the old file or the new one.
func save() {
	text, err := json.Marshal(state)
	check(err)
	check(os.WriteFile(statePath+".new", text, 0o644))
	sync(statePath + ".new")
	check(os.Rename(statePath+".new", statePath))
	sync(filepath.Dir(statePath))
}

func sync(path string) {
	file, err := os.Open(path)
	check(err)
	check(file.Sync())
	check(file.Close())
}

func report(what string, body Object) {
	if contains(watched, what) {
		body["type"], body["term"] = what, state.Term
		write("observer", body)
	}
}

func sendToAll(kind string) {
	for _, peer := range nodes {
		if peer != me {
			send(peer, kind)
		}
	}
}

func send(peer, kind string) {
	write(peer, Object{"type": kind, "term": state.Term})
}

func reply(request Line, body Object) {
	body["in_reply_to"] = request.Body.MsgID
	write(request.Src, body)
}

func write(dest string, body Object) {
	check(json.NewEncoder(os.Stdout).Encode(Object{"src": me, "dest": dest, "body": body}))
}

func contains(list []string, wanted string) bool {
	for _, item := range list {
		if item == wanted {
			return true
		}
	}
	return false
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func listen(lines chan<- Line) {
	defer close(lines)
	for input := json.NewDecoder(os.Stdin); ; {
		var line Line
		err := input.Decode(&line)
		if err == io.EOF {
			return
		}
		check(err)
		lines <- line
	}
}

func main() {
	lines := make(chan Line)
	go listen(lines)
	for {
		select {
		case line, open := <-lines:
			if !open { // the run is over
				return
			}
			handle(line)
		case <-deadline:
			onDeadline()
		}
	}
}
