package rpc

import (
	"strings"

	"lab/tinykv"
)

const (
	dataPrefix    = "data/"
	sessionPrefix = "session/"
)

// store is the server. A command's effect and its response reach the disk in one write, before the response is sent.
type store struct {
	data map[string]*string
	// Each client's last response. A client has one command at a time, so it needs no earlier one.
	sessions map[uint32]response
}

func recoverStore(disk tinykv.Disk) *store {
	s := &store{data: map[string]*string{}, sessions: map[uint32]response{}}
	for name, contents := range disk {
		if key, ok := strings.CutPrefix(name, dataPrefix); ok {
			s.data[key] = &contents
		} else if client, ok := strings.CutPrefix(name, sessionPrefix); ok {
			s.sessions[decode[uint32](client)] = decode[response](contents)
		}
	}
	return s
}

func (s *store) Receive(host tinykv.ServerHost, client uint32, message string) {
	received := decode[request](message)
	if last, ok := s.sessions[client]; ok && received.Sequence <= last.Sequence {
		host.Send(client, encode(last))
		return
	}
	result, records := s.execute(received.Command)
	s.sessions[client] = response{Sequence: received.Sequence, Result: result}
	encoded := encode(s.sessions[client])
	records = append(records, tinykv.Record{Name: sessionPrefix + encode(client), Contents: &encoded})
	host.Write(records...)
	host.Send(client, encoded)
}

// execute returns the command's result, and the records that make its effect durable.
func (s *store) execute(command tinykv.Command) (*string, []tinykv.Record) {
	switch previous := s.data[command.Key]; command.Kind {
	case tinykv.Get:
		return previous, nil
	case tinykv.Put:
		return nil, s.set(command.Key, &command.Value)
	case tinykv.Delete:
		return nil, s.set(command.Key, nil)
	case tinykv.CompareAndSwap:
		if !equal(previous, command.Expected) {
			return previous, nil
		}
		return previous, s.set(command.Key, &command.Value)
	default:
		panic("the specification has no other command")
	}
}

func (s *store) set(key string, value *string) []tinykv.Record {
	if value == nil {
		delete(s.data, key)
	} else {
		s.data[key] = value
	}
	return []tinykv.Record{{Name: dataPrefix + key, Contents: value}}
}

func equal(a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}
