// Runs JuiceFS's metadata engine on a cluster, with concurrent clients, while the leading store is killed.
//
// The file system must end up with exactly what was acknowledged. The engine alone needs neither FUSE nor an object
// store, and sends no usage reports. The libraries log to standard output, and the test reports to standard error.
package main

import (
	"fmt"
	"log"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/juicedata/juicefs/pkg/meta"
	"github.com/juicedata/juicefs/pkg/utils"
)

const (
	volume       = "jfs"
	clients      = 4
	kills        = 3
	jobsPerPhase = 40
	timeLimit    = 10 * time.Minute
)

var report = log.New(os.Stderr, "    ", 0)

func main() {
	utils.SetOutput(os.Stdout)
	time.AfterFunc(timeLimit, func() { report.Fatalf("the test did not finish within %s", timeLimit) })

	must(connect().Init(&meta.Format{Name: volume, BlockSize: 4096, DirStats: true}, false), "format")
	work := newWorkload(openSession())
	stores := connectToCluster()
	stores.splitInodes()

	var workers sync.WaitGroup
	for range clients {
		fs := openSession()
		workers.Go(func() {
			work.run(fs)
			must(fs.CloseSession(), "close a session")
		})
	}
	for range kills {
		work.awaitJobs(jobsPerPhase)
		leader := stores.leaderOf(work.jobs)
		work.kills.Add(1)
		control("kill", leader)
		report.Printf("killed the leader, %s, after %d jobs", leader, work.finished.Load())
		work.awaitJobs(jobsPerPhase)
		control("start", leader)
	}
	work.awaitJobs(jobsPerPhase)
	work.stopped.Store(true)
	workers.Wait()

	// A new client has nothing cached.
	expected := work.expected()
	verify(openSession(), expected)
	report.Printf("verified %d paths of %d jobs; undetermined calls: %d",
		len(expected), work.finished.Load(), work.undetermined.Load())
}

// connect returns a client with its own connections, caches and locks, as a mount has.
func connect() meta.Meta {
	return meta.NewClient("tikv://"+setting("SCHEDULERS_AT")+"/"+volume, meta.DefaultConf())
}

func openSession() meta.Meta {
	fs := connect()
	_, err := fs.Load(true)
	must(err, "load the format")
	// There is no object to delete.
	fs.OnMsg(meta.DeleteSlice, func(...any) error { return nil })
	must(fs.NewSession(true), "open a session")
	return fs
}

func setting(name string) string {
	value := os.Getenv(name)
	if value == "" {
		report.Fatalf("%s is not set; run scripts/test-applications.sh juicefs", name)
	}
	return value
}

// must fails the test on an error. JuiceFS reports success as errno 0.
func must(err error, action string, args ...any) {
	if err != nil && err != syscall.Errno(0) {
		report.Fatalf("failed to %s: %v", fmt.Sprintf(action, args...), err)
	}
}
