// Package embed starts a server process where Kubernetes' tests expect an embedded etcd.
//
// The variable STORAGE_SERVER names the program: conclave-etcd, or etcd for a comparison. The
// package has only the names that the tests use. A test that reaches further into the server
// therefore fails to compile, and cannot pass without effect.
package embed

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// Both servers log this text when their client port works.
const readyText = "ready to serve client requests"

// Config has the settings that the tests change. Each becomes a flag, unless it is zero.
type Config struct {
	Name, Dir, InitialCluster             string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo
	QuotaBackendBytes                     int64
	WatchProgressNotifyInterval           time.Duration
	UnsafeNoFsync                         bool

	// ZapLoggerBuilder is ignored. The server's log is part of the error if it exits.
	ZapLoggerBuilder *zap.Logger
}

func NewConfig() *Config { return &Config{Name: "default"} }

func NewZapLoggerBuilder(logger *zap.Logger) *zap.Logger { return logger }

func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + c.AdvertisePeerUrls[0].String()
}

func (c *Config) flags() []string {
	var flags []string
	add := func(name string, value any, isSet bool) {
		if isSet {
			flags = append(flags, fmt.Sprintf("--%s=%v", name, value))
		}
	}
	for name, value := range map[string]string{
		"name":                        c.Name,
		"data-dir":                    c.Dir,
		"initial-cluster":             c.InitialCluster,
		"listen-peer-urls":            strings.Join(texts(c.ListenPeerUrls), ","),
		"initial-advertise-peer-urls": strings.Join(texts(c.AdvertisePeerUrls), ","),
		"listen-client-urls":          strings.Join(texts(c.ListenClientUrls), ","),
		"advertise-client-urls":       strings.Join(texts(c.AdvertiseClientUrls), ","),
		"cert-file":                   c.ClientTLSInfo.CertFile,
		"key-file":                    c.ClientTLSInfo.KeyFile,
		"trusted-ca-file":             c.ClientTLSInfo.TrustedCAFile,
	} {
		add(name, value, value != "")
	}
	interval := c.WatchProgressNotifyInterval
	add("watch-progress-notify-interval", interval, interval != 0)
	add("quota-backend-bytes", c.QuotaBackendBytes, c.QuotaBackendBytes != 0)
	add("unsafe-no-fsync", true, c.UnsafeNoFsync)
	return flags
}

func texts(urls []url.URL) []string {
	found := make([]string, len(urls))
	for i := range urls {
		found[i] = urls[i].String()
	}
	return found
}

// Process is one running server.
type Process struct {
	command    *exec.Cmd
	clientURLs []string
	stopping   atomic.Bool
	ready      chan struct{}
	exited     chan struct{}
	failure    chan error
}

// Etcd is the handle that the tests get.
type Etcd struct{ Server *Process }

// StartEtcd returns when the server is ready, or with its log if it has exited.
func StartEtcd(config *Config) (*Etcd, error) {
	program := os.Getenv("STORAGE_SERVER")
	if program == "" {
		return nil, errors.New("STORAGE_SERVER must name conclave-etcd or etcd")
	}
	p := &Process{
		command:    exec.Command(program, config.flags()...),
		clientURLs: texts(config.AdvertiseClientUrls),
		ready:      make(chan struct{}),
		exited:     make(chan struct{}),
		failure:    make(chan error, 1),
	}
	go p.run()
	select {
	case <-p.ready:
		return &Etcd{Server: p}, nil
	case err := <-p.failure:
		return nil, err
	}
}

func (p *Process) run() {
	defer close(p.exited)
	defer close(p.failure)

	// A test that panics runs no cleanup. The kernel kills the server when this thread ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	p.command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	output, err := p.command.StderrPipe()
	if err == nil {
		err = p.command.Start()
	}
	if err != nil {
		p.failure <- err
		return
	}
	log := p.readLog(output)
	if err := p.command.Wait(); !p.stopping.Load() {
		p.failure <- fmt.Errorf("%s exited (%v):\n%s", p.command.Path, err, log)
	}
}

func (p *Process) readLog(output io.Reader) string {
	var log strings.Builder
	lines, isReady := bufio.NewReader(output), false
	for {
		line, err := lines.ReadString('\n')
		log.WriteString(line)
		if !isReady && strings.Contains(line, readyText) {
			isReady = true
			close(p.ready)
		}
		if err != nil {
			return log.String()
		}
	}
}

func (p *Process) ReadyNotify() <-chan struct{} { return p.ready }

func (p *Process) Cluster() *Process { return p }

func (p *Process) ClientURLs() []string { return p.clientURLs }

// Stop kills the server. No test reads its directory afterwards.
func (p *Process) Stop() {
	p.stopping.Store(true)
	_ = p.command.Process.Kill() // fails only if the server has exited
	<-p.exited
}

func (e *Etcd) Close() { e.Server.Stop() }

// Err delivers an error if the server exits by itself. It is closed when the server has exited.
func (e *Etcd) Err() <-chan error { return e.Server.failure }
