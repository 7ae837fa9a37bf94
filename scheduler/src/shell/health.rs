//! gRPC's standard health service. A scheduler that responds is serving, whether or not it is the leader.
//!
//! A watch of an unknown service reports that and stays open, as the protocol requires; the library's service would end
//! it. Every watch ends when the scheduler stops.

use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::streams::Answers;

/// Implements the service.
pub(super) struct SchedulerHealth {
    /// Becomes true when the scheduler stops.
    pub(super) stop: watch::Receiver<bool>,
}

fn status_of(service: &str) -> ServingStatus {
    match service {
        // The empty name stands for the whole server.
        "" | "pdpb.PD" => ServingStatus::Serving,
        _ => ServingStatus::ServiceUnknown,
    }
}

#[tonic::async_trait]
impl Health for SchedulerHealth {
    type WatchStream = Answers<HealthCheckResponse>;

    async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        match status_of(&request.get_ref().service) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service: ask for pdpb.PD, or for no name")),
            status => Ok(Response::new(HealthCheckResponse { status: status as i32 })),
        }
    }

    async fn watch(&self, request: Request<HealthCheckRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let first = HealthCheckResponse { status: status_of(&request.get_ref().service) as i32 };
        let (responses, outgoing) = mpsc::channel(1);
        let mut stop = self.stop.clone();
        tokio::spawn(async move {
            if responses.send(Ok(first)).await.is_ok() {
                tokio::select! {
                    _ = stop.wait_for(|stopped| *stopped) => {}
                    () = responses.closed() => {}
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}
