// Command porcupine checks whether a history of puts and gets is linearizable, with each key as a
// register. It reads the operations as a JSON array from its input, and prints Porcupine's verdict:
// Ok, Illegal, or Unknown if the time ran out. For Illegal, it writes a picture of the history to
// the HTML file that its argument names.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeLimit = 2 * time.Minute

// operation is `Operation` of test/compat/cluster/history.ts.
type operation struct {
	Client  int
	Member  string
	Kind    string
	Key     string
	Value   string
	StartUs int64
	EndUs   int64
}

var registers = porcupine.Model{
	Partition: byKey,
	Init:      func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		op := input.(operation)
		if op.Kind == "put" {
			return true, op.Value
		}
		return op.Value == state, state
	},
	DescribeOperation: func(input, _ any) string {
		op := input.(operation)
		return fmt.Sprintf("%s %s %q at %s", op.Kind, op.Key, op.Value, op.Member)
	},
}

func byKey(history []porcupine.Operation) [][]porcupine.Operation {
	groups := map[string][]porcupine.Operation{}
	for _, each := range history {
		key := each.Input.(operation).Key
		groups[key] = append(groups[key], each)
	}
	var parts [][]porcupine.Operation
	for _, group := range groups {
		parts = append(parts, group)
	}
	return parts
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: porcupine PICTURE.html < HISTORY.json")
	}
	var operations []operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&operations); err != nil {
		log.Fatal(err)
	}
	var history []porcupine.Operation
	for _, op := range operations {
		history = append(history, porcupine.Operation{
			ClientId: op.Client, Input: op, Call: op.StartUs, Return: op.EndUs,
		})
	}
	verdict := porcupine.CheckOperationsTimeout(registers, history, timeLimit)
	if verdict == porcupine.Illegal {
		_, info := porcupine.CheckOperationsVerbose(registers, history, timeLimit)
		if err := porcupine.VisualizePath(registers, info, os.Args[1]); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(verdict)
}
