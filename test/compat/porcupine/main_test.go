// Compares the simulator's checker with Porcupine, an independent checker of linearizability. Both must reach the same
// verdict on each history.
//
// The histories are lines of JSON in the file that CORACLE_HISTORIES names (written by maker/histories.c).
package main

import (
	"bufio"
	"encoding/json"
	"math"
	"os"
	"testing"

	"github.com/anishathalye/porcupine"
)

const keysMax = 8

type operation struct {
	Kind      string
	Outcome   string
	Key       int
	Value     uint64
	Existed   bool
	Revision  int64
	Mod       int64
	Create    int64
	Version   int64
	Sent      int64
	Completed int64
	Client    int
}

type history struct {
	Seed       uint64
	Mistake    bool
	Right      bool
	Undecided  int
	Operations []operation
}

// revision is a known revision, or a lower limit for it.
type revision struct {
	least int64
	exact bool
}

type key struct {
	value   uint64 // 0 if the key doesn't exist
	version int64
	mod     revision
	create  revision // revision of the put that made version 1; until version 2, it is mod
}

type store struct {
	keys [keysMax]key
	last int64 // a lower limit for the store's revision
}

// tell sets the revision from a response, which is 0 if the response didn't contain it. This may also raise the store's revision.
func (r *revision) tell(told int64, s *store) bool {
	if told == 0 {
		return true
	}
	if told < r.least || (r.exact && told != r.least) {
		return false
	}
	r.least, r.exact = told, true
	if told > s.last {
		s.last = told
	}
	return true
}

func (s *store) get(o operation) bool {
	k := &s.keys[o.Key]
	if o.Value != k.value {
		return false
	}
	if o.Value == 0 {
		return true
	}
	if o.Version != 0 && o.Version != k.version {
		return false
	}
	if !k.mod.tell(o.Mod, s) {
		return false
	}
	if k.version == 1 {
		return k.mod.tell(o.Create, s)
	}
	return k.create.tell(o.Create, s) && k.create.least < k.mod.least
}

// change gives the store its next revision: the one in the operation's response, if there is one.
func (s *store) change(o operation) (revision, bool) {
	r := revision{least: s.last + 1}
	if o.Revision != 0 {
		if o.Revision < r.least {
			return r, false
		}
		r = revision{least: o.Revision, exact: true}
	}
	s.last = r.least
	return r, true
}

func (s *store) put(o operation) bool {
	k := &s.keys[o.Key]
	r, good := s.change(o)
	if !good {
		return false
	}
	if k.version == 1 {
		k.create = k.mod
	}
	k.value, k.mod = o.Value, r
	k.version++
	return true
}

func (s *store) delete(o operation) bool {
	k := &s.keys[o.Key]
	exists := k.value != 0
	switch {
	case o.Outcome == "done" && o.Existed != exists:
		return false
	case o.Outcome == "unknown" && o.Revision != 0 && !exists:
		return false
	case exists:
		*k = key{}
		_, good := s.change(o)
		return good
	case o.Outcome == "done":
		if o.Revision < s.last {
			return false
		}
		s.last = o.Revision
	}
	return true
}

var model = porcupine.Model{
	Init: func() interface{} { return store{last: 1} },
	Step: func(state, input, output interface{}) (bool, interface{}) {
		s := state.(store) // a copy
		o := input.(operation)
		switch o.Kind {
		case "get":
			return s.get(o), s
		case "put":
			return s.put(o), s
		default:
			return s.delete(o), s
		}
	},
}

func judge(h history) bool {
	var operations []porcupine.Operation
	for _, o := range h.Operations {
		if o.Outcome == "nothing" || (o.Outcome == "unknown" && o.Kind == "get") {
			continue
		}
		completed := o.Completed
		if o.Outcome == "unknown" {
			// The operation may have happened at any time. If it never happened, it counts as the last one, which
			// makes no difference.
			completed = math.MaxInt64
		}
		operations = append(operations,
			porcupine.Operation{ClientId: o.Client, Input: o, Call: o.Sent, Output: nil, Return: completed})
	}
	return porcupine.CheckOperations(model, operations)
}

func TestVerdictsAreEqual(t *testing.T) {
	path := os.Getenv("CORACLE_HISTORIES")
	if path == "" {
		t.Fatal("CORACLE_HISTORIES names no file of histories")
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	right, wrong := 0, 0
	for lines.Scan() {
		var h history
		if err := json.Unmarshal(lines.Bytes(), &h); err != nil {
			t.Fatal(err)
		}
		good := judge(h)
		if h.Undecided != 0 {
			t.Errorf("seed %d: the simulator's checker reached no verdict", h.Seed)
		}
		if good != h.Right {
			t.Errorf("seed %d: linearizable according to Porcupine: %t; the simulator's checker: %t\n%s", h.Seed, good, h.Right,
				lines.Text())
		}
		if !good && !h.Mistake {
			t.Errorf("seed %d: nothing was done to it, and it is wrong", h.Seed)
		}
		if good {
			right++
		} else {
			wrong++
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	// A checker that always gives the same verdict would also agree often, so both verdicts must occur.
	if right < 100 || wrong < 100 {
		t.Errorf("too few to be conclusive: %d right and %d wrong histories", right, wrong)
	}
	t.Logf("%d right and %d wrong histories", right, wrong)
}
