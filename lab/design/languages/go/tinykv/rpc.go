package tinykv

// CommandKind says what a [Command] does.
type CommandKind string

const (
	// Get returns the key's value, or nil if the key is absent.
	Get CommandKind = "get"
	// Put sets the key's value. It returns nil.
	Put CommandKind = "put"
	// Delete makes the key absent. It returns nil.
	Delete CommandKind = "delete"
	// CompareAndSwap sets the value if the key holds Expected. Either way, it returns what the key held before.
	CompareAndSwap CommandKind = "compare_and_swap"
)

// Command is what an application asks of the store. Package encoding/json can encode it.
type Command struct {
	Kind CommandKind `json:"kind"`
	Key  string      `json:"key"`
	// Expected is the value that a CompareAndSwap expects, or nil if it expects the key to be absent.
	Expected *string `json:"expected,omitempty"`
	// Value is the new value of a Put or a CompareAndSwap.
	Value string `json:"value,omitempty"`
}

// Disk is the server's disk: the contents of each record, by name. You choose both. A new disk is empty.
type Disk map[string]string

// Record is a change to one record of the [Disk]. Both strings must be valid UTF-8.
type Record struct {
	Name string
	// Contents is the record's new contents, or nil to delete the record.
	Contents *string
}

// StartClient creates a client.
type StartClient func() Client

// StartServer starts or restarts the server from the contents of its disk. The map is a copy.
type StartServer func(disk Disk) Server

// Client is the library through which one application uses the store.
type Client interface {
	// Submit submits the application's next command. Its previous one has completed.
	Submit(host ClientHost, command Command)

	// Receive delivers a message from the server.
	Receive(host ClientHost, message string)

	// Tick reports that 10 ms have passed. In milestone 1 there is nothing to do.
	Tick(host ClientHost)
}

// ClientHost is everything that a client can do to its surroundings. The tests implement it.
type ClientHost interface {
	// Send sends a message, which must be valid UTF-8, to the server. The network may lose, delay, duplicate or
	// reorder it.
	Send(message string)

	// Complete gives the application the result of its command.
	Complete(result *string)
}

// Server is the key-value store.
type Server interface {
	// Receive delivers a message from the client with this id.
	Receive(host ServerHost, client uint32, message string)
}

// ServerHost is everything that the server can do to its surroundings. The tests implement it. The server can crash
// before or after any of these calls.
type ServerHost interface {
	// Send sends a message to a client, over the same network.
	Send(client uint32, message string)

	// Write sets or deletes the records, in order. The write is atomic, and durable on return.
	Write(records ...Record)
}
