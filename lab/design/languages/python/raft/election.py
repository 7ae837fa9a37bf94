"""Elections: the timer, requests for votes and their responses (Raft paper, sections 5.2 and 5.4.1)."""

from tinykv.eraftpb import Message, MessageType
from tinykv.raft import ELECTION_TICKS, Host

from . import replication
from .state import Candidate, Follower, Leader, State


def reset_timer(raft: State, host: Host) -> None:
    raft.election_ticks_left = ELECTION_TICKS + host.random(ELECTION_TICKS)


def tick(raft: State, host: Host) -> None:
    raft.election_ticks_left -= 1
    if raft.election_ticks_left <= 0:
        campaign(raft, host, b"")


def step_down(raft: State, host: Host) -> None:
    """Becomes a follower without a leader.

    A timer that runs is left alone, so that a candidate with an outdated log cannot delay the nodes that can win.
    """
    if isinstance(raft.role, Leader):
        reset_timer(raft, host)
    raft.role = Follower()


def campaign(raft: State, host: Host, context: bytes) -> None:
    if raft.id not in raft.voters:
        return
    raft.term, raft.vote = raft.term + 1, raft.id
    raft.role = Candidate()
    reset_timer(raft, host)
    for voter in raft.other_voters():
        request = raft.queue(MessageType.MsgRequestVote, voter)
        request.log_term, request.index = raft.log.last()
        request.context = context
    count_vote(raft, raft.id)


def handle_vote_request(raft: State, host: Host, request: Message) -> None:
    is_free = raft.vote in (0, request.from_)
    is_up_to_date = (request.log_term, request.index) >= raft.log.last()
    response = raft.queue(MessageType.MsgRequestVoteResponse, request.from_)
    if is_free and is_up_to_date:
        raft.vote = request.from_
        reset_timer(raft, host)
    else:
        response.reject = True


def count_vote(raft: State, voter: int) -> None:
    if isinstance(raft.role, Candidate):
        raft.role.votes.add(voter)
        if len(raft.role.votes & raft.voters) > len(raft.voters) // 2:
            replication.become_leader(raft)
