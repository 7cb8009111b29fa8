// Package juicefs keeps the dependencies of JuiceFS's metadata tests in go.mod, whose replacements
// repeat JuiceFS's own. To upgrade, run `go get -t` with that package.
package juicefs

import _ "github.com/juicedata/juicefs/pkg/meta"
