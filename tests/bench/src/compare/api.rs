//! The etcd API of three schedulers beside three etcd members: the part `api` of `make bench-etcd`.
//!
//! Both get etcd's Go client, connected to the leader unless a case says otherwise. Each turn has new servers.
//! A figure is the median of the turns, but a count of missed events is their maximum: some losses need a race.

use std::time::Duration;

use proto::etcdserverpb::MemberListRequest;
use proto::etcdserverpb::cluster_client::ClusterClient;
use rustix::process::Signal;
use serde_json::json;
use test_cluster::process::Process;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member, TIMEOUT};

use crate::common::load::{Phase, in_turn};
use crate::common::members::{self, Members};
use crate::common::report::{self, Ratio};
use crate::common::servers::{self, Servers, System, cpu_micros};
use crate::common::{go, settings};

/// Of each direction of a link between members.
const DELAY: Duration = Duration::from_millis(10);
const OUTAGE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, PartialEq)]
enum Case {
    Apart,
    Puts {
        clients: usize,
    },
    ManyWatches,
    /// A scenario of the Go program.
    PrevKv(&'static str),
    /// The watcher's member is so many after the leader.
    Outage(usize),
    /// A PD call of the Go program, which etcd does not serve.
    Pd(&'static str),
}

pub async fn run() {
    let mut cases = vec![("32 writers, members 20 ms apart".to_owned(), Case::Apart)];
    let counts = settings::list("CLIENTS", &[1, 64]).into_iter();
    cases.extend(counts.map(|clients| (format!("put on loopback, CLIENTS={clients}"), Case::Puts { clients })));
    let others = [
        ("create 20,000 watches", Case::ManyWatches),
        ("watch a deletion of 150,000 keys", Case::PrevKv("watch-deletion")),
        ("watch 1,500 puts of 100 KB", Case::PrevKv("watch-large-values")),
        ("watch at the leader, 15 s without a quorum", Case::Outage(0)),
        ("watch at a follower, 15 s without a quorum", Case::Outage(1)),
        ("timestamp", Case::Pd("timestamp")),
        ("store heartbeat", Case::Pd("store-heartbeat")),
    ];
    cases.extend(others.map(|(name, case)| (name.to_owned(), case)));
    cases.retain(|(name, _)| name.contains(&settings::variable("WORK", String::new())));
    if cases.is_empty() || go::PROGRAM.is_none() {
        return println!("the part api has no case to run");
    }
    let (mut rows, mut entries) = (Vec::new(), Vec::new());
    for (name, case) in cases {
        let mut results = [System::TinyKv, System::Baseline, System::Etcd].map(|system| (system, Vec::new()));
        for repeat in 0..settings::variable("REPEATS", 3).max(1) {
            for (system, turns) in in_turn(repeat, &mut results) {
                let Some((mut servers, addresses)) = start(*system, case).await else { continue };
                turns.push(measure(&mut servers, &addresses, case).await);
                eprintln!("{name}, {}: {:.2?}", system.name(), turns[repeat]);
            }
        }
        let is_count = matches!(case, Case::PrevKv(_) | Case::Outage(_));
        for (at, (figure, _)) in results[0].1[0].iter().enumerate() {
            let sides = results.each_ref().map(|(_, turns)| Vec::from_iter(turns.iter().map(|turn| turn[at].1)));
            let summary = |side: &Vec<f64>| report::quantile(side.clone(), if is_count { 1.0 } else { 0.5 });
            let values = sides.each_ref().map(|side| (!side.is_empty()).then(|| summary(side)));
            let ratios = [&sides[1], &sides[2]]
                .map(|side| (!is_count && !side.is_empty()).then(|| Ratio::of(&sides[0], side, |value| *value)));
            let ([ours, baseline, etcd], ratio) = (values, ratios[1].as_ref().map(|ratio| ratio.quantile(0.5)));
            let (name, digits) = (format!("{name}: {figure}"), if is_count { 0 } else { 2 });
            entries.push(json!({ "name": name, "tinykv": ours, "baseline": baseline, "etcd": etcd, "ratio": ratio }));
            let values = values.map(|value| value.map(|value| format!("{value:.digits$}")).unwrap_or_default());
            let ratios = ratios.map(|ratio| ratio.map(|ratio| ratio.to_string()).unwrap_or_default());
            rows.push([&[name][..], &values, &ratios].concat());
        }
    }
    report::print_table(&["etcd API", "tinykv", "baseline", "etcd", "to baseline", "to etcd"], rows);
    report::write_json("etcd-api", &entries);
}

/// Returns the members and their undelayed client addresses, or `None` if the system does not take part.
async fn start(system: System, case: Case) -> Option<(Servers, Vec<String>)> {
    let delay = (case == Case::Apart).then_some(DELAY);
    if system == System::Etcd {
        let binary = members::BINARY.as_ref().filter(|_| !matches!(case, Case::Pd(_)))?;
        let members = Members::start(binary, &servers::parent(), delay).await;
        let addresses = members.clients.clone();
        return Some((Servers::Etcd(members), addresses));
    }
    let programs = if system == System::Baseline { Some(settings::path("BASELINE")?) } else { None };
    // Without a store, the cluster format would stay too low for a large deletion.
    let arguments = ["--max-replicas", "1"].map(str::to_owned).to_vec();
    let options = servers::default_options().schedulers(3).stores(1).scheduler_args(arguments);
    let mut cluster =
        if delay.is_some() { Cluster::prepare_with_proxies(options).await } else { Cluster::prepare(options) };
    for member in cluster.members() {
        cluster.set_programs(member, programs.as_deref());
        delay.inspect(|delay| cluster.proxy(member).slow_down(u32::MAX, *delay));
    }
    cluster.start_members().await;
    let addresses = Vec::from_iter((0..3).map(|number| cluster.scheduler_listening_addr(number).to_owned()));
    wait_until("three voters", TIMEOUT, || async {
        let mut group = ClusterClient::new(servers::connect(&addresses[0]).await);
        let list = group.member_list(MemberListRequest::default()).await.map_err(|status| status.to_string())?;
        let voters = list.get_ref().members.iter().filter(|member| !member.is_learner).count();
        if voters == 3 { Ok(()) } else { Err(format!("{voters} voters")) }
    })
    .await;
    Some((Servers::TinyKv(Box::new(cluster)), addresses))
}

/// Returns the figures of one turn, with their names.
async fn measure(servers: &mut Servers, addresses: &[String], case: Case) -> Vec<(&'static str, f64)> {
    let (leader, mut members): (usize, Vec<Process>) = match servers {
        Servers::TinyKv(cluster) => {
            let leader = cluster.leading_scheduler().await;
            (leader, (0..3).filter_map(|number| cluster.process_of(Member::Scheduler(number)).take()).collect())
        }
        Servers::Etcd(members) => (members.leader().await, members.processes.drain(..).flatten().collect()),
    };
    let (warm_up, time) = (settings::seconds("WARM_UP", 0.7), settings::seconds("SECONDS", 4.0));
    let spawn = |system, member: usize, flags: &str| {
        go::spawn_at(system, &addresses[member], &format!("-warm-up {warm_up:?} -measure {time:?} -operation {flags}"))
    };
    let writers = |clients: usize| spawn("etcd", leader, &format!("put -clients {clients}"));
    // A phase in which no operation has ended has no latency.
    let millis = |phase: &Phase| {
        if phase.operations_per_second > 0.0 { [phase.p50_millis, phase.p99_millis] } else { [f64::NAN; 2] }
    };
    match case {
        Case::Apart => {
            let [puts, reads] = [writers(32), spawn("etcd", leader, "get-other -pause 20ms")].map(go::finish);
            vec![("puts/s", puts.operations_per_second), ("read of another key, p50 ms", millis(&reads)[0])]
        }
        Case::Puts { clients } => vec![("puts/s", go::finish(writers(clients)).operations_per_second)],
        Case::ManyWatches => {
            let pids = Vec::from_iter(members.iter().map(Process::pid));
            let (before, mut watcher) = (cpu_micros(&pids), spawn("etcd", leader, "many-watches"));
            go::wait_ready(&mut watcher);
            let seconds = (cpu_micros(&pids) - before) / 1e6;
            go::finish(watcher);
            vec![("members' CPU time, s", seconds)]
        }
        Case::PrevKv(scenario) => {
            vec![("events missed or without prev_kv", go::finish(spawn("etcd", leader, scenario)).errors as f64)]
        }
        Case::Outage(offset) => {
            let member = (leader + offset) % 3;
            let mut watcher = spawn("etcd", member, "watch-outage");
            go::wait_ready(&mut watcher);
            let mut signal = |signal| (1..3).for_each(|other| members[(member + other) % 3].signal(signal));
            signal(Signal::STOP);
            tokio::time::sleep(OUTAGE).await;
            signal(Signal::CONT);
            vec![("events missed, of 1", go::finish(watcher).errors as f64)]
        }
        Case::Pd(call) => {
            let probe = || spawn("pd", leader, &format!("{call} -pause 2ms"));
            let idle = millis(&go::finish(probe()));
            let [_, busy] = [writers(64), probe()].map(go::finish);
            // The writers saturate the machine, which delays any process.
            let (mut other, addresses) = start(System::TinyKv, case).await.expect("our own system takes part");
            let Servers::TinyKv(other) = &mut other else { unreachable!() };
            let flags = format!("-warm-up {warm_up:?} -measure {time:?} -operation put -clients 64");
            let neighbours = go::spawn_at("etcd", &addresses[other.leading_scheduler().await], &flags);
            let [_, crowded] = [neighbours, probe()].map(go::finish);
            let names = [
                ["p50 ms", "p99 ms"],
                ["p50 ms beside 64 writers", "p99 ms beside 64 writers"],
                ["p50 ms beside those of another cluster", "p99 ms beside those of another cluster"],
            ];
            names.concat().into_iter().zip([idle, millis(&busy), millis(&crowded)].concat()).collect()
        }
    }
}
