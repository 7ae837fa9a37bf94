//! The flags that make a backup a scheduled one. Their names and units are restic's.

use std::num::NonZeroU32;
use std::time::Duration;

use ::backup::Retention;
use clap::{ArgGroup, Args};

/// The most backups in a chain.
const MAX_CHAIN: u32 = 1000;

#[derive(Args, Debug)]
#[group(id = "policy", conflicts_with_all = ["incremental", "verify", "number"])]
#[command(group(ArgGroup::new("rules").multiple(true)), next_help_heading = "Scheduled jobs")]
pub struct Policy {
    /// Keep the newest N backups. Any --keep flag makes this a scheduled job, which saves, verifies and prunes.
    #[arg(long, short_alias = 'l', value_name = "N", group = "rules", alias = "keep-last", value_parser = parse_count)]
    keep: Option<u32>,
    /// Keep all backups of this last period, such as 36h, 14d or 1y6m. Here, m means months.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within: Option<Duration>,
    /// Keep the last backup of each of the last N hours that have one.
    #[arg(long, short_alias = 'H', value_name = "N", group = "rules", value_parser = parse_count)]
    keep_hourly: Option<u32>,
    /// Keep the last backup of each of the last N days that have one, in UTC.
    #[arg(long, short_alias = 'd', value_name = "N", group = "rules", value_parser = parse_count)]
    keep_daily: Option<u32>,
    /// Keep the last backup of each of the last N weeks that have one, from Monday to Sunday.
    #[arg(long, short_alias = 'w', value_name = "N", group = "rules", value_parser = parse_count)]
    keep_weekly: Option<u32>,
    /// Keep the last backup of each of the last N months that have one.
    #[arg(long, short_alias = 'm', value_name = "N", group = "rules", value_parser = parse_count)]
    keep_monthly: Option<u32>,
    /// Keep the last backup of each of the last N years that have one.
    #[arg(long, short_alias = 'y', value_name = "N", group = "rules", value_parser = parse_count)]
    keep_yearly: Option<u32>,
    /// Keep the last backup of each hour in this last period.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within_hourly: Option<Duration>,
    /// Keep the last backup of each day in this last period.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within_daily: Option<Duration>,
    /// Keep the last backup of each week in this last period.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within_weekly: Option<Duration>,
    /// Keep the last backup of each month in this last period.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within_monthly: Option<Duration>,
    /// Keep the last backup of each year in this last period.
    #[arg(long, value_name = "DURATION", group = "rules", value_parser = parse_period)]
    keep_within_yearly: Option<Duration>,
    /// Always refused. If it were unknown, the error would suggest a rule that deletes the wanted backups.
    #[arg(long, value_name = "TAGS", hide = true)]
    keep_tag: Vec<String>,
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
    /// `None` for a manual backup. Fails if the rules keep nothing.
    pub fn retention(&self) -> Result<Option<Retention>, String> {
        if !self.keep_tag.is_empty() {
            return Err("--keep-tag: backups have no tags; to keep a chain, copy it out of the destination".to_owned());
        }
        let counts =
            [self.keep, self.keep_hourly, self.keep_daily, self.keep_weekly, self.keep_monthly, self.keep_yearly];
        let periods = [
            self.keep_within,
            self.keep_within_hourly,
            self.keep_within_daily,
            self.keep_within_weekly,
            self.keep_within_monthly,
            self.keep_within_yearly,
        ];
        if counts == [None; 6] && periods == [None; 6] {
            return Ok(None);
        }
        let (counts, periods) = (counts.map(Option::unwrap_or_default), periods.map(Option::unwrap_or_default));
        if counts == [0; 6] && periods == [Duration::ZERO; 6] {
            return Err("every --keep flag is 0, which would keep no backup; raise one of them".to_owned());
        }
        let mut retention = self.keep.and_then(NonZeroU32::new).map(Retention::keeping).unwrap_or_default();
        retention.chain_length = self.full_every.unwrap_or(retention.chain_length);
        [_, retention.hourly, retention.daily, retention.weekly, retention.monthly, retention.yearly] = counts;
        [
            retention.within,
            retention.within_hourly,
            retention.within_daily,
            retention.within_weekly,
            retention.within_monthly,
            retention.within_yearly,
        ] = periods;
        retention.accept_shrink = self.accept_shrink;
        Ok(Some(retention))
    }
}

