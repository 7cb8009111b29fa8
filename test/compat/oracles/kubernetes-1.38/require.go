// Package kubernetes keeps the dependencies of Kubernetes' storage tests in go.mod. To upgrade,
// run `go get -t` with both packages.
package kubernetes

import (
	_ "k8s.io/apiserver/pkg/storage/cacher"
	_ "k8s.io/apiserver/pkg/storage/etcd3"
)
