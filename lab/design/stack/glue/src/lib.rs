//! Joins the solutions of three design projects into one database. `docs/lab/design/stack.md` explains how.
//!
//! A cluster is several stores, which [`Layers`] starts, and one [`Gateway`]. Both are step-driven: they use no thread,
//! clock or socket, so the simulator and `make my-cluster` run the same code.
//!
//! | Module | Responsibility |
//! |---|---|
//! | `layers` | Chooses your layer or the given one |
//! | `gateway`, `runtime`, `counter` | The gateway's steps; its tasks and timers; its durable ids and timestamps |
//! | `database`, `keys` | What clients call, and where their keys go |
//! | `regions`, `router` | What the stores report, and requests to the right store |
//! | `scheduler` | Splits, moves and leader transfers |
//! | `txn` | Runs transactions on the store |
//! | `given` | The stand-ins for your layers |

#![deny(missing_docs)]

mod batch;
mod counter;
mod database;
mod gateway;
mod given;
mod keys;
mod layers;
mod regions;
mod router;
mod runtime;
mod scheduler;
mod txn;

pub use database::{Database, Error, Txn};
pub use gateway::{Event, Gateway, Settings};
pub use keys::describe_boundary;
pub use layers::{Layer, Layers, first_region};
pub use regions::{RegionStatus, Status, StoreStatus};
pub use txn::CORRUPT_JOURNAL;
