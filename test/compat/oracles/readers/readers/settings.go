package main

import (
	"context"
	"flag"
	"io"
	"net"
	"net/http"
	"os"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/pkg/v3/flags"
	"go.etcd.io/etcd/pkg/v3/netutil"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/features"
	"go.uber.org/zap"
)

// Returns the text that etcd stores for a URL, and its host or socket path. A URL on which a peer
// would panic counts as refused.
func readURL(text string) (any, error) {
	urls, err := types.NewURLs([]string{text})
	if err != nil {
		return nil, err
	}
	url := urls[0]
	// A peer parses the stored text, the sender's URLs in a header, and the URL of each request.
	types.MustNewURLs([]string{url.String()})
	types.MustNewURLs(strings.Split(url.String(), ","))
	target := url
	target.Path = "/raft"
	if _, err := http.NewRequest(http.MethodPost, target.String(), nil); err != nil {
		return nil, err
	}
	if strings.HasPrefix(url.Scheme, "unix") {
		return []string{url.String(), url.Opaque + url.Host + url.Path}, nil
	}
	host, _, err := net.SplitHostPort(url.Host)
	return []string{url.String(), host}, err
}

// Checks a member's advertised URLs against the initial cluster, and returns that cluster.
func readCluster(input struct{ Name, Advertised, Cluster string }) (any, error) {
	cluster, err := types.NewURLsMap(input.Cluster)
	if err != nil {
		return nil, err
	}
	members := map[string][]string{}
	for name, urls := range cluster {
		members[name] = urls.StringSlice()
	}
	advertised := types.MustNewURLs(strings.Split(input.Advertised, ",")).StringSlice()
	_, err = netutil.URLStringsEqual(context.Background(), zap.NewNop(), advertised, members[input.Name])
	return members, err
}

// Returns the value of each flag that the arguments set.
func readFlags(arguments []string) (any, error) {
	config := embed.NewConfig()
	set := flag.NewFlagSet("etcd", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	config.AddFlags(set)
	err := set.Parse(arguments)
	values := map[string]any{"leftover": set.NArg()}
	set.Visit(func(each *flag.Flag) {
		if getter, ok := each.Value.(flag.Getter); ok {
			values[each.Name] = getter.Get()
		} else if _, ok := each.Value.(*flags.UniqueURLs); ok {
			values[each.Name] = types.URLs(flags.UniqueURLsFromFlag(set, each.Name)).StringSlice()
		} else if each.Name == "feature-gates" {
			gates := map[string]bool{}
			for name := range features.DefaultEtcdServerFeatureGates {
				gates[string(name)] = config.ServerFeatureGate.Enabled(name)
			}
			values[each.Name] = gates
		} else {
			values[each.Name] = strings.Split(each.Value.String(), ",")
		}
	})
	return values, err
}

// Returns settings of each type and depth, by the names of their flags.
func readConfigFile(text string) (any, error) {
	config, err := embed.ConfigFromFile(asFile(text))
	if err != nil {
		return nil, err
	}
	return map[string]any{
		"name":                   config.Name,
		"initial-cluster-token":  config.InitialClusterToken,
		"snapshot-count":         config.SnapshotCount,
		"quota-backend-bytes":    config.QuotaBackendBytes,
		"grpc-keepalive-timeout": config.GRPCKeepAliveTimeout,
		"pre-vote":               config.PreVote,
		"trusted-ca-file":        config.ClientTLSInfo.TrustedCAFile,
		"client-cert-auth":       config.ClientTLSInfo.ClientCertAuth,
		"client-crl-file":        config.ClientTLSInfo.CRLFile,
		"client-cert-allowed-cn": append([]string{}, config.ClientTLSInfo.AllowedCNs...),
		"peer-trusted-ca-file":   config.PeerTLSInfo.TrustedCAFile,
		"peer-client-cert-auth":  config.PeerTLSInfo.ClientCertAuth,
		"peer-crl-file":          config.PeerTLSInfo.CRLFile,
		"peer-cert-allowed-cn":   append([]string{}, config.PeerTLSInfo.AllowedCNs...),
	}, nil
}

// Returns the files that etcd's logger creates in the working directory.
func readLogOutputs(outputs []string) (any, error) {
	config := embed.NewConfig()
	config.LogOutputs, config.LogLevel = outputs, "fatal"
	err := config.Validate()
	entries, readErr := os.ReadDir(".")
	must(readErr)
	names := []string{}
	for _, entry := range entries {
		names = append(names, entry.Name())
		must(os.Remove(entry.Name()))
	}
	return names, err
}
