//! The specification, and the rule that each invariant enforces unless its check names another.

use design_harness::Specification;

/// The rules of the Raft project and its finale.
pub const SPECIFICATION: Specification = Specification::new(
    &[
        include_str!("../../../../../docs/lab/design/raft-spec.md"),
        include_str!("../../../../../docs/lab/design/raft-spec-2.md"),
    ],
    &[
        ("D-COMMIT", "raft-127"),
        ("D-DISK", "raft-16"),
        ("D-PROPOSAL", "raft-53"),
        ("D-SNAPSHOT", "raft-73"),
        ("D-STABLE", "raft-49"),
        ("EFFICIENCY", "raft-123"),
        ("L-APPLY", "raft-69"),
        ("L-COMMIT", "raft-69"),
        ("L-CONF", "raft-122"),
        ("L-LEADER", "raft-48"),
        ("L-READ", "raft-121"),
        ("L-SNAPSHOT", "raft-76"),
        ("LOOP", "raft-129"),
        ("R-APPEND-ONLY", "raft-58"),
        ("R-APPLY-SAME", "raft-68"),
        ("R-COMMIT-QUORUM", "raft-67"),
        ("R-COMMIT-TERM", "raft-67"),
        ("R-COMPLETE", "raft-38"),
        ("R-CONF-ONE", "raft-100"),
        ("R-ELECT", "raft-124"),
        ("R-LOG-MATCH", "raft-126"),
        ("R-MONO", "raft-128"),
        ("R-READ", "raft-111"),
        ("R-TRUNCATE", "raft-58"),
        ("R-VOTE", "raft-124"),
        ("R-VOTE-QUORUM", "raft-32"),
        ("REPLAY", "raft-1"),
    ],
);
