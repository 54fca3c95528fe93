// A subscriber of ../from_logs/broker.py that acknowledges a message, computes for a moment, and then logs it.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"time"
)

func main() {
	server, err := net.Dial("tcp", os.Args[1]+":7000")
	if err != nil {
		panic(err)
	}
	replies := bufio.NewScanner(server)
	for {
		fmt.Fprintln(server, "next sub")
		if !replies.Scan() {
			return
		}
		if message := replies.Text(); message != "" {
			fmt.Fprintln(server, "acknowledge sub", message)
			for began := time.Now(); time.Since(began) < 20*time.Millisecond; {
			}
			fmt.Println("got", message)
			replies.Scan()
		}
	}
}
