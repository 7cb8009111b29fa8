// Reads inputs as etcd does: `readers KIND` answers each JSON value of its standard input with one
// line, {"value": ...} or {"error": "..."}. The inputs come from test/compat/readers.
package main

import (
	"encoding/json"
	"fmt"
	"os"
)

var kinds = map[string]func(){
	"bundles":   serve(readBundle),
	"chains":    serve(verifyChain),
	"key-pairs": serve(readKeyPair),
}

func main() {
	kinds[os.Args[1]]()
}

func serve[Input any](read func(Input) (any, error)) func() {
	return func() {
		inputs, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
		for inputs.More() {
			var input Input
			must(inputs.Decode(&input))
			must(answers.Encode(answer(read, input)))
		}
	}
}

func answer[Input any](read func(Input) (any, error), input Input) (result map[string]any) {
	defer func() {
		if cause := recover(); cause != nil {
			result = map[string]any{"error": fmt.Sprint("panic: ", cause)}
		}
	}()
	value, err := read(input)
	if err != nil {
		return map[string]any{"error": err.Error(), "partial": value}
	}
	return map[string]any{"value": value}
}

// Writes a file into the working directory, for functions that take only a path.
func asFile(content string) string {
	must(os.WriteFile("input", []byte(content), 0o600))
	return "input"
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
