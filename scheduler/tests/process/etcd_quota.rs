//! The etcd API's quota on three schedulers: every view of a full one, its cures, and the largest one.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, StatusRequest, StatusResponse,
    TxnRequest, request_op,
};
use proto::featurepb::StoreReport;
use proto::healthpb::Problem;
use tonic::Code;

use super::group::{Group, browse, wait_until};

/// What each key counts towards the quota. It leaves a remainder, so the quota is never used to the last byte.
const KEY_BYTES: usize = (1 << 20) + 250 + 3;

fn quota(mib: usize) -> Vec<String> {
    vec![format!("--etcd-quota-mib={mib}")]
}

impl Group {
    fn url(&self, member: usize) -> String {
        format!("http://{}", self.addresses[member])
    }

    /// Writes a compressible value, and returns whether the quota has admitted it.
    async fn admits(&self, key: usize) -> bool {
        let put = PutRequest { key: format!("{key:03}").into(), value: vec![0; 1 << 20].into(), ..Default::default() };
        wait_until("response", async || match KvClient::connect(self.url(0)).await.ok()?.put(put.clone()).await {
            Ok(_) => Some(true),
            Err(status) => status.message().contains("database space exceeded").then_some(false),
        })
        .await
    }

    async fn filled(mib: usize) -> Self {
        let group = Self::start_with(quota(mib)).await;
        for key in 1..=mib {
            assert_eq!(group.admits(key).await, key < mib, "key {key}");
        }
        group
    }

    async fn restart_with_quota(&mut self, mib: usize) {
        self.flags = quota(mib);
        for member in 0..3 {
            self.kill(member);
            self.run(member);
            self.wait_complete().await;
        }
    }

    /// A member's status, once it reports the size of this many keys.
    async fn status_with(&self, member: usize, keys: usize) -> StatusResponse {
        wait_until("status with the keys' size", async || {
            let status =
                MaintenanceClient::connect(self.url(member)).await.ok()?.status(StatusRequest {}).await.ok()?;
            Some(status.into_inner()).filter(|status| status.db_size as usize == keys * KEY_BYTES)
        })
        .await
    }

    /// Returns health's problem, and checks that all other views agree with it.
    async fn quota_problem(&self, keys: usize, mib: usize) -> Option<Problem> {
        let metrics = async |member: usize| browse(&self.addresses[member], "/metrics").await.unwrap().1;
        let used = format!("\ntinykv_scheduler_etcd_used_bytes {}\n", keys * KEY_BYTES);
        wait_until("gauge", async || metrics(self.leader().await).await.contains(&used).then_some(())).await;
        let health = wait_until("health", async || self.client().await.get_health().await.ok()).await;
        let problem = health.problems.into_iter().find(|problem| problem.kind == "etcd-quota-full");
        let is_full = problem.is_some();
        for member in 0..3 {
            assert!(metrics(member).await.contains(&format!("\ntinykv_scheduler_etcd_quota_bytes {}\n", mib << 20)));
            let has_alarm = async || self.status_with(member, keys).await.errors.concat().contains("alarm:NOSPACE");
            wait_until("status that agrees with health", async || (has_alarm().await == is_full).then_some(())).await;
            let mut maintenance = MaintenanceClient::connect(self.url(member)).await.unwrap();
            let mut call = async |action: AlarmAction, alarm: AlarmType| {
                let request = AlarmRequest { action: action.into(), alarm: alarm.into(), member_id: 0 };
                let alarms = maintenance.alarm(request).await.map_err(|status| status.code())?.into_inner().alarms;
                Ok::<_, Code>(Vec::from_iter(alarms.iter().map(|active| active.alarm())))
            };
            let active = Vec::from_iter(is_full.then_some(AlarmType::Nospace));
            assert_eq!(call(AlarmAction::Get, AlarmType::None).await, Ok(active));
            assert_eq!(call(AlarmAction::Get, AlarmType::Corrupt).await, Ok(vec![]));
            let disarmed = call(AlarmAction::Deactivate, AlarmType::Nospace).await;
            assert_eq!(disarmed.err(), is_full.then_some(Code::FailedPrecondition));
        }
        problem
    }
}

