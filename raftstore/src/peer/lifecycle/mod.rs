//! The creation and the destruction of a peer.

mod create;
pub(super) mod destroy;
