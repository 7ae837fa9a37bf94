//! The table of processes, regions and leaders.
//!
//! The kernel says which processes run. The rest is the scheduler's view, which follows the stores' reports.

use std::fmt::Write;
use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::timeout;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::gateway::api::RegionStatus;
use crate::member::Member;

const REFRESH: Duration = Duration::from_millis(250);
const STATUS_LIMIT: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";

/// ANSI's codes.
#[derive(Clone, Copy)]
enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
    Plain = 39,
}

/// Redraws the table whenever it changes, until the user presses Enter.
pub async fn watch(cluster: &Cluster) -> Result<()> {
    ensure!(stdin().is_terminal() && stdout().is_terminal(), "`watch` needs a terminal; use `regions`");
    let mut enter = tokio::task::spawn_blocking(|| stdin().read_line(&mut String::new()));
    let mut shown = String::new();
    loop {
        let table = render(cluster).await.unwrap_or_else(|error| format!("error: {error:#}\n"));
        if table != shown {
            println!("{CLEAR_SCREEN}{table}\nLive view. Press Enter to leave.");
            shown = table;
        }
        if timeout(REFRESH, &mut enter).await.is_ok() {
            return Ok(());
        }
    }
}

pub async fn render(cluster: &Cluster) -> Result<String> {
    let status = timeout(STATUS_LIMIT, async { Client::new(&cluster.manifest).session().await?.status().await });
    let status = status.await.ok().and_then(Result::ok);
    let (members, failures) = (cluster.directory.members(), cluster.failures());
    let (mut text, mut running) = (format!("{:10}{:10}{:17}PID\n", "PROCESS", "STATE", "ADDRESS"), Vec::new());
    let mut legend = "";
    for &member in &members {
        let is_silent = match &status {
            Some(status) => member != Member::GATEWAY && !status.live_stores.contains(&member.0),
            None => member == Member::GATEWAY,
        };
        let pid = cluster.pid(member)?;
        let state = match pid {
            Some(_) if is_silent => {
                legend = "A silent process runs, but does not respond. If it loops, it fails within seconds.\n";
                cell("silent", Colour::Yellow)
            }
            Some(_) => cell("up", Colour::Green),
            None if failures.contains_key(&member) => cell("failed", Colour::Red),
            None => cell("down", Colour::Red),
        };
        running.extend(pid.map(|_| member));
        let pid = pid.map_or("-".to_owned(), |pid| pid.as_raw_nonzero().to_string());
        writeln!(text, "{member:10}{state}{:17}{pid}", cluster.manifest.address(member))?;
    }
    text += legend;

    let Some(status) = status else { return Ok(text + "\nOnly the gateway knows the regions.\n") };
    let nodes = &members[1..];
    let titles = String::from_iter(nodes.iter().map(|node| format!("{node:10}").to_uppercase()));
    writeln!(text, "\nREGION  TERM  {titles}KEYS")?;
    for region in &status.regions {
        let roles = String::from_iter(nodes.iter().map(|node| role(region, *node, running.contains(node))));
        writeln!(text, "{:<8}{:<6}{roles}{} .. {}", region.id, region.term, region.start, region.end)?;
    }
    if !status.is_complete {
        writeln!(text, "The regions of the other keys have not reported a leader yet.")?;
    }
    Ok(text)
}

fn role(region: &RegionStatus, node: Member, is_running: bool) -> String {
    if !region.stores.contains(&node.0) {
        cell("-", Colour::Plain)
    } else if !is_running {
        cell("down", Colour::Red)
    } else if region.leader == Some(node.0) {
        cell("leader", Colour::Green)
    } else {
        cell("follower", Colour::Plain)
    }
}

fn cell(word: &str, colour: Colour) -> String {
    if stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none() {
        format!("\x1b[{}m{word:10}\x1b[0m", colour as u8)
    } else {
        format!("{word:10}")
    }
}
