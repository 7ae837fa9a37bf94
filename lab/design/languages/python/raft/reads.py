"""ReadIndex (Raft thesis, section 6.4).

The leader numbers its rounds of heartbeats, and the number travels as their context. A read waits for the first round
that starts after it arrived. A read is dropped with the `Leader` that holds it.
"""

from tinykv.eraftpb import Entry, Message, MessageType
from tinykv.raft import Host

from . import replication
from .state import Follower, Leader, Read, State


def start(raft: State, context: bytes) -> None:
    if isinstance(raft.role, Leader):
        hold(raft.role, raft.id, context)
    elif isinstance(raft.role, Follower) and raft.role.leader is not None:
        request = raft.queue(MessageType.MsgReadIndex, raft.role.leader)
        request.entries = [Entry(data=context)]


def hold(leader: Leader, origin: int, context: bytes) -> None:
    leader.reads.append(Read(leader.read_round + 1, origin, context))


def handle_request(leader: Leader, request: Message) -> None:
    for entry in request.entries:
        hold(leader, request.from_, entry.data)


def handle_response(host: Host, response: Message) -> None:
    for entry in response.entries:
        host.read_ready(entry.data, response.index)


def serve(raft: State, leader: Leader, host: Host) -> None:
    """Responds to the reads whose round is confirmed, and starts a round if the others need one."""
    # Until this leader has committed in its term, an earlier one may have committed more than it knows.
    if not leader.reads or raft.log.term(raft.commit) != raft.term:
        return
    rounds = [progress.read_round for progress in leader.followers.values()]
    # The leader itself confirms even the round that has not started.
    confirmed = replication.majority_value(leader.read_round + 1, rounds)
    while leader.reads and leader.reads[0].round <= confirmed:
        read = leader.reads.popleft()
        if read.origin == raft.id:
            host.read_ready(read.context, raft.commit)
        else:
            response = raft.queue(MessageType.MsgReadIndexResp, read.origin)
            response.index = raft.commit
            response.entries = [Entry(data=read.context)]
    # Reads that arrive during a round share the next one.
    if leader.reads and leader.reads[0].round > leader.read_round:
        leader.read_round += 1
        replication.send_heartbeats(raft, leader)
