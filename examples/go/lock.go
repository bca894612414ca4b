package main

import (
	"fmt"
)

// report writes the key `report`, one process at a time.
func report([]string) {
	held, release := lock("locks/report")
	defer release()
	// Each holder has a larger fencing token. Send it with each request to other systems, so that they can reject earlier holders.
	text := work(fmt.Sprint("token ", held.CreateRevision))
	putIfHeld(held, "report", text)
}
