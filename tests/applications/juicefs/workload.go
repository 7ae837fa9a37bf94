// The clients' file operations, and the record of what was acknowledged.

package main

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/juicedata/juicefs/pkg/meta"
)

const xattrName = "user.job"

// In a workload, all clients compete for each job by creating /jobs/N. The winner writes a file in that directory, and
// moves it to /done/N.
type workload struct {
	jobs, done   meta.Ino
	finished     atomic.Int64
	undetermined atomic.Int64
	kills        atomic.Int64
	stopped      atomic.Bool

	mutex        sync.Mutex
	acknowledged tree
	// Directories that a client found after its own attempt to create them was undetermined. They may have no winner.
	observed tree
}

func newWorkload(fs meta.Meta) *workload {
	w := &workload{acknowledged: tree{}, observed: tree{}}
	must(mkdir(fs, meta.RootInode, "jobs", &w.jobs), "create /jobs")
	must(mkdir(fs, meta.RootInode, "done", &w.done), "create /done")
	w.record("/jobs", node{inode: w.jobs})
	w.record("/done", node{inode: w.done})
	return w
}

func mkdir(fs meta.Meta, parent meta.Ino, name string, inode *meta.Ino) syscall.Errno {
	return fs.Mkdir(meta.Background(), parent, name, 0o755, 0, 0, inode, &meta.Attr{})
}

// run is one client's loop.
func (w *workload) run(fs meta.Meta) {
	for job := 0; !w.stopped.Load(); job++ {
		name := strconv.Itoa(job)
		var directory meta.Ino
		status, repeated := w.determine(func() syscall.Errno { return mkdir(fs, w.jobs, name, &directory) })
		if status == syscall.EEXIST {
			if repeated {
				must(fs.Lookup(meta.Background(), w.jobs, name, &directory, &meta.Attr{}, false), "find /jobs/%s", name)
				w.mutex.Lock()
				w.observed["/jobs/"+name] = node{inode: directory}
				w.mutex.Unlock()
			}
			continue
		}
		must(status, "create /jobs/%s", name)
		w.record("/jobs/"+name, node{inode: directory})
		w.runJob(fs, job, directory)
		w.finished.Add(1)
	}
}

func (w *workload) runJob(fs meta.Meta, job int, directory meta.Ino) {
	ctx, name, size := meta.Background(), strconv.Itoa(job), uint32(1000+job)
	file := node{links: 1, xattr: name}
	var attr meta.Attr
	// Only a repeated call may return ifDone, which means that its first attempt took effect.
	step := func(action string, ifDone syscall.Errno, call func() syscall.Errno) {
		if status, repeated := w.determine(call); !repeated || status != ifDone {
			must(status, "%s file %d", action, job)
		}
	}
	step("create", syscall.EEXIST, func() syscall.Errno {
		return fs.Create(ctx, directory, "draft", 0o644, 0, syscall.O_EXCL, &file.inode, &attr)
	})
	for range 2 {
		slice := meta.Slice{Size: size, Len: size}
		step("allocate a slice for", 0, func() syscall.Errno {
			return fs.NewSlice(ctx, &slice.Id)
		})
		step("write", 0, func() syscall.Errno {
			return fs.Write(ctx, file.inode, 0, uint32(file.length), slice, time.Now())
		})
		file.slices = append(file.slices, slice)
		file.length += uint64(size)
	}
	step("set an attribute of", syscall.EEXIST, func() syscall.Errno {
		return fs.SetXattr(ctx, file.inode, xattrName, []byte(name), meta.XattrCreate)
	})
	must(fs.Close(ctx, file.inode), "close file %d", job)
	step("move", syscall.ENOENT, func() syscall.Errno {
		return fs.Rename(ctx, directory, "draft", w.done, name, meta.RenameNoReplace, new(meta.Ino), &attr)
	})
	switch job % 3 {
	case 0:
		step("delete", syscall.ENOENT, func() syscall.Errno {
			return fs.Unlink(ctx, w.done, name)
		})
		return
	case 1:
		step("link", syscall.EEXIST, func() syscall.Errno {
			return fs.Link(ctx, file.inode, directory, "link", &attr)
		})
		file.links++
		w.record("/jobs/"+name+"/link", file)
	}
	w.record("/done/"+name, file)
}

// determine repeats a call until its outcome is known. client-go reports a commit as undetermined if it loses the
// connection and then meets a write conflict, and JuiceFS turns that into EIO.
func (w *workload) determine(call func() syscall.Errno) (status syscall.Errno, repeated bool) {
	for status = call(); status == syscall.EIO; status = call() {
		repeated = true
		// A kill interrupts one call of each client.
		if limit := w.kills.Load() * clients; w.undetermined.Add(1) > limit {
			report.Fatalf("more than %d calls failed with EIO; see juicefs.log", limit)
		}
	}
	return status, repeated
}

// expected returns what the file system must contain. The clients must have stopped.
func (w *workload) expected() tree {
	all := maps.Clone(w.observed)
	maps.Copy(all, w.acknowledged)
	return all
}

func (w *workload) record(path string, created node) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if earlier, exists := w.acknowledged[path]; exists {
		report.Fatalf("%s was created twice, as inodes %d and %d", path, earlier.inode, created.inode)
	}
	w.acknowledged[path] = created
}

// awaitJobs returns once the clients have finished count more jobs.
func (w *workload) awaitJobs(count int64) {
	for goal := w.finished.Load() + count; w.finished.Load() < goal; {
		time.Sleep(10 * time.Millisecond)
	}
}
