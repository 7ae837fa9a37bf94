//! The playground: the cluster simulator in a browser. A user cuts links, crashes stores, and steps forwards and
//! backwards through the result.
//!
//! The web page (`page/`) keeps the list of all actions so far. It sends the whole list with each request, and receives
//! the state of the cluster after it. The simulation is deterministic: the same list gives the same state, byte for
//! byte. Stepping back is therefore a shorter list, and a shared link is the list in the page's URL.
//!
//! | File | Purpose |
//! |---|---|
//! | `action.rs` | the user's actions and their text form |
//! | `session.rs` | runs the new actions of a list, or replays all of it |
//! | `exports.rs` | the WebAssembly interface that the page calls: bytes in, bytes out |

mod action;
#[cfg(target_family = "wasm")]
mod exports;
mod session;

pub use action::{Action, NotUnderstood, Who};
pub use session::Session;
