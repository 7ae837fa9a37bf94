//! Three nodes in one process elect a leader, agree on what is written, and go on without a node that is cut off.
//!
//! `cargo run -p raft-core --example three_nodes`

mod group;

use group::Group;
use raft_core::Result;

fn main() -> Result<()> {
    let mut group = Group::new(&[1, 2, 3])?;
    let first = group.leader()?.raft.id();
    group.put("colour", "green")?;
    println!("node {first} leads, and the colour is green");

    group.cut_off.insert(first);
    let second = group.leader()?.raft.id();
    group.put("colour", "blue")?;
    println!("node {first} is partitioned, node {second} leads, and the colour is blue");
    assert_ne!(first, second);
    assert_eq!(group.replicas[&first].data["colour"], "green", "it cannot know");

    // A heartbeat tells the leader that the node is back, and it sends what is missing.
    group.cut_off.clear();
    while group.replicas[&first].data["colour"] != "blue" {
        group.tick()?;
    }
    for (id, replica) in &group.replicas {
        println!("node {id}: colour={}", replica.data["colour"]);
        assert_eq!(replica.data["colour"], "blue");
    }
    Ok(())
}

#[test]
fn three_nodes_agree() -> Result<()> {
    main()
}
