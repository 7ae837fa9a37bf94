//! The playground: the simulator in a browser, where a person cuts links, crashes stores and goes through what follows, step by step, forwards and
//! backwards.
//!
//! The page (`page/`) keeps the list of all that was done. It hands over the whole list each time, and is told what the cluster looks like after it:
//! the same list gives the same cluster, to the byte. So a step back is a shorter list, and a link to a moment is the list in the page's address.
//!
//! | file | what it does |
//! |---|---|
//! | `action.rs` | what a person can do, in words |
//! | `session.rs` | does what is new in a list, or all of it again |
//! | `exports.rs` | what the page calls: bytes in, bytes out |

mod action;
#[cfg(target_family = "wasm")]
mod exports;
mod session;

pub use action::{Action, NotUnderstood, Who};
pub use session::Session;
