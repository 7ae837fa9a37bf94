//! Uses the crate as programs written for earlier releases do.

mod first_release;
mod traits;
