//! The flags that make a backup a scheduled one. Their names and units are restic's.

use std::num::NonZeroU32;
use std::time::Duration;

use ::backup::Retention;
use clap::{ArgGroup, Args};

/// The most backups in a chain.
const MAX_CHAIN: u32 = 1000;

#[derive(Args, Debug)]
#[group(id = "policy", conflicts_with_all = ["incremental", "verify", "number"])]
#[command(group(ArgGroup::new("rules").multiple(true)))]
pub struct Policy {
    /// Keep the newest N backups. Any --keep flag makes this a scheduled job, which saves, verifies and prunes.
    #[arg(long, value_name = "N", group = "rules", alias = "keep-last")]
    keep: Option<NonZeroU32>,
    /// Keep all backups of this last period, such as 36h, 14d or 1y6m. Here, m means months.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within: Option<Duration>,
    /// Keep the last backup of each of the last N days that have one, in UTC.
    #[arg(long, value_name = "N", group = "rules", value_parser = parse_count)]
    keep_daily: Option<u32>,
    /// Keep the last backup of each of the last N weeks that have one, from Monday to Sunday.
    #[arg(long, value_name = "N", group = "rules", value_parser = parse_count)]
    keep_weekly: Option<u32>,
    /// Keep the last backup of each of the last N months that have one.
    #[arg(long, value_name = "N", group = "rules", value_parser = parse_count)]
    keep_monthly: Option<u32>,
    /// With a --keep flag: make every Nth backup a full one. The default is 7, or --keep if that is less.
    #[arg(long, value_name = "N", requires = "rules", value_parser = parse_chain_length)]
    full_every: Option<NonZeroU32>,
    /// With a --keep flag: agree that the data has shrunk, so that the chains from before may be pruned.
    #[arg(long, requires = "rules")]
    accept_shrink: bool,
    /// With a --keep flag: show what a run would keep and delete now. Save and delete nothing.
    #[arg(long, requires = "rules")]
    pub dry_run: bool,
}

impl Policy {
    /// `None` for a manual backup.
    pub fn retention(&self) -> Option<Retention> {
        let counts = [self.keep_daily, self.keep_weekly, self.keep_monthly];
        let mut retention = self.keep.map(Retention::keeping).unwrap_or_default();
        retention.chain_length = self.full_every.unwrap_or(retention.chain_length);
        retention.within = self.keep_within.unwrap_or_default();
        [retention.daily, retention.weekly, retention.monthly] = counts.map(Option::unwrap_or_default);
        retention.accept_shrink = self.accept_shrink;
        (self.keep.is_some() || self.keep_within.is_some() || counts != [None; 3]).then_some(retention)
    }
}

fn parse_chain_length(text: &str) -> Result<NonZeroU32, String> {
    let length = text.parse().ok().filter(|length: &NonZeroU32| length.get() <= MAX_CHAIN);
    length.ok_or_else(|| format!("expected a number from 1 to {MAX_CHAIN}"))
}

fn parse_count(text: &str) -> Result<u32, &'static str> {
    let count = if text == "unlimited" { Some(u32::MAX) } else { text.parse().ok().filter(|count| *count > 0) };
    count.ok_or("expected a positive number, or `unlimited`; omit the flag to keep none")
}

/// Reading restic's `6m` as minutes would delete half a year. Months and years have their greatest lengths.
fn parse_period(text: &str) -> Result<Duration, &'static str> {
    let runs: Vec<&[u8]> =
        text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit()).collect();
    let add = |sum: Duration, term: &[&[u8]]| {
        let unit = match str::from_utf8(term.get(1)?).ok()?.trim() {
            "m" | "month" | "months" => "31d".to_owned(),
            "y" | "year" | "years" => "366d".to_owned(),
            other => format!("1{other}"),
        };
        let count = str::from_utf8(term[0]).ok()?.parse().ok()?;
        sum.checked_add(program::parse_duration(&unit).ok()?.checked_mul(count)?)
    };
    let period = runs.chunks(2).try_fold(Duration::ZERO, add).filter(|period| period.as_secs() > 0);
    period.ok_or("expected whole numbers with the units y, m (months), w, d, h, min or s, such as 14d or 1y6m")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        backup: crate::backup::Backup,
    }

    fn parse(flags: &str) -> Result<Option<Retention>, clap::Error> {
        let words = ["backup", "dest"].into_iter().chain(flags.split_whitespace());
        Ok(Line::try_parse_from(words)?.backup.policy.retention())
    }

    #[test]
    fn m_means_months() {
        let hours = ["36h", "2w", "6m", "1y1m1d1h", "120min"].map(|text| parse_period(text).unwrap().as_secs() / 3600);
        assert_eq!(hours, [36, 14 * 24, 186 * 24, 398 * 24 + 1, 2]);
        for wrong in ["", "14", "0d", "d", "-1d", "1.5d", "1d2", "6M", "1ü", "99999999999d"] {
            assert!(parse_period(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn any_rule_makes_a_scheduled_job_and_other_modes_take_none() {
        assert!(parse("--incremental").unwrap().is_none());
        let all = "--keep 2 --keep-daily 3 --keep-weekly 4 --keep-monthly unlimited";
        let Retention { keep, chain_length, daily, weekly, monthly, .. } = parse(all).unwrap().unwrap();
        assert_eq!([keep.get(), chain_length.get(), daily, weekly, monthly], [2, 2, 3, 4, u32::MAX]);
        for rule in ["--keep-last=9", "--keep-within=1d", "--keep-daily=1", "--keep-weekly=1", "--keep-monthly=1"] {
            assert_eq!(parse(rule).unwrap().unwrap().chain_length.get(), 7);
            assert!(["--incremental", "--verify"].iter().all(|mode| parse(&format!("{rule} {mode}")).is_err()));
        }
        for wrong in ["--dry-run", "--dry-run --incremental", "--accept-shrink", "--full-every 2", "--keep-daily 0"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
