//! The members of a group change while it works: a node joins, gets the data, and takes the place of the leader.
//!
//! `cargo run -p raft-core --example membership`

mod group;

use group::Group;
use raft_core::Result;
use raft_core::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

fn main() -> Result<()> {
    let mut group = Group::new(&[1, 2, 3])?;
    group.put("colour", "green")?;
    let old = group.leader()?.raft.id();
    show(&mut group, "initial group")?;

    // A newcomer is a learner first. It gets a snapshot and the log, and nobody waits for it: it has no vote yet.
    group.start(4, &[])?;
    change(&mut group, &[(ConfChangeType::AddLearnerNode, 4)])?;
    while group.replicas[&4].data.is_empty() {
        group.tick()?;
    }
    show(&mut group, "node 4 has the data")?;

    // Who is about to leave hands over first; otherwise the group would wait for an election timeout.
    let next = if old == 1 { 2 } else { 1 };
    group.leader()?.transfer_leader(next)?;
    group.settle()?;
    assert_eq!(group.leader()?.raft.id(), next);

    // Two changes at once lead through a joint configuration, which the leader leaves by itself. At no time are there fewer than three voters.
    change(&mut group, &[(ConfChangeType::AddNode, 4), (ConfChangeType::RemoveNode, old)])?;
    show(&mut group, &format!("node 4 has replaced node {old}"))?;
    let configuration = group.leader()?.raft.tracker().configuration().clone();
    assert!(
        !configuration.is_joint() && configuration.members().contains(&4) && !configuration.members().contains(&old)
    );

    group.put("colour", "blue")?;
    assert_eq!(group.replicas[&4].data["colour"], "blue");
    assert_eq!(group.replicas[&old].data["colour"], "green", "nobody tells a node that has left");
    Ok(())
}

/// Changes the members. Each node puts the change into force when it applies the entry: see `Replica::apply`.
fn change(group: &mut Group, changes: &[(ConfChangeType, u64)]) -> Result<()> {
    let single =
        |(kind, node_id): &(ConfChangeType, u64)| ConfChangeSingle { change_type: *kind as i32, node_id: *node_id };
    let change = ConfChangeV2 { changes: changes.iter().map(single).collect(), ..ConfChangeV2::default() };
    group.leader()?.propose_conf_change("".into(), change)?;
    group.settle()
}

fn show(group: &mut Group, what: &str) -> Result<()> {
    let raft = &group.leader()?.raft;
    println!("{what}: node {} leads, {}", raft.id(), raft.tracker().configuration());
    Ok(())
}

#[test]
fn members_change() -> Result<()> {
    main()
}
