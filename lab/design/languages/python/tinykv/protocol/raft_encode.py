"""Checks Raft's types and converts them to JSON. `name` is what an error calls the value.

A test converts millions of values, and formatting them directly is faster than building dictionaries for `json.dumps`.
"""

from tinykv.eraftpb import (
    ConfChange,
    ConfChangeType,
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Snapshot,
    SnapshotMetadata,
)
from tinykv.protocol.values import binary, boolean, items, number, wrong_type
from tinykv.raft import Write


def message(value: object, name: str) -> str:
    if not isinstance(value, Message):
        raise wrong_type(value, name, "a Message")
    if not isinstance(value.msg_type, MessageType):
        raise wrong_type(value.msg_type, "Message.msg_type", "a MessageType")
    fields = (
        f'"msg_type":"{value.msg_type._name_}",'
        f'"to":{number(value.to, "Message.to")},'
        f'"from":{number(value.from_, "Message.from_")},'
        f'"term":{number(value.term, "Message.term")}'
    )
    # Most fields have their defaults. A test for truth would also skip a mistaken `None`.
    if value.log_term != 0:
        fields += f',"log_term":{number(value.log_term, "Message.log_term")}'
    if value.index != 0:
        fields += f',"index":{number(value.index, "Message.index")}'
    if value.commit != 0:
        fields += f',"commit":{number(value.commit, "Message.commit")}'
    if value.reject is not False:
        fields += f',"reject":{boolean(value.reject, "Message.reject")}'
    if value.reject_hint != 0:
        fields += f',"reject_hint":{number(value.reject_hint, "Message.reject_hint")}'
    if value.entries != []:
        fields += f',"entries":{entries(value.entries, "Message.entries")}'
    if value.context != b"":
        fields += f',"context":{binary(value.context, "Message.context")}'
    if value.snapshot is not None:
        fields += f',"snapshot":{snapshot(value.snapshot, "Message.snapshot")}'
    return f"{{{fields}}}"


def entries(value: object, name: str) -> str:
    item_name = f"an item of {name}"
    return f"[{','.join([entry(item, item_name) for item in items(value, name)])}]"


def entry(value: object, name: str) -> str:
    if not isinstance(value, Entry):
        raise wrong_type(value, name, "an Entry")
    position = f'"term":{number(value.term, "Entry.term")},"index":{number(value.index, "Entry.index")}'
    if value.entry_type is EntryType.EntryNormal:
        if value.change is not None:
            raise ValueError("an Entry with a `change` needs entry_type=EntryType.EntryConfChange")
        return f'{{{position},"data":{binary(value.data, "Entry.data")}}}'
    if not isinstance(value.entry_type, EntryType):
        raise wrong_type(value.entry_type, "Entry.entry_type", "an EntryType")
    if value.data != b"":
        raise ValueError("an EntryConfChange has no `data`: put the ConfChange itself into Entry.change")
    change = conf_change(value.change, "Entry.change of an EntryConfChange")
    return f'{{"entry_type":"EntryConfChange",{position},"change":{change}}}'


def conf_change(value: object, name: str) -> str:
    if not isinstance(value, ConfChange):
        raise wrong_type(value, name, "a ConfChange")
    if not isinstance(value.change_type, ConfChangeType):
        raise wrong_type(value.change_type, "ConfChange.change_type", "a ConfChangeType")
    return (
        f'{{"change_type":"{value.change_type.name}",'
        f'"node_id":{number(value.node_id, "ConfChange.node_id")},'
        f'"id":{number(value.id, "ConfChange.id")},'
        f'"context":{binary(value.context, "ConfChange.context")}}}'
    )


def hard_state(value: object, name: str) -> str:
    if not isinstance(value, HardState):
        raise wrong_type(value, name, "a HardState")
    return (
        f'{{"term":{number(value.term, "HardState.term")},'
        f'"vote":{number(value.vote, "HardState.vote (0 for no vote)")},'
        f'"commit":{number(value.commit, "HardState.commit")}}}'
    )


def snapshot(value: object, name: str) -> str:
    if not isinstance(value, Snapshot):
        raise wrong_type(value, name, "a Snapshot")
    data = binary(value.data, "Snapshot.data")
    return f'{{"data":{data},"metadata":{metadata(value.metadata, "Snapshot.metadata")}}}'


def metadata(value: object, name: str) -> str:
    if not isinstance(value, SnapshotMetadata):
        raise wrong_type(value, name, "a SnapshotMetadata")
    return (
        f'{{"index":{number(value.index, "SnapshotMetadata.index")},'
        f'"term":{number(value.term, "SnapshotMetadata.term")},'
        f'"conf_state":{conf_state(value.conf_state, "SnapshotMetadata.conf_state")}}}'
    )


def conf_state(value: object, name: str) -> str:
    if not isinstance(value, ConfState):
        raise wrong_type(value, name, "a ConfState")
    voters = [number(voter, "an item of ConfState.voters") for voter in items(value.voters, "ConfState.voters")]
    return f'{{"voters":[{",".join(voters)}]}}'


def write(value: object, name: str) -> str:
    if not isinstance(value, Write):
        raise wrong_type(value, name, "a Write")
    fields = f'"entries":{entries(value.entries, "Write.entries")}'
    if value.hard_state is not None:
        fields += f',"hard_state":{hard_state(value.hard_state, "Write.hard_state")}'
    if value.snapshot is not None:
        fields += f',"snapshot":{snapshot(value.snapshot, "Write.snapshot")}'
    return f"{{{fields}}}"
