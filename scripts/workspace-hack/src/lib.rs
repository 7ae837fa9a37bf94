//! Makes `cargo build`, `cargo test` and `cargo test --workspace` share their compiled crates. It has no code.
//!
//! Cargo compiles a dependency, and all that depends on it, once for each set of features. As a default member, this
//! crate requests the features that otherwise only tests or other members would add. `make lint` names a missing one.
//!
//! Invariant: nothing depends on this crate, so a build that selects the programs with `-p` has no test features.
