// Package embed replaces etcd's package of that name, as far as Kubernetes' storage tests use it.
// It runs the server as a process, whose command is the JSON array in SERVER_COMMAND.
package embed

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

type Config struct {
	Name, Dir, InitialCluster             string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	UnsafeNoFsync                         bool
	QuotaBackendBytes                     int64
	WatchProgressNotifyInterval           time.Duration
	ClientTLSInfo                         transport.TLSInfo
	ZapLoggerBuilder                      any
}

func NewConfig() *Config          { return &Config{Name: "default"} }
func NewZapLoggerBuilder(any) any { return nil }

func (config *Config) InitialClusterFromName(name string) string {
	return name + "=" + config.AdvertisePeerUrls[0].String()
}

// Etcd also stands for etcd's server and cluster objects.
type Etcd struct {
	Server       *Etcd
	url          string
	process      *exec.Cmd
	ready, ended chan struct{}
}

func StartEtcd(config *Config) (*Etcd, error) {
	var command []string
	if err := json.Unmarshal([]byte(os.Getenv("SERVER_COMMAND")), &command); err != nil {
		return nil, err
	}
	for name, value := range map[string]any{
		"data-dir":                       config.Dir,
		"initial-cluster":                config.InitialCluster,
		"listen-peer-urls":               &config.ListenPeerUrls[0],
		"initial-advertise-peer-urls":    &config.AdvertisePeerUrls[0],
		"listen-client-urls":             &config.ListenClientUrls[0],
		"advertise-client-urls":          &config.AdvertiseClientUrls[0],
		"unsafe-no-fsync":                config.UnsafeNoFsync,
		"quota-backend-bytes":            config.QuotaBackendBytes,
		"watch-progress-notify-interval": config.WatchProgressNotifyInterval,
		"log-level":                      "error",
	} {
		command = append(command, fmt.Sprintf("--%s=%v", name, value))
	}
	etcd := &Etcd{
		url:     config.AdvertiseClientUrls[0].String(),
		process: exec.Command(command[0], command[1:]...),
		ready:   make(chan struct{}),
		ended:   make(chan struct{}),
	}
	etcd.Server, etcd.process.Stderr = etcd, os.Stderr
	if err := etcd.process.Start(); err != nil {
		return nil, err
	}
	go func() {
		etcd.process.Wait()
		close(etcd.ended)
	}()
	go etcd.awaitReady()
	return etcd, nil
}

func (etcd *Etcd) awaitReady() {
	for {
		if response, err := http.Get(etcd.url + "/readyz"); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				close(etcd.ready)
				return
			}
		}
		select {
		case <-etcd.ended:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (etcd *Etcd) Close() {
	etcd.process.Process.Kill()
	<-etcd.ended
}

// Err reports nothing: a server that dies fails the calls of its test.
func (etcd *Etcd) Err() <-chan error {
	none := make(chan error)
	close(none)
	return none
}

func (etcd *Etcd) Stop()                        { etcd.Close() }
func (etcd *Etcd) ReadyNotify() <-chan struct{} { return etcd.ready }
func (etcd *Etcd) Cluster() *Etcd               { return etcd }
func (etcd *Etcd) ClientURLs() []string         { return []string{etcd.url} }
