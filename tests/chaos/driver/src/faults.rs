//! Chooses, injects and ends the faults.
//!
//! Invariant: the cluster is healthy before each fault, so a run stays within the fault model.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use chaos::{Load, SeededRng, diagnosis, register};
use rustix::process::Signal;
use test_cluster::Member;
use tokio::time::{Instant, sleep};

use crate::testbed::{Distortion, Testbed};
use crate::{Result, client_faults, operator};

/// Longer than the permitted gap in service, so that a cluster which merely waits for the fault's end fails.
const FAULT_LENGTH: Duration = Duration::from_secs(24);
/// How much longer a fault lasts while `health` does not name it. An election of a scheduler restarts the detection.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(20);
/// Undisturbed time before each fault, for comparison in the chart.
const BASELINE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Kill,
    Pause,
    Partition,
    SlowDisk,
    HungDisk,
    FullDisk,
    FlippedByte,
    ClockJump,
    PowerLoss,
    PacketLoss,
    UnreadStream,
    FrozenClient,
}

impl Kind {
    pub const ALL: [Self; 12] = [
        Self::Kill,
        Self::Pause,
        Self::Partition,
        Self::SlowDisk,
        Self::HungDisk,
        Self::FullDisk,
        Self::FlippedByte,
        Self::ClockJump,
        Self::PowerLoss,
        Self::PacketLoss,
        Self::UnreadStream,
        Self::FrozenClient,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::SlowDisk => "slow-disk",
            Self::HungDisk => "hung-disk",
            Self::FullDisk => "full-disk",
            Self::FlippedByte => "flipped-byte",
            Self::ClockJump => "clock-jump",
            Self::PowerLoss => "power-loss",
            Self::PacketLoss => "packet-loss",
            Self::UnreadStream => "unread-stream",
            Self::FrozenClient => "frozen-client",
        }
    }

    /// Whether the schedulers must elect another leader if this hits theirs.
    pub fn deposes(self) -> bool {
        matches!(self, Self::Kill | Self::Pause | Self::Partition)
    }
}

/// Rounds of all kinds in random order, and whether each hits a scheduler: one time in three for every kind.
/// A failover of the schedulers comes first, so that the shortest run has one.
fn schedule(kinds: &[Kind], mut rng: SeededRng) -> impl Iterator<Item = (Kind, bool)> {
    let mut turns: Vec<(Kind, u64)> = kinds.iter().map(|kind| (*kind, rng.below(3))).collect();
    let deposing: Vec<Kind> = kinds.iter().copied().filter(|kind| kind.deposes()).collect();
    let failover = rng.pick(&deposing).map(|kind| (*kind, true));
    failover.into_iter().chain((0..).flat_map(move |round| {
        rng.shuffle(&mut turns);
        turns.clone().into_iter().map(move |(kind, turn)| (kind, round % 3 == turn))
    }))
}

/// Injects faults until `duration` is over or the cluster does not recover, and adds their kinds to `injected`.
pub async fn run(
    testbed: &mut Testbed,
    load: &mut Load,
    kinds: &[Kind],
    duration: Duration,
    injected: &mut Vec<Kind>,
) -> Result<String> {
    for (kind, hits_scheduler) in schedule(kinds, load.rng("schedule")) {
        sleep(BASELINE).await;
        let mut rng = load.rng(&format!("fault {}", injected.len()));
        // Only leaders, so that clients feel every fault.
        let victim = if hits_scheduler {
            Member::Scheduler(testbed.cluster.leading_scheduler().await)
        } else {
            let keys = register::keys();
            Member::Store(testbed.cluster.leader_store(rng.pick(&keys).expect("a register").as_bytes()).await)
        };
        let name = match kind {
            Kind::PowerLoss => "all members".to_owned(),
            Kind::UnreadStream | Kind::FrozenClient => "a client".to_owned(),
            _ => victim.to_string(),
        };
        let store_id = operator::store_id(testbed, victim).await?;
        let (start, time) = (load.now(), humantime::format_rfc3339_seconds(SystemTime::now()));
        println!("{:>5} s  {time}  {}: {name}", start.as_secs(), kind.name());
        let notes = vec![format!("{name} at {time}")];
        let mut fault = Fault { testbed, kind, victim, store_id, rng, notes, misdiagnosis: None };
        let result = fault.inject().await;
        load.record_fault(kind.name(), fault.notes.join("; "), start..load.now());
        injected.push(kind);
        let recovered = operator::wait_until_healthy(testbed).await;
        result.and(recovered).map_err(|error| format!("{} of {name}: {error}", kind.name()))?;
        if load.now() >= duration {
            break;
        }
    }
    Ok("the cluster became healthy after each one".to_owned())
}

