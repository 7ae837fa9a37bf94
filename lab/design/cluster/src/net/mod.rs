//! gRPC between the processes. Each has one outgoing [`link`] to each other process, and one [`inbox`].

mod convert;
pub mod grpc;
pub mod inbox;
pub mod link;
pub mod wire;
