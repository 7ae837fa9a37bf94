"""The log in memory, and the part of it that has not been written yet.

Invariant: `entries` has the indexes from `snapshot_index + 1` to `last_index`.
"""

from tinykv.eraftpb import Entry, Snapshot

Position = tuple[int, int]
"""An entry's term and index. The order is that of the paper's "at least as up to date"."""


class Log:
    def __init__(self, snapshot: Snapshot, entries: list[Entry]) -> None:
        self.snapshot_index = snapshot.metadata.index
        self.snapshot_term = snapshot.metadata.term
        self.entries = entries
        self.last_index = self.snapshot_index + len(entries)
        self.unwritten_snapshot: Snapshot | None = None
        self.unwritten_entries: list[Entry] = []

    def last(self) -> Position:
        return self.entries[-1].term if self.entries else self.snapshot_term, self.last_index

    def term(self, index: int) -> int | None:
        """The term at `index`, unless the index is before the snapshot's or after the last."""
        if self.snapshot_index < index <= self.last_index:
            return self.entry(index).term
        return self.snapshot_term if index == self.snapshot_index else None

    def entry(self, index: int) -> Entry:
        assert index > self.snapshot_index, "the entry is compacted"
        return self.entries[index - self.snapshot_index - 1]

    def after(self, index: int) -> list[Entry]:
        assert index >= self.snapshot_index, "the entries are compacted"
        return self.entries[index - self.snapshot_index :]

    def last_possible_match(self, index: int, term: int) -> int:
        """The highest index at which this log can match a log that has `term` at `index`."""
        index = min(index, self.last_index)
        while (own := self.term(index)) is not None and own > term:
            index -= 1
        return index

    def put(self, entry: Entry) -> None:
        """Puts an entry at its index, and deletes the entries that were there or after it."""
        self.entries[entry.index - self.snapshot_index - 1 :] = [entry]
        self.last_index = entry.index
        self.unwritten_entries.append(entry)

    def install(self, snapshot: Snapshot) -> None:
        """Replaces the log up to the snapshot's index, as the disk does."""
        index, term = snapshot.metadata.index, snapshot.metadata.term
        self.entries = self.after(index) if self.term(index) == term else []
        self.snapshot_index, self.snapshot_term = index, term
        self.last_index = index + len(self.entries)
        self.unwritten_snapshot = snapshot
