"""A follower's handling of its leader's entries, heartbeats and snapshots (Raft paper, sections 5.3 and 7)."""

from tinykv.eraftpb import Message, MessageType
from tinykv.raft import Host

from .state import State


def handle_append(raft: State, append: Message) -> None:
    response = raft.queue(MessageType.MsgAppendResponse, append.from_)
    if append.index < raft.commit:
        # Committed entries match the leader's, and may be compacted here.
        response.index = raft.commit
    elif raft.log.term(append.index) != append.log_term:
        response.reject = True
        response.index = append.index
        response.reject_hint = raft.log.last_possible_match(append.index, append.log_term)
        response.log_term = raft.log.term(response.reject_hint) or 0
    else:
        for entry in append.entries:
            # A delayed message must not delete the entries that came after it.
            if raft.log.term(entry.index) != entry.term:
                raft.log.put(entry)
        response.index = append.index + len(append.entries)
        raft.commit = max(raft.commit, min(append.commit, response.index))


def handle_heartbeat(raft: State, heartbeat: Message) -> None:
    raft.commit = max(raft.commit, heartbeat.commit)
    response = raft.queue(MessageType.MsgHeartbeatResponse, heartbeat.from_)
    response.context = heartbeat.context


def handle_snapshot(raft: State, host: Host, message: Message) -> None:
    snapshot = message.snapshot
    assert snapshot is not None, "MsgSnapshot has no snapshot"
    if snapshot.metadata.index > raft.commit:
        raft.commit = raft.applied = snapshot.metadata.index
        raft.voters = set(snapshot.metadata.conf_state.voters)
        raft.log.install(snapshot)
        host.restore(snapshot)
    response = raft.queue(MessageType.MsgAppendResponse, message.from_)
    response.index = raft.commit
