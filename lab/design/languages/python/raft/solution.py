"""The node's inputs.

Every input changes the state in memory and queues messages. `Raft.finish` then does what follows from the new state: it
commits, applies, replicates, writes and sends. So no handler has to know when a message may leave.
"""

from tinykv.eraftpb import ConfChange, Entry, EntryType, Message, MessageType
from tinykv.raft import CAMPAIGN_TRANSFER, Host, Node, Stored

from . import election, follower, membership, reads, replication, transfer
from .state import Follower, Leader, State

FROM_LEADER = (MessageType.MsgHeartbeat, MessageType.MsgAppend, MessageType.MsgSnapshot)


def start(node_id: int, stored: Stored, host: Host) -> Node:
    """Starts or restarts the node `node_id` from the contents of its disk."""
    raft = Raft(node_id, stored)
    election.reset_timer(raft, host)
    raft.finish(host)
    return raft


class Raft(State, Node):
    def tick(self, host: Host) -> None:
        if isinstance(self.role, Leader):
            transfer.tick(self.role)
            replication.tick(self, self.role)
        else:
            election.tick(self, host)
        self.finish(host)

    def receive(self, host: Host, message: Message) -> None:
        if message.term > self.term:
            self.term, self.vote = message.term, 0
            election.step_down(self, host)
        has_no_term = message.term == 0 and message.msg_type is MessageType.MsgReadIndex
        if message.term == self.term or has_no_term:
            self.dispatch(host, message)
        elif message.msg_type in FROM_LEADER:
            # The term of this response makes a deposed leader step down.
            self.queue(MessageType.MsgAppendResponse, message.from_)
        self.finish(host)

    def synced(self, host: Host, token: int) -> None:
        self.outbox.synced(token)
        self.finish(host)

    def propose(self, host: Host, data: bytes) -> int | None:
        return self.propose_entry(host, Entry(data=data))

    def compact(self, host: Host) -> None:
        if self.applied > self.log.snapshot_index:
            self.log.install(host.snapshot())
            self.finish(host)

    def transfer_leader(self, host: Host, target: int) -> None:
        if isinstance(self.role, Leader):
            transfer.start(self, self.role, target)
        self.finish(host)

    def propose_conf_change(self, host: Host, change: ConfChange) -> int | None:
        if membership.has_pending_change(self):
            return None
        return self.propose_entry(host, Entry(entry_type=EntryType.EntryConfChange, change=change))

    def read(self, host: Host, context: bytes) -> None:
        reads.start(self, context)
        self.finish(host)

    def propose_entry(self, host: Host, entry: Entry) -> int | None:
        if not isinstance(self.role, Leader) or self.role.transfer is not None:
            return None
        replication.append(self, entry)
        self.finish(host)
        return entry.index

    def dispatch(self, host: Host, message: Message) -> None:
        """Handles a message of the current term."""
        if message.msg_type in FROM_LEADER:
            self.role = Follower(message.from_)
            election.reset_timer(self, host)
        match message.msg_type:
            case MessageType.MsgAppend:
                follower.handle_append(self, message)
            case MessageType.MsgAppendResponse if isinstance(self.role, Leader):
                replication.handle_append_response(self, self.role, message)
            case MessageType.MsgHeartbeat:
                follower.handle_heartbeat(self, message)
            case MessageType.MsgHeartbeatResponse if isinstance(self.role, Leader):
                replication.handle_heartbeat_response(self, self.role, message)
            case MessageType.MsgRequestVote:
                election.handle_vote_request(self, host, message)
            case MessageType.MsgRequestVoteResponse if not message.reject:
                election.count_vote(self, message.from_)
            case MessageType.MsgSnapshot:
                follower.handle_snapshot(self, host, message)
            case MessageType.MsgTimeoutNow if isinstance(self.role, Follower):
                election.campaign(self, host, CAMPAIGN_TRANSFER)
            case MessageType.MsgReadIndex if isinstance(self.role, Leader):
                reads.handle_request(self.role, message)
            case MessageType.MsgReadIndexResp:
                reads.handle_response(host, message)

    def finish(self, host: Host) -> None:
        if isinstance(self.role, Leader):
            replication.advance_commit(self, self.role)
        while self.applied < self.commit:
            self.applied += 1
            entry = self.log.entry(self.applied)
            host.apply(entry)
            if entry.change is not None:
                membership.apply_change(self, host, entry.change)
        if isinstance(self.role, Leader):
            reads.serve(self, self.role, host)
            replication.replicate(self, self.role, host)
        self.outbox.flush(host, self.log, self.term, self.vote, self.commit)
