//! `watch`: what changes under a prefix, as it is committed.

use std::io::{IsTerminal, Write};
use std::ops::Bound;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use client::{CallError, Change, ChangeFeed, Changes, Client, FeedMonitor, Pair};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use kv_types::text::escape;
use kv_types::timestamp::physical;
use serde::Serialize;

use crate::error::{Error, Result};
use crate::pairs::end_of_prefix;
use crate::resume::check_feed;
use crate::text::{bytes_of, range, readable};
use crate::time::{Moment, written};
use crate::wildcard;

/// A named feed prints a resolved timestamp at least this often.
const CHECKPOINT_MS: u64 = 10_000;
/// A large batch is printed in pieces of this size.
const OUTPUT_BYTES: usize = 1 << 20;
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| std::io::stdout().is_terminal());

#[derive(Args, Debug)]
pub struct Watch {
    /// Watch only the keys with this prefix; all keys if omitted.
    #[arg(default_value = "", value_parser = bytes_of)]
    prefix: Bytes,
    /// The same as the argument PREFIX.
    #[arg(long = "prefix", value_name = "PREFIX", value_parser = bytes_of, conflicts_with = "prefix")]
    prefix_flag: Option<Bytes>,
    /// Print the changes committed after this time: `now`, an age such as 30s, 5m or 2h, a UTC time such as
    /// 2026-01-31T12:00:00Z or 2026-01-31T12:00:00.250Z, or a cluster timestamp.
    #[arg(long, default_value = "now", value_name = "TIME")]
    from: Moment,
    /// Print the existing key-value pairs first, with the current time as their commit time.
    #[arg(long, conflicts_with = "from")]
    all: bool,
    /// Exit when all changes up to this time are printed.
    #[arg(long, value_name = "TIME")]
    until: Option<Moment>,
    /// Also print each key's previous value.
    #[arg(long)]
    old: bool,
    /// Print JSON lines: changes, and resolved timestamps up to which the changes are complete.
    #[arg(long)]
    json: bool,
    /// Keep unread changes for 24 hours after this command exits, so that it can resume with --from and the same name.
    #[arg(long, value_name = "NAME", value_parser = feed_name)]
    name: Option<String>,
}

/// A line of JSON.
#[derive(Serialize)]
#[serde(untagged)]
enum Line {
    Change {
        commit_ts: u64,
        start_ts: u64,
        key: String,
        /// `null` if the key was removed.
        value: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        old_value: Option<String>,
    },
    Resolved {
        resolved_ts: u64,
        /// Lets a reader check that its checkpoint is from the same keyspace.
        #[serde(skip_serializing_if = "Option::is_none")]
        keyspace_id: Option<u32>,
    },
}

impl Watch {
    /// Shows changes until the time is over, or Ctrl-C.
    ///
    /// # Errors
    /// The feed cannot go on, or nobody reads what is shown.
    pub async fn run(self, client: &Client) -> Result<()> {
        if let (Some(name), Moment::Timestamp(_)) = (&self.name, self.from) {
            check_feed(client, name).await?;
        }
        let prefix = self.prefix_flag.as_ref().unwrap_or(&self.prefix);
        wildcard::warn([prefix], "watch PREFIX");
        let keyspace_id = client.keyspace_id();
        let now = client.transactions().snapshot().await?.ts();
        let (since, range) = (self.from.timestamp(now), range(prefix.clone(), end_of_prefix(prefix)));
        // Before the scan, so that the feed's safe point protects the scan too.
        let mut feed = match &self.name {
            Some(name) => client.named_changes(name, range.clone(), since, self.old),
            None => client.changes(range.clone(), since, self.old),
        };
        let monitor = feed.monitor();
        let show = async {
            if self.all {
                let (snapshot, (start, end)) = (client.transactions().snapshot_at(now), range);
                self.show_all(resuming(start, |from| snapshot.scan((from, end.clone()))), now, keyspace_id).await?;
            }
            self.show(&mut feed, now, keyspace_id).await
        };
        let shown = tokio::select! {
            shown = show => shown,
            () = report_stalls(monitor) => Ok(()),
            _ = tokio::signal::ctrl_c() => Ok(()),
        };
        feed.close().await;
        shown
    }

    async fn show(&self, feed: &mut ChangeFeed, now: u64, keyspace_id: Option<u32>) -> Result<()> {
        let until = self.until.as_ref().map(|until| until.timestamp(now));
        let mut last_checkpoint = 0;
        loop {
            let Changes { changes, resolved_ts } = feed.next().await?;
            // Who goes on from the end of this call must not get anything twice.
            let resolved_ts = until.map_or(resolved_ts, |until| resolved_ts.min(until));
            let mut text = Vec::new();
            for change in changes.into_iter().take_while(|change| change.commit_ts <= resolved_ts) {
                if text.len() >= OUTPUT_BYTES {
                    show(&std::mem::take(&mut text))?;
                }
                self.write(&mut text, change);
            }
            let is_over = until.is_some_and(|until| resolved_ts >= until);
            // The safe point of a named feed moves on while nothing changes, so its reader needs new checkpoints.
            let is_due = self.name.is_some() && physical(resolved_ts) >= physical(last_checkpoint) + CHECKPOINT_MS;
            if self.json && (is_over || is_due || !text.is_empty()) {
                last_checkpoint = resolved_ts;
                line(&mut text, &Line::Resolved { resolved_ts, keyspace_id });
            }
            show(&text)?;
            if is_over {
                return Ok(());
            }
        }
    }

