// A node: a key-value store over stdin and stdout.
//
// The first node owns all keys. The other nodes forward requests to it and relay
// replies to the clients. So there is one order of operations, and the store is
// linearizable. But it is unavailable while the first node is down.
//
//	go build -o node .
//	temblor test -w lin-kv --bin ./node --nemesis partition
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"os"
)

// Maelstrom's error codes: the request had no effect.
const (
	NoSuchKey = 20
	Mismatch  = 22
)

// Body has the fields of a line, still in JSON.
type Body map[string]json.RawMessage

// Line is an envelope.
type Line struct {
	Src  string `json:"src"`
	Dest string `json:"dest"`
	Body Body   `json:"body"`
}

var (
	me, owner string                // this node, and the one that has the keys
	values    = map[string]string{} // at the owner: the value of each key, as JSON
	answered  = map[string]Body{}   // at the owner: the reply to "n2/17", because links may duplicate a request
	waiting   = map[string]Line{}   // elsewhere: the client's request, by the id that it was forwarded with
	passed    int                   // the number of forwarded requests
)

func raw(value any) json.RawMessage {
	text, err := json.Marshal(value)
	if err != nil {
		log.Fatal(err)
	}
	return text
}

func write(dest string, body Body) {
	fmt.Println(string(raw(Line{me, dest, body})))
}

func reply(request Line, body Body) {
	answer := Body{"in_reply_to": request.Body["msg_id"]}
	for name, value := range body {
		answer[name] = value
	}
	write(request.Src, answer)
}

func refused(code int, text string) Body {
	return Body{"type": raw("error"), "code": raw(code), "text": raw(text)}
}

// apply executes a request, and returns the reply.
func apply(kind string, request Body) Body {
	key := string(request["key"])
	if kind == "write" {
		values[key] = string(request["value"])
		return Body{"type": raw("write_ok")}
	}
	value, known := values[key]
	switch {
	case !known:
		return refused(NoSuchKey, "there is no key "+key)
	case kind == "read":
		return Body{"type": raw("read_ok"), "value": json.RawMessage(value)}
	case value != string(request["from"]):
		return refused(Mismatch, key+" is "+value)
	}
	values[key] = string(request["to"])
	return Body{"type": raw("cas_ok")}
}

func text(value json.RawMessage) (text string) {
	_ = json.Unmarshal(value, &text)
	return text
}

func handle(line Line) {
	body := line.Body
	switch kind := text(body["type"]); kind {
	case "init":
		var nodes []string
		_ = json.Unmarshal(body["node_ids"], &nodes)
		me, owner = text(body["node_id"]), nodes[0]
		reply(line, Body{"type": raw("init_ok")})
	case "read", "write", "cas":
		if me == owner {
			reply(line, apply(kind, body))
			return
		}
		passed++
		id := raw(passed)
		waiting[string(id)] = line
		write(owner, Body{"type": raw("ask"), "id": id, "request": raw(body)})
	case "ask":
		step := line.Src + "/" + string(body["id"])
		if _, known := answered[step]; !known {
			var request Body
			_ = json.Unmarshal(body["request"], &request)
			answered[step] = apply(text(request["type"]), request)
		}
		write(line.Src, Body{"type": raw("answer"), "id": body["id"], "reply": raw(answered[step])})
	case "answer":
		if request, open := waiting[string(body["id"])]; open {
			var told Body
			_ = json.Unmarshal(body["reply"], &told)
			delete(waiting, string(body["id"]))
			reply(request, told)
		}
	default:
		if body["msg_id"] != nil {
			reply(line, refused(10, kind+" is not supported"))
		}
	}
}

func main() {
	input := bufio.NewReader(os.Stdin)
	for {
		text, err := input.ReadBytes('\n')
		if err != nil { // the run is over
			return
		}
		var line Line
		if err := json.Unmarshal(text, &line); err != nil {
			log.Fatal(err)
		}
		handle(line)
	}
}
