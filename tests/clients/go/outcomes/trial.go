package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tikv/client-go/v2/util/codec"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errLost = status.Error(codes.Unavailable, "lost by the proxy")
var errMissed = errors.New("the fault was not injected")

// One check with one client.
type trial struct {
	check
	members []member
	keys    [2]string // in different regions

	mutex    sync.Mutex
	injected *request // the first request that the fault affected
	resent   bool
	paused   []member
	failure  error // of the injection itself
}

func (t *trial) run(caller []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	p := proxy{intercept: func(r request) ([]byte, error) { return t.intercept(ctx, r) }}
	defer p.stop()
	if err := p.start(t.members); err != nil {
		return err
	}
	// Also waits until the regions have recovered from the previous trial.
	if err := t.write("old"); err != nil {
		return err
	}
	command := exec.CommandContext(ctx, caller[0], append(caller[1:], t.call.name, t.keys[0], t.keys[1])...)
	command.Env = append(os.Environ(), "SCHEDULER="+p.addresses[t.members[0].address])
	command.Stderr = os.Stderr
	output, err := command.Output()

	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.resume()
	if err := errors.Join(err, t.failure); err != nil {
		return err
	}
	result := strings.Join(strings.Fields(string(output)), " ")
	if t.injected == nil {
		return fmt.Errorf("%w; the call returned %q", errMissed, result)
	}
	if t.fault == late {
		if err := t.write("later"); err != nil {
			return err
		}
		if _, err := t.injected.send(ctx); err != nil {
			return err
		}
	}
	stored, err := t.read()
	if err != nil {
		return err
	}
	found := fmt.Sprintf("returned %q, resent %t, stored %q", result, t.resent, stored)
	fmt.Fprintln(os.Stderr, caller[0], t.call.name, t.fault, found)
	if !matches(t.result, result) || !matches(t.stored, stored) || t.resent && t.sending == once {
		return fmt.Errorf("%s; expected %q, %s, %q", found, t.result, t.sending, t.stored)
	}
	return nil
}

func (t *trial) intercept(ctx context.Context, r request) ([]byte, error) {
	if t.fault == cutOff && t.isInjected() {
		return nil, errLost
	}
	method, key := t.call.method, []byte(t.keys[0])
	if t.fault == noLookup {
		method, key = "GetRegion", codec.EncodeBytes(nil, []byte(t.keys[1]))
	}
	if !r.calls(method) || !bytes.Contains(r.body, key) {
		return r.send(ctx)
	}
	t.mutex.Lock()
	if t.injected != nil {
		t.resent = true
		t.mutex.Unlock()
		response, err := r.send(ctx)
		if t.fault == allLost || t.fault == noLookup {
			return nil, errLost
		}
		return response, err
	}
	defer t.mutex.Unlock()
	if t.fault == late || t.fault == cutOff {
		t.injected = &r
		return nil, errLost
	}
	if t.fault == noQuorum {
		t.pausePeersOf(r.target)
	}
	response, err := r.send(ctx)
	switch {
	case t.fault == noQuorum && r.wasUndetermined(response, err):
		t.injected = &r
	case t.fault == noQuorum:
		fmt.Fprintf(os.Stderr, "a definite outcome despite the pause: %q, %v\n", response, err)
		t.resume()
	case err == nil && !r.wasRejected(response):
		t.injected = &r
		if t.fault == overwritten {
			t.failure = t.write("later")
		}
		return nil, errLost
	}
	return response, err
}

func (t *trial) isInjected() bool {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return t.injected != nil
}

func (t *trial) pausePeersOf(target member) {
	for _, peer := range t.members {
		if peer.isStore == target.isStore && peer != target {
			t.paused = append(t.paused, peer)
			t.failure = errors.Join(t.failure, syscall.Kill(peer.pid, syscall.SIGSTOP))
		}
	}
}

func (t *trial) resume() {
	for _, peer := range t.paused {
		t.failure = errors.Join(t.failure, syscall.Kill(peer.pid, syscall.SIGCONT))
	}
	t.paused = nil
}

func (t *trial) write(value string) error {
	for _, key := range t.keys[:t.call.keys] {
		if _, err := control(t.call.api, "put", key, value); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) read() (string, error) {
	var values []string
	for _, key := range t.keys[:t.call.keys] {
		value, err := control(t.call.api, "get", key)
		if err != nil {
			return "", err
		}
		values = append(values, value)
	}
	return strings.Join(values, " "), nil
}

func matches(pattern, text string) bool {
	return regexp.MustCompile("^(" + pattern + ")$").MatchString(text)
}

// Runs tinykv-ctl, without the proxy.
func control(args ...string) (string, error) {
	flags := []string{"--scheduler", os.Getenv("SCHEDULERS_AT"), "--timeout", "60s"}
	command := exec.Command(os.Getenv("TINYKV_CTL"), append(flags, args...)...)
	command.Stderr = os.Stderr
	output, err := command.Output()
	if err != nil {
		return "", fmt.Errorf("tinykv-ctl %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(output)), nil
}

type member struct {
	address string
	pid     int
	isStore bool
}

// The schedulers, and then the stores.
func findMembers() ([]member, error) {
	output, err := exec.Command(os.Getenv("CLUSTER"), "status").Output()
	if err != nil {
		return nil, fmt.Errorf("the cluster is not complete: %w: %s", err, output)
	}
	var members []member
	for _, line := range regexp.MustCompile(`(\S+) +(\S+) +up +process (\d+)`).FindAllStringSubmatch(string(output), -1) {
		pid, err := strconv.Atoi(line[3])
		if err != nil {
			return nil, err
		}
		members = append(members, member{line[2], pid, strings.HasPrefix(line[1], "store")})
	}
	return members, nil
}