    /// Pairs as they were at `now`, as if all of them had been written then.
    async fn show_all(
        &self,
        pairs: impl Stream<Item = Result<Pair, CallError>>,
        now: u64,
        keyspace_id: Option<u32>,
    ) -> Result<()> {
        let mut pairs = std::pin::pin!(pairs);
        while let Some((key, value)) = pairs.try_next().await? {
            let mut text = Vec::new();
            self.write(&mut text, Change { key, value: Some(value), old_value: None, start_ts: now, commit_ts: now });
            show(&text)?;
        }
        let mut text = Vec::new();
        if self.json {
            line(&mut text, &Line::Resolved { resolved_ts: now, keyspace_id });
        }
        show(&text)
    }

    fn write(&self, text: &mut Vec<u8>, Change { key, value, old_value, start_ts, commit_ts }: Change) {
        if self.json {
            let escaped = |bytes: Bytes| escape(&bytes);
            let (key, value, old_value) = (escaped(key), value.map(escaped), old_value.map(escaped));
            return line(text, &Line::Change { commit_ts, start_ts, key, value, old_value });
        }
        let value = value.as_deref().map_or("(removed)".to_owned(), readable);
        let before = old_value.map(|old| format!("\t(was {})", readable(&old))).unwrap_or_default();
        let _ = writeln!(text, "{}\t{}\t{value}{before}", written(physical(commit_ts)), readable(&key));
    }
}

/// Reports on standard error when the feed stalls and resumes, until it is dropped.
async fn report_stalls(monitor: FeedMonitor) {
    let mut warned_at: Option<Instant> = None;
    while let Some(status) = monitor.status() {
        // A closed standard error must not end the feed.
        match status.stalled_for {
            Some(time) if warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_INTERVAL) => {
                warned_at = Some(Instant::now());
                let _ = writeln!(
                    std::io::stderr(),
                    "warning: the feed has been stalled for {} s: {status}; still waiting, see `tinykv-ctl health`",
                    time.as_secs()
                );
            }
            None if warned_at.take().is_some() => _ = writeln!(std::io::stderr(), "the feed has resumed"),
            Some(_) | None => {}
        }
        tokio::time::sleep(STALL_CHECK_INTERVAL).await;
    }
}

/// The pairs of `scan` from `start` on. After a temporary error, a new scan continues after the last key.
fn resuming<S: Stream<Item = Result<Pair, CallError>>>(
    start: Bound<Bytes>,
    scan: impl Fn(Bound<Bytes>) -> S,
) -> impl Stream<Item = Result<Pair, CallError>> {
    stream::unfold((Box::pin(scan(start.clone())), start, scan), |(mut pairs, from, scan)| async move {
        loop {
            match pairs.next().await? {
                Err(error) if error.is_retryable() => pairs = Box::pin(scan(from.clone())),
                next => {
                    let from = next.as_ref().map_or(from, |(key, _)| Bound::Excluded(key.clone()));
                    return Some((next, (pairs, from, scan)));
                }
            }
        }
    })
}

/// A name that an operator can read in `tinykv-ctl gc status`, and type again.
fn feed_name(text: &str) -> std::result::Result<String, &'static str> {
    let is_valid = (1..=200).contains(&text.len()) && !text.contains(char::is_control);
    if is_valid { Ok(text.to_owned()) } else { Err("use 1 to 200 bytes, without control characters") }
}

fn show(text: &[u8]) -> Result<()> {
    let mut out = std::io::stdout().lock();
    let shown = out.write_all(text).and_then(|()| out.flush());
    shown.map_err(|source| Error::File { path: "standard output".into(), source })
}

fn line(text: &mut Vec<u8>, line: &Line) {
    write_line(text, line, *IS_TERMINAL);
}

fn write_line(text: &mut Vec<u8>, line: &Line, with_time: bool) {
    #[derive(Serialize)]
    struct Timed<'a> {
        #[serde(flatten)]
        line: &'a Line,
        #[serde(skip_serializing_if = "Option::is_none")]
        time: Option<String>,
    }
    let (Line::Change { commit_ts: ts, .. } | Line::Resolved { resolved_ts: ts, .. }) = line;
    let line = Timed { line, time: with_time.then(|| written(physical(*ts))) };
    serde_json::to_writer(&mut *text, &line).expect("invariant: numbers and strings can be serialised as JSON");
    text.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_initial_scan_continues_after_a_timeout() {
        let scan = |from: Bound<Bytes>| {
            let (key, error) = match from == Bound::Excluded("a".into()) {
                false => ("a", CallError::TimedOut { spent: String::new(), last: String::new() }),
                true => ("b", CallError::Refused(String::new())),
            };
            stream::iter([Ok((key.into(), Bytes::new())), Err(error)])
        };
        let keys: Vec<_> = resuming(Bound::Unbounded, scan).take(4).map(|pair| Some(pair.ok()?.0)).collect().await;
        assert_eq!(keys, [Some("a".into()), Some("b".into()), None]);
    }

    #[test]
    fn a_name_is_short_and_printable() {
        assert!(feed_name("copy of users").is_ok());
        assert!(["", "two\nlines", &"x".repeat(201)].iter().all(|name| feed_name(name).is_err()));
    }

    #[test]
    fn a_terminal_gets_the_time_of_day() {
        let mut text = Vec::new();
        write_line(
            &mut text,
            &Line::Resolved { resolved_ts: kv_types::timestamp::timestamp(1000, 0), keyspace_id: None },
            true,
        );
        assert_eq!(text, b"{\"resolved_ts\":262144000,\"time\":\"1970-01-01T00:00:01.000Z\"}\n");
    }

    #[test]
    fn a_checkpoint_names_its_keyspace() {
        let mut text = Vec::new();
        for keyspace_id in [None, Some(0)] {
            write_line(&mut text, &Line::Resolved { resolved_ts: 5, keyspace_id }, false);
        }
        assert_eq!(text, b"{\"resolved_ts\":5}\n{\"resolved_ts\":5,\"keyspace_id\":0}\n");
    }
}
