package tinykv_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"lab/tinykv"
)

func printAndPanic(_ uint64, stored tinykv.Stored, _ tinykv.Host) tinykv.Node {
	fmt.Println("starting")
	fmt.Println(stored.Entries[0])
	return nil
}

func TestPrintsAndPanicsGoToStandardError(t *testing.T) {
	if os.Getenv("IS_PROGRAM") != "" {
		tinykv.ServeRaft(printAndPanic)
		return
	}
	var stdout, stderr strings.Builder
	program := exec.Command(os.Args[0], "-test.run", t.Name())
	program.Env = append(os.Environ(), "IS_PROGRAM=1")
	program.Stdin = strings.NewReader(`{"op":"hello","project":"raft"}` + "\n" + `{"op":"start","stored":{}}`)
	program.Stdout, program.Stderr = &stdout, &stderr
	if err := program.Run(); program.ProcessState.ExitCode() != 2 {
		t.Errorf("got %v, want exit status 2", err)
	}
	if stdout.String() != `{"op":"return","value":1}`+"\n" {
		t.Errorf("standard output has more than the response to hello:\n%s", &stdout)
	}
	want := regexp.MustCompile(`^starting\npanic: .*index out of range.*\n.*process_test.go:\d+ in .*printAndPanic\n`)
	if !want.MatchString(stderr.String()) {
		t.Errorf("standard error does not match %s:\n%s", want, &stderr)
	}
}
