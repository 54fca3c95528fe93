// The adapter for %NAME%: turns temblor's requests into calls to the daemon on this machine.
//
// This example assumes an HTTP store with GET /KEY and PUT /KEY. Adapt `call` and its callers to your system.
//
//	go build -o adapter .
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// Go may retry a request on a reused connection, so reuse is disabled. This transport also ignores HTTP_PROXY.
var transport = &http.Transport{DisableKeepAlives: true}

// call makes one request and never retries, because the first attempt might still take effect. The reply is nil if there is no
// such key.
func call(method string, key, value any) (any, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	if method == http.MethodGet {
		body = nil
	}
	// This machine's address, not localhost.
	url := fmt.Sprintf("http://%s:%PORT%/%v", os.Args[1], key)
	request, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := send(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return nil, err
	case response.StatusCode == http.StatusNotFound && method == http.MethodGet:
		return nil, nil // no such key
	case response.StatusCode == http.StatusConflict:
		// Return Refused only if the request had no effect and never will have one. If it takes effect later, temblor reports a
		// violation although the system is correct.
		return nil, Refused{11, "this node accepts no writes"}
	case response.StatusCode != 200 && response.StatusCode != 201 && response.StatusCode != 204: // 202 means accepted, not done
		// Any other error means that the outcome is unknown, as after a timeout. For a write, that is always safe.
		return nil, fmt.Errorf("status %d: %s", response.StatusCode, text)
	case method != http.MethodGet || response.StatusCode == http.StatusNoContent:
		return nil, nil
	}
	var reply any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&reply)
	return reply, err
}

// send sends a request. A write follows only 307 and 308: servers also send the other redirects after they have written, and Go
// would follow them with a GET.
func send(request *http.Request) (*http.Response, error) {
	redirected := false
	follow := func(next *http.Request, earlier []*http.Request) error {
		status := next.Response.StatusCode
		if len(earlier) > 4 || (request.Method != http.MethodGet && status != 307 && status != 308) {
			return http.ErrUseLastResponse
		}
		redirected = true
		return nil
	}
	// Keep the timeout below 4 seconds: temblor gives up on a request after 5.
	client := http.Client{Timeout: 2 * time.Second, Transport: transport, CheckRedirect: follow}
	response, err := client.Do(request)
	var failed *net.OpError
	if !redirected && errors.As(err, &failed) && failed.Op == "dial" {
		// No connection, so nothing has happened.
		return nil, Refused{11, err.Error()}
	}
	return response, err
}

func main() {
	// Ready means that a write was acknowledged: a daemon listens long before the cluster has a leader.
	ready := func(nodes []string) error {
		_, err := call("PUT", "ready", len(nodes))
		if err != nil {
			// A follower is ready once it sees the write of another node.
			if value, _ := call("GET", "ready", nil); value != nil {
				return nil
			}
		}
		return err
	}
	// Other requests: "cas" with key, from and to; "add" with element; "send" with key and msg; "txn" with txn;
	// "transfer" with from, to and amount; "enqueue" with value; or your own workload's. Requests run concurrently.
	Serve(ready, func(kind string, body Body) (Body, error) {
		switch kind {
		case "read":
			// Use the consistency level that you promise. Many systems allow stale reads by default.
			value, err := call("GET", body["key"], nil)
			return Body{"value": value}, err
		case "write":
			_, err := call("PUT", body["key"], body["value"])
			return nil, err
		}
		return nil, Refused{10, kind + " is not supported"}
	})
}
