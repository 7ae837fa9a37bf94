//! The wait for a scheduler's response, which tells a slow commit from a frozen scheduler.
//!
//! Owned by one attempt. Invariant: it ends one [`CALL_TIMEOUT`] after the scheduler last confirmed that it leads.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use proto::pdpb::{GetMembersRequest, GetMembersResponse, pd_client::PdClient};
use tokio::time::{Instant, sleep};

use crate::BoxFuture;
use crate::connection::CALL_TIMEOUT;
use crate::discovery::Leader;
use crate::link::Path;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Schedulers of earlier releases wait for a hung disk without a limit.
const LONGEST_COMMIT: Duration = Duration::from_secs(30);

impl Leader {
    /// Whether this member says that it leads. `GetMembers` waits for no write.
    pub(crate) fn confirm(&self) -> BoxFuture<'static, bool> {
        let (mut client, address) = (PdClient::new(self.channel.clone()), self.address.clone());
        Box::pin(async move {
            let response = client.get_members(GetMembersRequest::default()).await;
            response.is_ok_and(|response| is_led_by(response.get_ref(), &address))
        })
    }
}

pub(crate) fn is_led_by(group: &GetMembersResponse, address: &str) -> bool {
    let Some(leader) = &group.leader else { return false };
    group.members.len() <= 1 || leader.client_urls.iter().any(|url| url.split('/').any(|part| part == address))
}

/// The result of `call`, or `None` once `confirm` has stopped succeeding.
pub(crate) async fn while_leading<T, E>(
    path: Path,
    mut call: Pin<&mut impl Future<Output = Result<T, E>>>,
    confirm: impl Fn() -> BoxFuture<'static, bool>,
) -> Option<Result<T, E>> {
    let began = Instant::now();
    loop {
        let confirmed = async {
            sleep(PROBE_INTERVAL).await;
            if began.elapsed() > LONGEST_COMMIT || !confirm().await {
                pending::<()>().await;
            }
        };
        let step = async {
            tokio::select! {
                biased;
                result = call.as_mut() => result.map(Some),
                () = confirmed => Ok(None),
            }
        };
        if let Some(result) = path.timeout(CALL_TIMEOUT, step).await?.transpose() {
            return Some(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use proto::pdpb::Member;

    use super::*;

    /// Whether a call that takes `commit` seconds succeeds, and after how many seconds the attempt ends.
    async fn run(commit: u64, frozen_at: u64) -> (bool, u64) {
        let began = Instant::now();
        let call = pin!(async {
            sleep(Duration::from_secs(commit)).await;
            Ok::<(), ()>(())
        });
        let confirm = || -> BoxFuture<'static, bool> {
            Box::pin(async move { began.elapsed().as_secs() < frozen_at || pending::<bool>().await })
        };
        let result = while_leading(Path::to("slow commit"), call, confirm).await;
        (result.is_some(), began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_commit_is_awaited_and_a_frozen_scheduler_is_not() {
        assert_eq!(run(12, u64::MAX).await, (true, 12));
        assert_eq!(run(12, 0).await, (false, 3));
        assert_eq!(run(12, 5).await, (false, 7));
        assert!(matches!(run(1000, u64::MAX).await, (false, 32..=33)));
    }

    #[test]
    fn only_the_leader_confirms() {
        let member = |url: &str| Member { client_urls: vec![url.to_owned()], ..Default::default() };
        let members = vec![member("http://a:1"), member("http://b:1")];
        let mut group = GetMembersResponse { members, ..Default::default() };
        assert!(!is_led_by(&group, "a:1"));
        group.leader = Some(member("http://a:1"));
        assert!(is_led_by(&group, "a:1") && !is_led_by(&group, "b:1"));
    }
}
