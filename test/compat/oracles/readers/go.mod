module skein.test/oracles/readers

go 1.26.0

tool skein.test/oracles/readers/readers

require go.etcd.io/etcd/client/pkg/v3 v3.7.4
