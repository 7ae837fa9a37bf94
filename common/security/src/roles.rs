//! Who may call which RPC: the one place that decides it.
//!
//! The rule: whoever shows a certificate of the cluster's authority is a client. To speak as a store, an operator or a scheduler, the certificate has to
//! have the DNS name `tinykv-store`, `tinykv-operator` or `tinykv-scheduler` among its subject alternative names. A certificate may have several.

use tokio_rustls::rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// What a caller has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Reads and writes keys, and asks where they are.
    Client,
    /// Takes part in replication, and reports to the scheduler.
    Store,
    /// Decides about regions, stores and schedulers.
    Operator,
    /// Keeps the state of the cluster, together with others.
    Scheduler,
}

impl Role {
    /// The DNS name in the certificates of those who have this role.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Client => "tinykv-client",
            Self::Store => "tinykv-store",
            Self::Operator => "tinykv-operator",
            Self::Scheduler => "tinykv-scheduler",
        }
    }

    /// Does this certificate, whose signature was checked before, give its owner the role?
    pub fn is_given_by(self, certificate: &CertificateDer<'_>) -> bool {
        if self == Self::Client {
            return true;
        }
        let parsed = EndEntityCert::try_from(certificate);
        parsed.is_ok_and(|parsed| parsed.valid_dns_names().any(|name| name.eq_ignore_ascii_case(self.name())))
    }
}

/// Services, methods and who may call them. No methods: all of the service.
const TABLE: &[(&str, Role, &[&str])] = &[
    ("tikvpb.Tikv", Role::Store, &["Raft", "BatchRaft", "Snapshot", "CheckLeader"]),
    ("deadlock.Deadlock", Role::Store, &[]),
    ("tikvpb.Tikv", Role::Operator, &["SplitRegion"]),
    (
        "tikvpb.Tikv",
        Role::Client,
        &[
            "BatchCommands",
            "RawGet",
            "RawPut",
            "RawDelete",
            "RawScan",
            "RawBatchGet",
            "RawBatchPut",
            "RawBatchDelete",
            "RawBatchScan",
            "RawDeleteRange",
            "RawGetKeyTTL",
            "RawCompareAndSwap",
            "RawChecksum",
            "KvGet",
            "KvScan",
            "KvPrewrite",
            "KvPessimisticLock",
            "KVPessimisticRollback",
            "KvTxnHeartBeat",
            "KvCheckTxnStatus",
            "KvCheckSecondaryLocks",
            "KvCommit",
            "KvCleanup",
            "KvBatchGet",
            "KvBatchRollback",
            "KvScanLock",
            "KvResolveLock",
            "KvGC",
            "KvDeleteRange",
            "KvPrepareFlashbackToVersion",
            "KvFlashbackToVersion",
            "KvFlush",
            "KvBufferBatchGet",
            "BroadcastTxnStatus",
            "UnsafeDestroyRange",
            "ReadIndex",
            "MvccGetByKey",
            "MvccGetByStartTs",
            "GetStoreSafeTS",
            "GetHealthFeedback",
            "Coprocessor",
        ],
    ),
    ("cdcpb.ChangeData", Role::Client, &[]),
    (
        "tinykvpb.TinyKv",
        Role::Client,
        &[
            "KvGet",
            "KvScan",
            "KvPrewrite",
            "KvCommit",
            "KvCheckTxnStatus",
            "KvBatchRollback",
            "KvResolveLock",
            "Coprocessor",
        ],
    ),
    (
        "pdpb.PD",
        Role::Client,
        &[
            "Tso",
            "GetRegion",
            "GetStore",
            "GetMembers",
            "GetClusterInfo",
            "IsBootstrapped",
            "GetAllStores",
            "GetPrevRegion",
            "GetRegionByID",
            "QueryRegion",
            "ScanRegions",
            "BatchScanRegions",
            "GetClusterConfig",
            "GetOperator",
            "GetMinTS",
            "GetGCSafePoint",
            "UpdateGCSafePoint",
            "UpdateServiceGCSafePoint",
            "GetGCState",
            "GetAllKeyspacesGCStates",
            "AdvanceTxnSafePoint",
            "AdvanceGCSafePoint",
            "SetGCBarrier",
            "DeleteGCBarrier",
            "SetGlobalGCBarrier",
            "DeleteGlobalGCBarrier",
            "UpdateGCSafePointV2",
            "UpdateServiceSafePointV2",
            "GetExternalTimestamp",
            "SetExternalTimestamp",
        ],
    ),
    (
        "pdpb.PD",
        Role::Store,
        &["RegionHeartbeat", "StoreHeartbeat", "AllocID", "Bootstrap", "PutStore", "AskBatchSplit", "ReportBatchSplit"],
    ),
    ("pdpb.PD", Role::Operator, &["PutClusterConfig", "ScatterRegion", "SplitRegions", "SplitAndScatterRegions"]),
    (
        "keyspacepb.Keyspace",
        Role::Client,
        &["LoadKeyspace", "LoadKeyspaceByID", "LookupKeyspace", "GetAllKeyspaces", "WatchKeyspaces"],
    ),
    ("keyspacepb.Keyspace", Role::Operator, &["UpdateKeyspaceState"]),
    ("keyspacepb.KeyspaceAdmin", Role::Operator, &[]),
    ("meta_storagepb.MetaStorage", Role::Client, &[]),
    (
        "resource_manager.ResourceManager",
        Role::Client,
        &["ListResourceGroups", "GetResourceGroup", "AcquireTokenBuckets"],
    ),
    (
        "resource_manager.ResourceManager",
        Role::Operator,
        &["AddResourceGroup", "ModifyResourceGroup", "DeleteResourceGroup"],
    ),
    ("operatorpb.Operators", Role::Operator, &[]),
    ("featurepb.Features", Role::Store, &["ReportStore", "ReportSplitLimits"]),
    ("featurepb.Features", Role::Client, &["GetFeatures"]),
    ("featurepb.Features", Role::Operator, &["SetExactSplits"]),
    ("healthpb.Health", Role::Store, &["ReportHealth", "ReportLoad", "ReportReplicas", "CheckReady"]),
    ("healthpb.Health", Role::Client, &["GetHealth", "CanStop"]),
    ("healthpb.Clocks", Role::Client, &["GetTime"]),
    ("healthpb.Clocks", Role::Store, &["ReportStoreClock"]),
    ("healthpb.Clocks", Role::Scheduler, &["ReportSchedulerClock"]),
    ("checkpb.Consistency", Role::Operator, &[]),
    ("memberpb.Members", Role::Scheduler, &["Raft", "Join"]),
    ("memberpb.Members", Role::Operator, &["Remove", "TransferLeader"]),
    ("etcdserverpb.KV", Role::Client, &[]),
    ("etcdserverpb.Watch", Role::Client, &[]),
    ("etcdserverpb.Lease", Role::Client, &[]),
    ("etcdserverpb.Cluster", Role::Client, &[]),
    ("etcdserverpb.Maintenance", Role::Client, &[]),
    ("etcdserverpb.Auth", Role::Client, &[]),
    ("v3lockpb.Lock", Role::Client, &[]),
    ("v3electionpb.Election", Role::Client, &[]),
    ("grpc.health.v1.Health", Role::Client, &[]),
];

