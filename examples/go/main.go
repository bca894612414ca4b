// The recipes of docs/clients/index.md, as one program: go run . RECIPE [ARGUMENT]...
package main

import (
	"log"
	"os"
)

var recipes = map[string]func(arguments []string){
	"config": config, "lock": report, "election": election, "jobs": jobs, "discovery": discovery,
	"counter": counter, "migration": migration, "once": once, "semaphore": semaphore, "shards": shards,
}

func main() {
	if len(os.Args) < 2 || recipes[os.Args[1]] == nil {
		log.Fatal("give the name of a recipe, such as config")
	}
	recipes[os.Args[1]](os.Args[2:])
}
