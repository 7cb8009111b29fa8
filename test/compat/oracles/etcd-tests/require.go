// Package etcdtests pins the version of etcd's black-box test suites. The imports keep
// `go mod tidy` from dropping them. To upgrade, run `go get -t` with both packages.
package etcdtests

import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
