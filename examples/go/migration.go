package main

import (
	"fmt"
)

// If a process dies within a step, the next one repeats that step. So write CREATE TABLE IF NOT EXISTS.
var steps = []string{"create the table", "add the index"}

// migration brings a schema up to date. Every instance runs it at startup, and continues only when all steps are done.
func migration([]string) {
	held, release := lock("locks/schema")
	defer release()
	for done := number(get("schema/version")); done < len(steps); done++ {
		work(steps[done])
		putIfHeld(held, "schema/version", fmt.Sprint(done+1))
	}
	fmt.Println("up to date")
}
