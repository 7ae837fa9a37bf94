package raft

import "lab/tinykv"

// position is the place of an entry.
type position struct {
	term, index uint64
}

func positionOf(snapshot tinykv.Snapshot) position {
	return position{term: snapshot.Metadata.Term, index: snapshot.Metadata.Index}
}

// raftLog is the log in memory, and the part of it that has not been written yet.
type raftLog struct {
	snapshot  position
	entries   []tinykv.Entry // from the index after the snapshot's
	unwritten tinykv.Write
}

func (l *raftLog) last() position {
	if len(l.entries) == 0 {
		return l.snapshot
	}
	entry := l.entries[len(l.entries)-1]
	return position{term: entry.Term, index: entry.Index}
}

// term returns the term at an index, or 0 and false if the index is before the snapshot's or after the last.
func (l *raftLog) term(index uint64) (uint64, bool) {
	switch {
	case index < l.snapshot.index || index > l.last().index:
		return 0, false
	case index == l.snapshot.index:
		return l.snapshot.term, true
	default:
		return l.entry(index).Term, true
	}
}

func (l *raftLog) has(index, term uint64) bool {
	own, ok := l.term(index)
	return ok && own == term
}

func (l *raftLog) entry(index uint64) tinykv.Entry {
	return l.after(index - 1)[0]
}

// after returns a slice that is valid until the log changes.
func (l *raftLog) after(index uint64) []tinykv.Entry {
	return l.entries[index-l.snapshot.index:]
}

// lastPossibleMatch returns the highest index at which this log can match a log that has this term at this index.
func (l *raftLog) lastPossibleMatch(index, term uint64) uint64 {
	for index = min(index, l.last().index); ; index-- {
		if own, ok := l.term(index); !ok || own <= term {
			return index
		}
	}
}

// put puts an entry at its index, and deletes the entries that were there or after it.
func (l *raftLog) put(entry tinykv.Entry) {
	l.entries = append(l.entries[:entry.Index-l.snapshot.index-1], entry)
	l.unwritten.Entries = append(l.unwritten.Entries, entry)
}

// install replaces the log up to the snapshot's index, as the disk does.
func (l *raftLog) install(snapshot tinykv.Snapshot) {
	end := positionOf(snapshot)
	if l.has(end.index, end.term) {
		l.entries = l.after(end.index)
	} else {
		l.entries = nil
	}
	l.snapshot = end
	l.unwritten.Snapshot = &snapshot
}

func (l *raftLog) takeUnwritten() tinykv.Write {
	write := l.unwritten
	l.unwritten = tinykv.Write{}
	return write
}
