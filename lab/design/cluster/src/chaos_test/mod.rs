//! `make my-chaos`: the workloads and checkers of the `chaos` crate, against a new cluster under faults.
//!
//! A process that fails, exits or stops responding ends the run with an error, and so does a missing failover.

mod failover;
mod faults;
mod workloads;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::Load;
use clap::{ValueEnum, value_parser};
use design_stack::{Layer, Layers};

use self::faults::Fault;
use self::workloads::RegisterClient;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::{process, scratch};

/// The time without a fault before each one.
const RECOVERY: Duration = Duration::from_secs(3);
const ONE_REGION: &str = "the given store has one fixed region";

#[derive(clap::Args)]
pub struct Options {
    /// The layers to replace with given code, as in raft,store
    #[arg(long, default_value = "")]
    given: String,
    /// How long to inject faults
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u64).range(1..=600))]
    minutes: u64,
    /// Decides the faults and the operations, but not their timing [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// The kinds of fault [default: all]
    #[arg(long, value_delimiter = ',')]
    only: Vec<Fault>,
    /// The directory for the page, and for the cluster's data and logs
    #[arg(long, default_value = "target/my-chaos")]
    out: PathBuf,
}

pub async fn run(options: Options) -> Result<()> {
    let has_regions = !Layers::from_given(&options.given).map_err(anyhow::Error::msg)?.is_given(Layer::Store);
    let asked = if options.only.is_empty() { Fault::value_variants() } else { &options.only };
    let (kinds, impossible): (Vec<Fault>, Vec<Fault>) =
        asked.iter().partition(|fault| has_regions || !matches!(fault, Fault::Split | Fault::AddNode));
    ensure!(!kinds.is_empty(), "{ONE_REGION}; choose other faults with ONLY");
    scratch::with_cluster(&options.out, &options.given, async |cluster| {
        let page = options.out.join("index.html");
        let write_page =
            |text: &str| fs::write(&page, text).with_context(|| format!("cannot write {}", page.display()));
        write_page("The last run is still in progress, or it failed before its checks. See the terminal.")?;

        println!("Killing the leader until another node takes over.");
        let failover = failover::check(cluster).await?;
        if has_regions {
            // With two regions from the start, a new node gets a replica.
            Client::new(&cluster.manifest).session().await?.split("r4".into()).await?;
        }
        let seed = options.seed.unwrap_or_else(|| process::random() % 1_000_000);
        println!("Injecting faults for {} s, with SEED={seed}.", options.minutes * 60);
        let (client, mut load) = (Client::new(&cluster.manifest), Load::new(seed));
        load.start_registers(&RegisterClient::new(client.clone()));
        load.start_bank(&client);
        let omitted = inject_faults(cluster, &mut load, &kinds, options.minutes).await?;
        println!("Waiting until every workload succeeds again.");
        let mut report = load.finish().await;
        report.check("failover", Ok(failover));
        let responses = cluster.check_responses().await.map_err(|error| error.to_string());
        report.check("processes", responses.map(|()| "every node and the gateway responded at the end".to_owned()));
        impossible.iter().for_each(|fault| report.not_run(&fault.name(), ONE_REGION));
        omitted.iter().for_each(|fault| report.not_run(&fault.name(), "the run ended before this fault"));

        write_page(&report.to_html())?;
        println!("\n{report}\nThe page is {}", page.display());
        ensure!(report.has_passed(), "a check failed; the logs are in {}", cluster.directory.0.display());
        Ok(())
    })
    .await
}

/// Injects each kind of fault once before any repeats. Returns the kinds for which there was no time.
async fn inject_faults(cluster: &Cluster, load: &mut Load, kinds: &[Fault], minutes: u64) -> Result<Vec<Fault>> {
    let (mut rng, mut round, mut omitted) = (load.rng("faults"), Vec::new(), kinds.to_vec());
    while load.now().as_secs() < minutes * 60 {
        if round.is_empty() {
            round = kinds.to_vec();
            rng.shuffle(&mut round);
        }
        let fault: Fault = round.remove(0);
        tokio::time::sleep(RECOVERY).await;
        // A kill would otherwise hide a loop.
        cluster.check_responses().await?;
        let start = load.now();
        let detail = fault.inject(cluster, &mut rng.fork("fault")).await?;
        println!("{:4} s  {:14}{detail}", start.as_secs(), fault.name());
        load.record_fault(&fault.name(), detail, start..load.now());
        omitted.retain(|kind| *kind != fault);
    }
    Ok(omitted)
}