/// Services with a second name, which comes first: who may call them is the same.
const ALIASES: &[(&str, &str)] = &[("schedulerpb.Scheduler", "pdpb.PD")];

/// Who may call the RPC with this path, `/service/method`. `None`: there is no such RPC, for nobody.
pub fn needed_for(path: &str) -> Option<Role> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let service = ALIASES.iter().find(|(alias, _)| *alias == service).map_or(service, |(_, name)| name);
    let mut entries = TABLE.iter().filter(|(name, ..)| *name == service);
    entries.find(|(_, _, methods)| methods.is_empty() || methods.contains(&method)).map(|(_, role, _)| *role)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rpc_has_one_role() {
        let protocols = [
            include_str!("../../../proto/proto/tikvpb.proto"),
            include_str!("../../../proto/proto/cdcpb.proto"),
            include_str!("../../../proto/proto/pdpb.proto"),
            include_str!("../../../proto/proto/meta_storagepb.proto"),
            include_str!("../../../proto/proto/resource_manager.proto"),
            include_str!("../../../proto/proto/operatorpb.proto"),
            include_str!("../../../proto/proto/featurepb.proto"),
            include_str!("../../../proto/proto/healthpb.proto"),
            include_str!("../../../proto/proto/checkpb.proto"),
            include_str!("../../../proto/proto/memberpb.proto"),
            include_str!("../../../proto/proto/etcdserverpb.proto"),
            include_str!("../../../proto/proto/v3lockpb.proto"),
            include_str!("../../../proto/proto/v3electionpb.proto"),
        ];
        let word = |line: &str, before: &str| {
            let rest = line.trim().strip_prefix(before)?;
            rest.split(['(', ' ', ';']).next().map(str::to_owned)
        };
        let mut known = 0;
        for protocol in protocols {
            let package = protocol.lines().find_map(|line| word(line, "package ")).unwrap();
            let mut service = String::new();
            for line in protocol.lines() {
                service = word(line, "service ").unwrap_or(service);
                let Some(method) = word(line, "rpc ") else { continue };
                let path = format!("/{package}.{service}/{method}");
                assert!(needed_for(&path).is_some(), "{path} is not in the table: say who may call it");
                known += 1;
            }
        }
        assert!(known > 60, "only {known} RPCs were found");
        assert_eq!(needed_for("/tikvpb.Tikv/Unheard"), None);
        assert_eq!(needed_for("/schedulerpb.Scheduler/PutStore"), Some(Role::Store));
        for (position, (service, _, methods)) in TABLE.iter().enumerate() {
            let others = TABLE.iter().skip(position + 1).filter(|(other, ..)| other == service);
            for (_, _, others) in others {
                assert!(!methods.iter().any(|method| others.contains(method)), "{service}: a method has two roles");
            }
        }
    }
}
