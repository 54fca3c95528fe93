// Prints by how many minutes the wall clock has moved against the monotonic clock, whenever that changes.
package main

import "time"

func main() {
	start, last := time.Now(), -1
	for now := start; ; now = time.Now() {
		offset := now.Round(0).Sub(start.Round(0)) - now.Sub(start)
		if minutes := int(offset.Round(time.Minute).Minutes()); minutes != last {
			println(minutes)
			last = minutes
		}
		time.Sleep(time.Millisecond)
	}
}
