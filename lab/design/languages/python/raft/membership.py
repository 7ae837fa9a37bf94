"""Conf changes: one voter at a time, in force when the entry is applied.

Every input ends with all committed entries applied, so this node never campaigns with an outdated configuration.
"""

from tinykv.eraftpb import ConfChange, ConfChangeType
from tinykv.raft import Host

from . import election, replication
from .state import Leader, State


def has_pending_change(raft: State) -> bool:
    return any(entry.change is not None for entry in raft.log.after(raft.applied))


def apply_change(raft: State, host: Host, change: ConfChange) -> None:
    if change.change_type is ConfChangeType.RemoveNode:
        raft.voters.discard(change.node_id)
    else:
        raft.voters.add(change.node_id)
    if raft.id not in raft.voters:
        if isinstance(raft.role, Leader):
            # The last heartbeats tell the remaining voters that the removal is committed.
            replication.send_heartbeats(raft, raft.role)
        election.step_down(raft, host)
    elif isinstance(raft.role, Leader):
        replication.track_voters(raft, raft.role)
        # A smaller majority may have acknowledged more.
        replication.advance_commit(raft, raft.role)
