package tinykv

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
)

const (
	protocolVersion = 1
	bufferSize      = 64 << 10
)

// connection exchanges JSON lines with the tester. It flushes its output before it waits for input.
//
// Its methods panic on an error: a program cannot continue without the tester, and hosts return no errors.
type connection struct {
	input   *bufio.Scanner
	output  *bufio.Writer
	encoder *json.Encoder
}

// result is the line that ends a call or a host call.
type result[T any] struct {
	Op    string `json:"op"`
	Value T      `json:"value,omitempty"`
}

// flushingReader flushes the output before each read, and so only once for lines that arrive together.
type flushingReader struct {
	input  io.Reader
	output *bufio.Writer
}

func (r flushingReader) Read(buffer []byte) (int, error) {
	check("write to the tester", r.output.Flush())
	return r.input.Read(buffer)
}

func newConnection(input io.Reader, output io.Writer) *connection {
	writer := bufio.NewWriterSize(output, bufferSize)
	scanner := bufio.NewScanner(flushingReader{input, writer})
	scanner.Buffer(make([]byte, bufferSize), math.MaxInt) // one line can hold a whole log
	return &connection{input: scanner, output: writer, encoder: json.NewEncoder(writer)}
}

// read decodes the next line. It returns false at the end of the input.
func (c *connection) read(line any) bool {
	if !c.input.Scan() {
		check("read from the tester", c.input.Err())
		return false
	}
	check("decode the tester's line", json.Unmarshal(c.input.Bytes(), line))
	return true
}

func (c *connection) write(line any) {
	check("write to the tester", c.encoder.Encode(line))
}

// request makes a host call that has a result.
func request[T any](c *connection, hostCall any) T {
	c.write(hostCall)
	var response result[T]
	if !c.read(&response) || response.Op != "return" {
		panic("the tester did not return from a host call")
	}
	return response.Value
}

// serve responds to calls until the input ends. The handler returns a call's result, or nil if it has none.
func serve[Call any](c *connection, project string, handle func(*Call) any) {
	var hello struct {
		Project string `json:"project"`
	}
	if !c.read(&hello) {
		return
	}
	if hello.Project != project {
		panic(fmt.Sprintf("this program implements the project %q, but the tests are for %q", project, hello.Project))
	}
	c.write(result[int]{"return", protocolVersion})
	for {
		// Decoding into a used value would overwrite the slices that nodes have kept.
		var call Call
		if !c.read(&call) {
			return
		}
		if value := handle(&call); value != nil {
			c.write(result[any]{"return", value})
		} else {
			// Most calls end with this line, so it bypasses the encoder.
			_, err := c.output.WriteString(`{"op":"return"}` + "\n")
			check("write to the tester", err)
		}
	}
}

func check(action string, err error) {
	if err != nil {
		panic(fmt.Errorf("cannot %s: %w", action, err))
	}
}

func unknownCall(op string) string {
	return fmt.Sprintf("unknown call %q; use the tester that belongs to this handout", op)
}

// notNil reports a nil node when it starts. Its first call would panic without a frame of the solution.
func notNil[T any](function string, node T) T {
	if any(node) == nil {
		panic(function + " returned nil; return your implementation")
	}
	return node
}
