"""A leader's replication: what it learns of each follower, what it sends next, and what is committed."""

from tinykv.eraftpb import Entry, Message, MessageType
from tinykv.raft import HEARTBEAT_TICKS, Host

from . import transfer
from .state import Leader, Progress, State

ROUND_BYTES = 8


def become_leader(raft: State) -> None:
    raft.role = Leader()
    track_voters(raft, raft.role)
    append(raft, Entry())


def track_voters(raft: State, leader: Leader) -> None:
    next_index = raft.log.last_index + 1
    leader.followers = {voter: leader.followers.get(voter) or Progress(next_index) for voter in raft.other_voters()}


def append(raft: State, entry: Entry) -> None:
    entry.term, entry.index = raft.term, raft.log.last_index + 1
    raft.log.put(entry)


def tick(raft: State, leader: Leader) -> None:
    leader.ticks_since_heartbeat += 1
    if leader.ticks_since_heartbeat >= HEARTBEAT_TICKS:
        leader.ticks_since_heartbeat = 0
        send_heartbeats(raft, leader)


def send_heartbeats(raft: State, leader: Leader) -> None:
    for to, progress in leader.followers.items():
        heartbeat = raft.queue(MessageType.MsgHeartbeat, to)
        # After `matched`, the follower's log may differ from this one.
        heartbeat.commit = min(raft.commit, progress.matched)
        if leader.reads:
            heartbeat.context = leader.read_round.to_bytes(ROUND_BYTES, "big")


def handle_heartbeat_response(raft: State, leader: Leader, response: Message) -> None:
    progress = leader.followers.get(response.from_)
    if progress is None:
        return
    if len(response.context) == ROUND_BYTES:
        progress.read_round = max(progress.read_round, int.from_bytes(response.context, "big"))
    if progress.is_probing or progress.matched < raft.log.last_index:
        progress.is_due = True
    transfer.proceed(raft, leader, response.from_)


def handle_append_response(raft: State, leader: Leader, response: Message) -> None:
    progress = leader.followers.get(response.from_)
    if progress is None:
        return
    if response.reject:
        is_for_earlier_probe = progress.is_probing and response.index != progress.next - 1
        if response.index > progress.matched and not is_for_earlier_probe:
            possible = raft.log.last_possible_match(response.reject_hint, response.log_term)
            progress.next = max(possible, progress.matched) + 1
            progress.is_probing = progress.is_due = True
    elif response.index > progress.matched:
        progress.matched = response.index
        progress.next = max(progress.next, response.index + 1)
        progress.is_probing = False
        transfer.proceed(raft, leader, response.from_)
    elif response.index == progress.next - 1:
        progress.is_probing = False


def majority_value(own: int, others: list[int]) -> int:
    """The highest value that a majority of the voters has reached."""
    return sorted([own, *others])[len(others) // 2]


def advance_commit(raft: State, leader: Leader) -> None:
    if raft.commit == raft.log.last_index:
        return
    durable_term, durable_index = raft.outbox.durable_end
    own = durable_index if durable_term == raft.term else 0
    index = majority_value(own, [progress.matched for progress in leader.followers.values()])
    if index > raft.commit and raft.log.term(index) == raft.term:
        raft.commit = index


def replicate(raft: State, leader: Leader, host: Host) -> None:
    """Sends each follower the entries, the commit index or the snapshot that it lacks."""
    for to, progress in leader.followers.items():
        has_news = progress.next <= raft.log.last_index or progress.sent_commit < raft.commit
        if progress.is_due or (has_news and not progress.is_probing):
            progress.is_due = False
            replicate_to(raft, host, to, progress)


def replicate_to(raft: State, host: Host, to: int, progress: Progress) -> None:
    index = progress.next - 1
    log_term = raft.log.term(index)
    if log_term is None:
        # If the snapshot is lost, the follower rejects the next probe, and gets another.
        message = raft.queue(MessageType.MsgSnapshot, to)
        message.snapshot = host.snapshot()
        progress.next = message.snapshot.metadata.index + 1
        progress.is_probing = True
    else:
        message = raft.queue(MessageType.MsgAppend, to)
        message.log_term, message.index = log_term, index
        message.entries = raft.log.after(index)
        message.commit = progress.sent_commit = raft.commit
        if not progress.is_probing:
            progress.next = raft.log.last_index + 1