fn number_after(words: &str, problem: &Problem) -> usize {
    problem.remedy.split_once(words).expect(words).1.split(' ').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_full_quota_shows_everywhere_until_it_is_raised_or_keys_are_deleted() {
    let mut group = Group::filled(16).await;
    let raised = number_after("--etcd-quota-mib between ", &group.quota_problem(15, 16).await.unwrap());
    group.restart_with_quota(raised).await;
    assert_eq!(group.quota_problem(15, raised).await, None);
    assert!(group.admits(16).await && group.admits(17).await);

    // A quota below the keys' size loses none, and admits a write that adds nothing.
    group.restart_with_quota(16).await;
    let excess = number_after("Delete at least ", &group.quota_problem(17, 16).await.unwrap());
    assert!(group.admits(17).await && !group.admits(18).await);
    for key in 1..=excess {
        group.client().await.etcd_delete(format!("{key:03}").into()).await.unwrap();
    }
    assert_eq!(group.quota_problem(17 - excess, 16).await, None);
    assert!(group.admits(18).await);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn the_largest_quota_is_copied_to_a_new_member_whatever_its_own_and_survives_a_failover() {
    let mut group = Group::filled(256).await;
    let all = RangeRequest { key: "0".into(), range_end: "9".into(), ..Default::default() };
    wait_until("response with all keys", async || {
        let mut kv = KvClient::connect(group.url(0)).await.ok()?.max_decoding_message_size(usize::MAX);
        kv.range(all.clone()).await.ok().filter(|response| response.get_ref().kvs.len() == 255)
    })
    .await;

    let replaced = (group.leader().await + 1) % 3;
    group.kill(replaced);
    std::fs::remove_dir_all(group.data_dir(replaced)).unwrap();
    group.flags = quota(16);
    group.run(replaced);
    group.wait_complete().await;
    let local = RangeRequest { serializable: true, count_only: true, ..all };
    let copied = KvClient::connect(group.url(replaced)).await.unwrap().range(local).await.unwrap();
    assert_eq!(copied.get_ref().count, 255);

    let leader = group.leader().await;
    group.kill(leader);
    wait_until("deletion", async || group.client().await.etcd_delete("001".into()).await.ok()).await;
    group.status_with(group.leader().await, 254).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn the_largest_deletion_and_its_compactions_cause_no_election() {
    const KEYS: i64 = 900_000;
    let group = Group::start_with(quota(256)).await;
    // A store's report raises the cluster format.
    let report = StoreReport { store_id: 1, format: proto::format::CURRENT, ..Default::default() };
    assert_eq!(group.client().await.report_store(report).await.unwrap().format, proto::format::CURRENT);
    let mut kv = KvClient::connect(group.url(group.leader().await)).await.unwrap();
    let put = |number: i64| PutRequest { key: format!("{number:032}").into(), ..Default::default() };
    let mut term = 0;
    for first in (0..KEYS).step_by(125) {
        let operation = |number| RequestOp { request: Some(request_op::Request::RequestPut(put(number))) };
        let txn = TxnRequest { success: (first..first + 125).map(operation).collect(), ..Default::default() };
        term = kv.txn(txn).await.unwrap().into_inner().header.unwrap().raft_term;
    }
    let all = DeleteRangeRequest { key: "0".into(), range_end: "1".into(), ..Default::default() };
    assert_eq!(kv.delete_range(all).await.unwrap().get_ref().deleted, KEYS);
    for number in 0..5 {
        assert_eq!(kv.put(put(number)).await.unwrap().into_inner().header.unwrap().raft_term, term);
    }
    assert!(term > 0);
}
