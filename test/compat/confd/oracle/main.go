// Renders templates with Go's text/template. The input is a JSON list of templates, and the output
// is a list of results. Beyond Go's own functions, templates get those that confd documents as
// aliases of the standard library, and a few that make values.
package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"log"
	"os"
	"path"
	"strconv"
	"strings"
	"text/template"
	"time"
	_ "time/tzdata"
)

type result struct {
	Output []byte `json:"output"`
	Error  string `json:"error"`
}

func decode[T any](text string) (value T, err error) {
	err = json.Unmarshal([]byte(text), &value)
	return
}

var functions = template.FuncMap{
	"base": path.Base, "dir": path.Dir, "match": path.Match,
	"split": strings.Split, "join": strings.Join, "replace": strings.Replace,
	"toUpper": strings.ToUpper, "toLower": strings.ToLower,
	"contains": strings.Contains, "trimSuffix": strings.TrimSuffix,
	"atoi": strconv.Atoi, "parseBool": strconv.ParseBool,
	"json": decode[map[string]any], "jsonArray": decode[[]any],
	"at": func(ms int) time.Time { return time.UnixMilli(int64(ms)) },
	"toJson": func(value any) (string, error) {
		text, err := json.Marshal(value)
		return string(text), err
	},
	"base64Encode": func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) },
	"base64Decode": func(text string) (string, error) {
		decoded, err := base64.StdEncoding.DecodeString(text)
		return string(decoded), err
	},
}

func main() {
	var sources []string
	if err := json.NewDecoder(os.Stdin).Decode(&sources); err != nil {
		log.Fatal(err)
	}
	results := make([]result, len(sources))
	for i, source := range sources {
		var output bytes.Buffer
		parsed, err := template.New("t").Funcs(functions).Parse(source)
		if err == nil {
			err = parsed.Execute(&output, nil)
		}
		results[i].Output = output.Bytes()
		if err != nil {
			results[i].Error = err.Error()
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}
