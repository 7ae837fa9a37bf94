//! The playground: the simulators in a browser. A user cuts links, crashes stores, and steps forwards and
//! backwards through the result.
//!
//! The web page (`page/`) keeps the list of all actions so far. It sends the whole list with each request, and receives
//! the state of the cluster after it. The simulation is deterministic: the same list gives the same state, byte for
//! byte. Stepping back is therefore a shorter list, and a shared link is the list in the page's URL.
//!
//! | File | Purpose |
//! |---|---|
//! | `scene.rs` | what the page needs of a simulator |
//! | `group.rs` | one Raft group, for projects 2AA and 2AB |
//! | `cluster.rs`, `action.rs` | a cluster and its commands, from project 2B on |
//! | `session.rs` | runs the new actions of a list, or replays all of it |
//! | `exports.rs` | the WebAssembly interface that the page calls: bytes in, bytes out |

#[cfg(feature = "cluster")]
mod action;
#[cfg(feature = "cluster")]
mod cluster;
#[cfg(target_family = "wasm")]
mod exports;
mod group;
mod scene;
mod session;

#[cfg(feature = "cluster")]
pub use action::{Action, Who};
pub use scene::NotUnderstood;
pub use session::Session;
