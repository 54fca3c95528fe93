// crash PLACE FAILURE: panics in a handler or a goroutine. It builds with Go 1.8 and later.
package main

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime/debug"
	"time"
)

var entries []int
var term *int

var failures = map[string]func(){
	"bug":       func() { entries[3]++ },
	"null":      func() { *term++ },
	"assertion": func() { panic("the term fell") },
	"reset": func() {
		listener, _ := net.Listen("tcp", "127.0.0.1:0")
		client, _ := net.Dial("tcp", listener.Addr().String())
		server, _ := listener.Accept()
		server.(*net.TCPConn).SetLinger(0)
		server.Close()
		_, err := client.Read(make([]byte, 1))
		panic(err)
	},
}

var places = map[string]func(fail func()){
	"goroutine": func(fail func()) {
		go fail()
		time.Sleep(time.Second)
	},
	"http1": func(fail func()) { request(fail, "http/1.1") },
	"http2": func(fail func()) { request(fail, "h2") },
	"caught": func(fail func()) {
		defer func() { log.Printf("request failed: %v\n%s", recover(), debug.Stack()) }()
		fail()
	},
	"caught_json": func(fail func()) {
		defer func() {
			record := map[string]string{"error": fmt.Sprint(recover()), "stack": string(debug.Stack())}
			json.NewEncoder(os.Stderr).Encode(record)
		}()
		fail()
	},
	"stack": func(func()) { log.Printf("a request is slow\n%s", debug.Stack()) },
}

func request(fail func(), protocol string) {
	// This server only lends its certificate.
	lender := httptest.NewTLSServer(nil)
	settings := &tls.Config{Certificates: lender.TLS.Certificates, NextProtos: []string{protocol}}
	listener, _ := tls.Listen("tcp", "127.0.0.1:0", settings)
	go http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { fail() }))

	// Unlike a new transport, the default one speaks HTTP/2. It sets that up on its first use.
	transport := http.DefaultTransport.(*http.Transport)
	transport.CloseIdleConnections()
	transport.TLSClientConfig.InsecureSkipVerify = true
	http.Post("https://"+listener.Addr().String(), "text/plain", nil)
	time.Sleep(100 * time.Millisecond)
}

func main() {
	places[os.Args[1]](failures[os.Args[2]])
}
