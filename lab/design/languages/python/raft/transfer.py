"""Leader transfer (Raft thesis, section 3.10). While a transfer is in progress, the leader rejects proposals."""

from tinykv.eraftpb import MessageType
from tinykv.raft import ELECTION_TICKS

from .state import Leader, State, Transfer


def start(raft: State, leader: Leader, target: int) -> None:
    is_new = leader.transfer is None or leader.transfer.target != target
    if is_new and target in leader.followers:
        leader.transfer = Transfer(target)
        proceed(raft, leader, target)


def proceed(raft: State, leader: Leader, follower: int) -> None:
    """Tells `follower` to campaign if it is the target and has the whole log.

    Every heartbeat response repeats this, because the message may be lost.
    """
    is_target = leader.transfer is not None and leader.transfer.target == follower
    if is_target and leader.followers[follower].matched == raft.log.last_index:
        raft.queue(MessageType.MsgTimeoutNow, follower)


def tick(leader: Leader) -> None:
    if leader.transfer is not None:
        leader.transfer.ticks += 1
        if leader.transfer.ticks >= ELECTION_TICKS:
            leader.transfer = None
