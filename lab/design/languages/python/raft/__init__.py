"""The reference solution of the Raft design project. It makes the same host calls as the one in Rust."""
