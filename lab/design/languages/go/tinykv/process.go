package tinykv

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
)

const (
	// With Go's default of 1 GB, an endless recursion would look like a hang or a lack of memory.
	maxStackBytes = 32 << 20
	maxFrames     = 16
)

// protocolOutput is the real standard output.
var protocolOutput = os.Stdout

// This runs before the initialisers of a solution, so that even they can use fmt.Println.
func init() {
	os.Stdout = os.Stderr
}

// run connects to the tester, and ends the process with a short report if the session panics.
func run(session func(*connection)) {
	runtime.GOMAXPROCS(1) // the two sides take turns, so further threads would only cost wake-ups
	debug.SetMaxStack(maxStackBytes)
	debug.SetGCPercent(400) // the heap is small, and nearly all garbage
	defer func() {
		if cause := recover(); cause != nil {
			fmt.Fprintf(os.Stderr, "panic: %v\n%s", cause, solutionFrames())
			os.Exit(2)
		}
	}()
	session(newConnection(os.Stdin, protocolOutput))
}

// solutionFrames formats the stack, innermost call first, without the frames of the runtime and the given code.
func solutionFrames() string {
	callers := make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	var text strings.Builder
	for {
		frame, more := frames.Next()
		pkg, _, _ := strings.Cut(frame.Function, ".")
		if pkg != "runtime" && pkg != "lab/tinykv" && !strings.HasPrefix(frame.Function, "main.main") {
			fmt.Fprintf(&text, "  %s:%d in %s\n", frame.File, frame.Line, frame.Function)
		}
		if !more {
			return text.String()
		}
	}
}
