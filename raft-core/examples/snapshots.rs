//! A log does not grow for ever: each node drops what it has applied, and whoever needs that gets a snapshot instead.
//!
//! `cargo run -p raft-core --example snapshots`

mod group;

use group::{Group, Replica};
use raft_core::Result;

fn main() -> Result<()> {
    let mut group = Group::new(&[1, 2, 3])?;
    let leader = group.leader()?.raft.id();
    let late = if leader == 3 { 2 } else { 3 };

    group.cut_off.insert(late);
    for count in 1..=100 {
        group.put("count", &count.to_string())?;
    }
    for replica in group.replicas.values_mut() {
        compact(replica)?;
    }
    println!("the log of node {leader} starts at index {}", group.leader()?.raft.first_index());
    println!("the log of node {late} ends at index {}", group.replicas[&late].node.raft.last_index());
    assert!(group.replicas[&late].node.raft.last_index() + 1 < group.leader()?.raft.first_index());

    group.cut_off.clear();
    while group.replicas[&late].data.is_empty() {
        group.tick()?;
    }
    println!("node {late} restored a snapshot: count={}", group.replicas[&late].data["count"]);
    assert_eq!(group.replicas[&late].data, group.replicas[&leader].data);

    // Behind the snapshot it follows by the log again.
    group.put("count", "101")?;
    assert_eq!(group.replicas[&late].data["count"], "101");
    Ok(())
}

/// Keeps a snapshot of what is applied, and drops the entries that led there. Real stores keep the last few thousand, so that a node that
/// was away for a moment needs no snapshot.
fn compact(replica: &mut Replica) -> Result<()> {
    let applied = replica.node.raft.applied();
    replica.save_snapshot(applied)?;
    replica.node.mut_store().compact(applied);
    Ok(())
}

#[test]
fn a_node_catches_up_by_a_snapshot() -> Result<()> {
    main()
}