fn parse_chain_length(text: &str) -> Result<NonZeroU32, String> {
    let length = text.parse().ok().filter(|length: &NonZeroU32| length.get() <= MAX_CHAIN);
    length.ok_or_else(|| format!("expected a number from 1 to {MAX_CHAIN}"))
}

fn parse_count(text: &str) -> Result<u32, &'static str> {
    if text == "unlimited" { Ok(u32::MAX) } else { text.parse().map_err(|_| "expected a count, or `unlimited`") }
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
    // An empty value is probably an unset variable, and `6ms` a mistyped `6m`. Neither may switch a rule off.
    let is_plausible = |period: &Duration| !text.is_empty() && (period.is_zero() || period.as_secs() > 0);
    let period = runs.chunks(2).try_fold(Duration::ZERO, add).filter(is_plausible);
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

    fn parse(flags: &str) -> Result<Option<Retention>, String> {
        let words = ["backup", "dest"].into_iter().chain(flags.split_whitespace());
        Line::try_parse_from(words).map_err(|error| error.to_string())?.backup.policy.retention()
    }

    #[test]
    fn m_means_months() {
        let hours = ["36h", "2w", "6m", "1y1m1d1h", "120min"].map(|text| parse_period(text).unwrap().as_secs() / 3600);
        assert_eq!(hours, [36, 14 * 24, 186 * 24, 398 * 24 + 1, 2]);
        for wrong in ["", "14", "6ms", "d", "-1d", "1.5d", "1d2", "6M", "1ü", "99999999999d"] {
            assert!(parse_period(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn each_of_restics_flags_sets_its_own_rule() {
        let long = "--keep-last 1 --keep-hourly 2 --keep-daily 3 --keep-weekly 4 --keep-monthly 5 --keep-yearly 6";
        for flags in [long, "-l 1 -H 2 -d 3 -w 4 -m 5 -y 6"] {
            let Retention { keep, hourly, daily, weekly, monthly, yearly, .. } = parse(flags).unwrap().unwrap();
            assert_eq!([keep.get(), hourly, daily, weekly, monthly, yearly], [1, 2, 3, 4, 5, 6]);
        }
        for (index, suffix) in ["", "-hourly", "-daily", "-weekly", "-monthly", "-yearly"].into_iter().enumerate() {
            let it = parse(&format!("--keep-within{suffix} 1h --full-every 2")).unwrap().unwrap();
            let periods =
                [it.within, it.within_hourly, it.within_daily, it.within_weekly, it.within_monthly, it.within_yearly];
            let mut expected = [0; 6];
            expected[index] = 3600;
            assert_eq!(periods.map(|period| period.as_secs()), expected);
        }
        assert_eq!(parse("--keep-last unlimited").unwrap().unwrap().keep, NonZeroU32::MAX);
        assert!(parse("--keep 1 --keep-tag yearly").unwrap_err().contains("no tags"));
    }

    #[test]
    fn zero_switches_a_rule_off_but_not_the_last_one() {
        for zeros in ["--keep 0", "--keep-within 0d", "--keep-last 0 --keep-yearly 0 --keep-within-daily 0y0h"] {
            assert!(parse(zeros).unwrap_err().contains("would keep no backup"), "{zeros}");
            let [with, without] = [zeros, ""].map(|flags| parse(&format!("{flags} --keep-daily 3")).unwrap());
            assert_eq!(format!("{with:?}"), format!("{without:?}"));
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
