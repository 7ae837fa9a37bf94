// Field-by-field conversions between the project's types and the library's.

package main

import (
	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"lab/tinykv"
)

var (
	messageTypesToEtcd = map[tinykv.MessageType]pb.MessageType{
		tinykv.MsgRequestVote:            pb.MsgVote,
		tinykv.MsgRequestVoteResponse:    pb.MsgVoteResp,
		tinykv.MsgHeartbeat:              pb.MsgHeartbeat,
		tinykv.MsgHeartbeatResponse:      pb.MsgHeartbeatResp,
		tinykv.MsgRequestPreVote:         pb.MsgPreVote,
		tinykv.MsgRequestPreVoteResponse: pb.MsgPreVoteResp,
		tinykv.MsgAppend:                 pb.MsgApp,
		tinykv.MsgAppendResponse:         pb.MsgAppResp,
		tinykv.MsgSnapshot:               pb.MsgSnap,
		tinykv.MsgTimeoutNow:             pb.MsgTimeoutNow,
		tinykv.MsgReadIndex:              pb.MsgReadIndex,
		tinykv.MsgReadIndexResp:          pb.MsgReadIndexResp,
	}
	changeTypesToEtcd = map[tinykv.ConfChangeType]pb.ConfChangeType{
		tinykv.AddNode:    pb.ConfChangeAddNode,
		tinykv.RemoveNode: pb.ConfChangeRemoveNode,
	}
	messageTypesFromEtcd = invert(messageTypesToEtcd)
	changeTypesFromEtcd  = invert(changeTypesToEtcd)
)

// swapID converts a node id in either direction. The library reserves the two highest ids, so they trade places with
// two that no test uses.
func swapID(id uint64) uint64 {
	const bit = 1 << 62
	if raft.IsLocalMsgTarget(id | bit) {
		return id ^ bit
	}
	return id
}

func messageToEtcd(m tinykv.Message) *pb.Message {
	return &pb.Message{
		Type:       new(messageTypesToEtcd[m.MsgType]),
		To:         new(swapID(m.To)),
		From:       new(swapID(m.From)),
		Term:       &m.Term,
		LogTerm:    &m.LogTerm,
		Index:      &m.Index,
		Entries:    convertAll(m.Entries, entryToEtcd),
		Commit:     &m.Commit,
		Reject:     &m.Reject,
		RejectHint: &m.RejectHint,
		Context:    m.Context,
		Snapshot:   snapshotToEtcd(m.Snapshot),
	}
}

func messageFromEtcd(m *pb.Message) tinykv.Message {
	return tinykv.Message{
		MsgType:    messageTypesFromEtcd[m.GetType()],
		To:         swapID(m.GetTo()),
		From:       swapID(m.GetFrom()),
		Term:       m.GetTerm(),
		LogTerm:    m.GetLogTerm(),
		Index:      m.GetIndex(),
		Entries:    convertAll(m.Entries, entryFromEtcd),
		Commit:     m.GetCommit(),
		Reject:     m.GetReject(),
		RejectHint: m.GetRejectHint(),
		Context:    m.Context,
		Snapshot:   snapshotFromEtcd(m.Snapshot),
	}
}

func entryToEtcd(e tinykv.Entry) *pb.Entry {
	if e.EntryType == tinykv.EntryNormal {
		return &pb.Entry{Term: &e.Term, Index: &e.Index, Data: e.Data}
	}
	data, err := proto.Marshal(changeToEtcd(*e.Change))
	check(err)
	return &pb.Entry{Type: new(pb.EntryConfChange), Term: &e.Term, Index: &e.Index, Data: data}
}

func entryFromEtcd(e *pb.Entry) tinykv.Entry {
	entry := tinykv.Entry{Term: e.GetTerm(), Index: e.GetIndex(), Data: e.Data}
	if e.GetType() == pb.EntryConfChange {
		var change pb.ConfChange
		check(proto.Unmarshal(e.Data, &change))
		entry.EntryType, entry.Data, entry.Change = tinykv.EntryConfChange, nil, changeFromEtcd(&change)
	}
	return entry
}

func changeToEtcd(c tinykv.ConfChange) *pb.ConfChange {
	kind := changeTypesToEtcd[c.ChangeType]
	return &pb.ConfChange{Type: &kind, NodeId: new(swapID(c.NodeID)), Id: &c.ID, Context: c.Context}
}

func changeFromEtcd(c *pb.ConfChange) *tinykv.ConfChange {
	kind := changeTypesFromEtcd[c.GetType()]
	return &tinykv.ConfChange{ChangeType: kind, NodeID: swapID(c.GetNodeId()), ID: c.GetId(), Context: c.Context}
}

func snapshotToEtcd(s *tinykv.Snapshot) *pb.Snapshot {
	if s == nil {
		return nil
	}
	return &pb.Snapshot{Data: s.Data, Metadata: &pb.SnapshotMetadata{
		Index:     &s.Metadata.Index,
		Term:      &s.Metadata.Term,
		ConfState: &pb.ConfState{Voters: convertAll(s.Metadata.ConfState.Voters, swapID)},
	}}
}

func snapshotFromEtcd(s *pb.Snapshot) *tinykv.Snapshot {
	if s == nil {
		return nil
	}
	return &tinykv.Snapshot{Data: s.Data, Metadata: tinykv.SnapshotMetadata{
		Index:     s.Metadata.GetIndex(),
		Term:      s.Metadata.GetTerm(),
		ConfState: tinykv.ConfState{Voters: convertAll(s.Metadata.ConfState.Voters, swapID)},
	}}
}

func convertAll[From, To any](values []From, convert func(From) To) []To {
	converted := make([]To, len(values))
	for i, value := range values {
		converted[i] = convert(value)
	}
	return converted
}

func invert[K, V comparable](pairs map[K]V) map[V]K {
	inverse := map[V]K{}
	for key, value := range pairs {
		inverse[value] = key
	}
	return inverse
}
