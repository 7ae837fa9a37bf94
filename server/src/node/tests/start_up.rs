//! A new store's start-up while the scheduler is unavailable.

use proto::metapb::Store;
use proto::raft_serverpb::StoreIdent;
use tokio::sync::watch;

use super::*;
use crate::node::bootstrap;

/// Counts warnings.
struct Warnings(std::sync::Mutex<watch::Sender<usize>>);

impl slog::Drain for Warnings {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &slog::Record, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
        self.0.lock().unwrap().send_modify(|count| *count += usize::from(record.level() == slog::Level::Warning));
        Ok(())
    }
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn each_step_of_joining_outlasts_a_scheduler_outage() {
    let listener = scheduler::shell::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let client = SchedulerClient::unconnected(vec![address.clone()], 7, log()).unwrap();
    let (sender, mut warnings) = watch::channel(0);
    let counting = Logger::root(Warnings(sender.into()), slog::o!());
    tokio::spawn(async move {
        warnings.wait_for(|count| *count >= 3).await.unwrap();
        let options = ServeOptions {
            identity: Identity { name: "test".into(), advertise_addr: address },
            state: Options { new_cluster_id: Some(7), max_peer_count: 1, schedule: MANUAL },
            clock: Arc::new(SystemClock),
            security: Security::default(),
            join: Vec::new(),
        };
        scheduler::shell::serve(MemEngine::new(), options, listener, log(), |_| Ok(()), std::future::pending()).await
    });

    let (directory, mut config) = (tempfile::tempdir().unwrap(), Config::default());
    (config.server.addr, config.server.status_addr) = ("127.0.0.1:0".to_owned(), String::new());
    (config.storage.data_dir, config.storage.reserve_space) = (directory.path().to_owned(), ByteSize(0));
    let ports = Ports::bind(&config.server).await.unwrap();
    let [new, waiting, registering] = [(); 3].map(|()| Engines { kv: MemEngine::new(), raft: MemEngine::new() });
    let ident = StoreIdent { cluster_id: 7, store_id: 1000, ..Default::default() };
    raftstore::store::bootstrap::write_ident(&registering, &ident).unwrap();
    let membership = Membership { ident, scheduler: client.clone(), scheduler_away: false };
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let store = Store { id: 1001, address: other.local_addr().unwrap().to_string(), ..Default::default() };
    let settings = config.into();
    let steps = futures_util::future::try_join3(
        bootstrap::identity(&new, &client, &counting),
        bootstrap::first_regions(&waiting, &store, &client, &counting),
        replicated::start(ports, registering, membership, Vec::new(), &settings, &counting, || Ok(())),
    );
    let (_, (), node) = tokio::time::timeout(PATIENCE, steps).await.unwrap().unwrap();
    assert!(client.is_bootstrapped().await.unwrap());
    node.stop().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn only_a_rejection_ends_the_start_up() {
    let codes =
        std::cell::RefCell::new(vec![tonic::Code::PermissionDenied, tonic::Code::Internal, tonic::Code::Unavailable]);
    let step = || {
        let code = codes.borrow_mut().pop().unwrap();
        std::future::ready(Err::<(), _>(client::Error::Status { method: "PutStore", code, message: String::new() }))
    };
    let error = bootstrap::retry(&log(), step).await.unwrap_err();
    assert!(error.to_string().contains("PermissionDenied"), "{error}");
}
