"""Writes the node's state, syncs it, and holds each message until the state that it depends on is durable.

Writes that need a sync are numbered from 1. At most one sync is in progress, and the next one covers all writes that
were made in the meantime (group commit).
"""

from tinykv.eraftpb import HardState, Message, MessageType
from tinykv.raft import Host, Write

from .log import Log, Position


class Outbox:
    def __init__(self, written: HardState) -> None:
        self.written = written
        self.last_write = 0
        # The last write that changed the term or the vote.
        self.vote_write = 0
        self.durable_write = 0
        # The end of the log when the sync in progress started, and when the last completed one did.
        self.syncing: Position | None = None
        self.durable_end: Position = (0, 0)
        # The messages of the current input.
        self.queued: list[Message] = []
        # Messages with the write that each waits for.
        self.held: list[tuple[int, Message]] = []

    def synced(self, write: int) -> None:
        assert self.syncing is not None, "no sync is in progress"
        self.durable_write = write
        self.durable_end, self.syncing = self.syncing, None

    def flush(self, host: Host, log: Log, term: int, vote: int, commit: int) -> None:
        vote_changed = term != self.written.term or vote != self.written.vote
        if vote_changed or log.unwritten_snapshot is not None or log.unwritten_entries:
            # The commit index needs no write of its own. It goes with the entries, so a log with two conf changes
            # always comes with the knowledge that the first is committed.
            self.written = HardState(term, vote, commit)
            host.write(Write(self.written, log.unwritten_snapshot, log.unwritten_entries))
            log.unwritten_snapshot, log.unwritten_entries = None, []
            self.last_write += 1
        if vote_changed:
            self.vote_write = self.last_write
        if self.syncing is None and self.durable_write < self.last_write:
            self.syncing = log.last()
            host.sync(self.last_write)
        if self.queued or self.held:
            self.send_ready(host)

    def send_ready(self, host: Host) -> None:
        waiting, self.held = self.held, []
        for message in self.queued:
            # A leader's entries leave while its own disk syncs them.
            depends_on_log = message.msg_type is MessageType.MsgAppendResponse
            waiting.append((self.last_write if depends_on_log else self.vote_write, message))
        self.queued.clear()
        for write, message in waiting:
            if write <= self.durable_write:
                host.send(message)
            else:
                self.held.append((write, message))