struct Fault<'a> {
    testbed: &'a mut Testbed,
    kind: Kind,
    victim: Member,
    /// `None` for a scheduler.
    store_id: Option<u64>,
    rng: SeededRng,
    /// For the report.
    notes: Vec<String>,
    /// What was wrong with the last output of `tinykv-ctl health` during the fault.
    misdiagnosis: Option<String>,
}

impl Fault<'_> {
    /// Starts the fault and ends it. Members may be left stopped.
    async fn inject(&mut self) -> Result<()> {
        match self.kind {
            Kind::Kill => {
                self.testbed.kill(self.victim);
                self.endure(self.absence()).await;
            }
            Kind::Pause => {
                self.testbed.signal(self.victim, Signal::STOP);
                self.endure(self.absence()).await;
                self.testbed.signal(self.victim, Signal::CONT);
            }
            Kind::Partition => self.partition().await,
            Kind::SlowDisk => self.slow_down().await?,
            Kind::HungDisk => {
                self.distort(Distortion { sync_delay_ms: i64::MAX, ..Default::default() }, &["hung-disk"]).await?
            }
            Kind::FullDisk => {
                let filler = self.testbed.disk(self.victim)?.fill()?;
                // A scheduler notices only when a write fails, and its log has preallocated space.
                self.endure(if self.store_id.is_some() { &["low-disk"] } else { &[] }).await;
                drop(filler);
                self.permit_exit();
            }
            Kind::FlippedByte => self.corrupt().await?,
            Kind::ClockJump => {
                let hours = if self.rng.chance(500) { 2 } else { -2 };
                self.notes.push(format!("{hours:+} hours"));
                let distortion = Distortion { clock_offset_seconds: hours * 3600, ..Default::default() };
                self.distort(distortion, &["clock-offset"]).await?;
            }
            Kind::PowerLoss => self.cut_power()?,
            Kind::PacketLoss => {
                client_faults::lose_packets(self.testbed.cluster.proxy(self.victim), &mut self.rng).await
            }
            Kind::UnreadStream | Kind::FrozenClient => {
                let _stalled = client_faults::stall(&self.testbed.cluster, self.kind == Kind::FrozenClient).await?;
                self.endure(&[]).await;
            }
        }
        self.misdiagnosis.take().map_or(Ok(()), |error| Err(error.into()))
    }

    /// The kind of problem of a victim that does not respond.
    fn absence(&self) -> &'static [&'static str] {
        if self.store_id.is_some() { &["store-disconnected"] } else { &["scheduler-unreachable"] }
    }

    /// Lets the fault last. `health` must then work, and report one of `kinds`, if there are any, for the victim.
    async fn endure(&mut self, kinds: &[&str]) {
        sleep(FAULT_LENGTH).await;
        if !self.testbed.has_health_commands {
            return;
        }
        let deadline = Instant::now() + DIAGNOSIS_TIMEOUT;
        let mut verdict = self.diagnose(kinds).await;
        self.notes.extend(verdict.as_ref().err().map(|error| format!("at first, {error}")));
        while verdict.is_err() && Instant::now() < deadline {
            sleep(Duration::from_secs(1)).await;
            verdict = self.diagnose(kinds).await;
        }
        match verdict {
            Ok(summary) => self.notes.push(format!("health: {summary}")),
            Err(error) => self.misdiagnosis = Some(error),
        }
    }

    async fn diagnose(&mut self, kinds: &[&str]) -> Result<String, String> {
        if matches!(self.kind, Kind::FullDisk | Kind::FlippedByte) {
            self.permit_exit();
        }
        let kinds = if self.testbed.cluster.process_of(self.victim).is_some() { kinds } else { self.absence() };
        let member = self.store_id.map_or_else(|| self.victim.to_string(), |id| format!("store {id}"));
        let problems = operator::problems(self.testbed).await.map_err(|error| error.to_string())?;
        diagnosis::check(&problems, kinds, &member)
    }

    /// Shorter delays and rarer stalls are reported only in comparison with the other disks, which the load slows too.
    async fn slow_down(&mut self) -> Result<()> {
        let (delay_ms, period_ms, is_named) = if self.rng.chance(333) {
            let (stall_ms, gap_ms) = (self.rng.within(200..=4_000), self.rng.within(500..=4_000));
            self.notes.push(format!("the disk stalls for {stall_ms} ms of every {}", stall_ms + gap_ms));
            (stall_ms, stall_ms + gap_ms, stall_ms >= gap_ms.max(2_000))
        } else {
            // Squaring puts half of the delays below 500 ms, where the thresholds are.
            let delay_ms = self.rng.within(1..=2_000).pow(2).div_ceil(2_000);
            self.notes.push(format!("syncs take {delay_ms} ms"));
            (delay_ms, 0, delay_ms >= 500)
        };
        let distortion =
            Distortion { sync_delay_ms: delay_ms as i64, stall_period_ms: period_ms as i64, ..Default::default() };
        // The longest stalls reach the threshold of a hang.
        let kinds: &[&str] = if delay_ms > 3_500 { &["slow-disk", "hung-disk"] } else { &["slow-disk"] };
        self.distort(distortion, if is_named { kinds } else { &[] }).await
    }

    /// A member may exit with an error if its disk fails.
    fn permit_exit(&mut self) {
        let status = self.testbed.cluster.process_of(self.victim).as_mut().and_then(|process| process.exit_status());
        if let Some(code @ 1..) = status.and_then(|status| status.code()) {
            self.testbed.cluster.reap(self.victim);
            self.notes.push(format!("it exited with code {code}"));
        }
    }

    async fn distort(&mut self, distortion: Distortion, kinds: &[&str]) -> Result<()> {
        self.testbed.distort(self.victim, distortion)?;
        self.endure(kinds).await;
        self.testbed.distort(self.victim, Distortion::default())
    }

    /// Clients still reach the victim, which gives it the chance to serve stale data.
    async fn partition(&mut self) {
        let choices = [("stores", true, false), ("schedulers", false, true), ("members", true, true)];
        let (name, from_stores, from_schedulers) = *self.rng.pick(&choices).expect("a choice");
        let mut others = self.testbed.cluster.members();
        let is_cut = |other| if matches!(other, Member::Store(_)) { from_stores } else { from_schedulers };
        others.retain(|&other| other != self.victim && is_cut(other));
        self.notes.push(format!("cut off from all {name}"));
        self.testbed.cluster.partition(self.victim, &others);
        let kinds = match self.victim {
            _ if from_schedulers => self.absence(),
            Member::Store(_) => &["link-broken"],
            // A scheduler becomes a follower, which stores do not need.
            _ => &[],
        };
        self.endure(kinds).await;
        self.testbed.cluster.partition(self.victim, &[]);
    }

    async fn corrupt(&mut self) -> Result<()> {
        self.testbed.kill(self.victim);
        if let Ok(disk) = self.testbed.disk(self.victim) {
            disk.lose_power()?;
        }
        self.notes.push(flip_byte(&self.testbed.cluster.directory_of(self.victim), &mut self.rng)?);
        self.testbed.cluster.restart(self.victim);
        // The byte may never be read, or its replica may already be replaced.
        self.endure(&[]).await;
        self.permit_exit();
        // Corruption that no read has met yet would otherwise add to later faults.
        operator::retire(self.testbed, self.victim, self.store_id).await?;
        self.notes.push("then replaced".to_owned());
        Ok(())
    }

    fn cut_power(&mut self) -> Result<()> {
        let members = self.testbed.cluster.members();
        // No member may outlive another for long enough to react.
        members.iter().for_each(|member| self.testbed.signal(*member, Signal::STOP));
        for member in members {
            self.testbed.kill(member);
            self.testbed.disk(member)?.lose_power()?;
        }
        Ok(())
    }
}

/// Inverts a byte of a write-ahead log, an SST file or a manifest, and says which.
fn flip_byte(directory: &Path, rng: &mut SeededRng) -> Result<String> {
    let (mut files, mut patterns) = (nonempty_files(directory)?, [".log", ".sst", "MANIFEST-"]);
    rng.shuffle(&mut files);
    rng.shuffle(&mut patterns);
    let matches = |path: &Path, pattern| path.file_name().is_some_and(|name| name.to_string_lossy().contains(pattern));
    let path = patterns.iter().find_map(|pattern| files.iter().find(|path| matches(path, *pattern)));
    let path = path.ok_or("no file to corrupt")?;
    // A preallocated log ends with zeros that no read reaches.
    let content = fs::read(path)?;
    let length = content.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let offset = rng.below(length as u64);
    File::options().write(true).open(path)?.write_all_at(&[!content[offset as usize]], offset)?;
    Ok(format!("byte {offset} of {length} in {}", path.strip_prefix(directory)?.display()))
}

fn nonempty_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(nonempty_files(&path)?);
        } else if path.metadata()?.len() > 0 {
            files.push(path);
        }
    }
    Ok(files)
}
