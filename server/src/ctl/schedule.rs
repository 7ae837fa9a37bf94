//! What the scheduler does by itself: its settings, what is under way, and why.

use std::ops::RangeInclusive;

use proto::featurepb::ExactSplits;
use proto::metapb::StoreState;
use proto::operatorpb::{MergeSettings, OperatorInfo, Schedule};

use super::merges;
use super::operators::state;
use super::{Cell, Ctl, Error, Output, Result};

/// The current and the former name of each renamed setting. `set` accepts both, and JSON keeps the former.
const RENAMED: [(&str, &str); 2] =
    [("max-concurrent-replica-moves", "replicas-at-a-time"), ("max-concurrent-leader-transfers", "leaders-at-a-time")];

/// The replica count, which is part of PD's cluster configuration, and the range that every scheduler accepts.
const MAX_REPLICAS: &str = "max-replicas";
const MAX_REPLICAS_RANGE: RangeInclusive<u32> = 1..=9;

/// The other setting that is not part of [`Schedule`], and its values.
const EXACT_SPLITS: &str = "exact-raw-splits";
const EXACT_SPLITS_VALUES: [ExactSplits; 3] = [ExactSplits::Auto, ExactSplits::On, ExactSplits::Off];

/// A setting that can be changed.
pub(super) enum Setting<'a> {
    Switch(&'a mut bool),
    Seconds(&'a mut u64),
    Count(&'a mut u32),
    /// With what the value must be, such as "a number of keys".
    Amount(&'a mut u64, &'static str),
}

impl Setting<'_> {
    fn cell(&self) -> Cell {
        match self {
            Self::Switch(on) => Cell::new(if **on { "on" } else { "off" }, **on),
            Self::Seconds(number) | Self::Amount(number, _) => (**number).into(),
            Self::Count(number) => u64::from(**number).into(),
        }
    }

    fn assign(&mut self, name: &str, value: &str) -> Result<()> {
        let wrong = |wanted: &str| Error::Setting(format!("{name} must be {wanted}, not `{value}`"));
        match self {
            Self::Switch(on) => {
                **on = match value {
                    "on" => true,
                    "off" => false,
                    _ => return Err(wrong("on or off")),
                }
            }
            Self::Seconds(number) => {
                **number = program::parse_seconds(value)
                    .map_err(|_| wrong("a number of seconds, or a duration such as 30m"))?;
            }
            Self::Count(number) => **number = value.parse().map_err(|_| wrong("a number"))?,
            Self::Amount(number, wanted) => **number = value.parse().map_err(|_| wrong(wanted))?,
        }
        Ok(())
    }
}

/// All settings by name, with what they do.
fn settings(schedule: &mut Schedule) -> [(&'static str, Setting<'_>, &'static str); 9] {
    use Setting::{Count, Seconds, Switch};
    [
        ("repair", Switch(&mut schedule.repair), "replace missing replicas, and drain stores that are being removed"),
        ("balance-leaders", Switch(&mut schedule.balance_leaders), "even out the stores' leader counts"),
        ("balance-regions", Switch(&mut schedule.balance_regions), "even out the stores' data sizes"),
        (
            "max-store-down-seconds",
            Seconds(&mut schedule.max_store_down_seconds),
            "time without a heartbeat until a store's replicas are rebuilt elsewhere",
        ),
        (
            "max-concurrent-replica-moves",
            Count(&mut schedule.replicas_at_a_time),
            "concurrent replica moves to a store, and from it",
        ),
        ("max-concurrent-leader-transfers", Count(&mut schedule.leaders_at_a_time), "concurrent leader transfers"),
        (
            "spread-replicas",
            Switch(&mut schedule.spread_replicas),
            "keep a region's replicas in different zones, racks and hosts",
        ),
        (
            "hot-region-keys",
            Count(&mut schedule.hot_region_keys),
            "keys read and written per second that make a region hot; 0 disables the detection",
        ),
        (
            "split-hot-regions",
            Switch(&mut schedule.split_hot_regions),
            "split a hot region whose load exceeds one store's share",
        ),
    ]
}

impl Ctl {
    /// The settings, one a line.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn schedule(&self) -> Result<Output> {
        let mut schedule = self.scheduler.get_schedule().await?;
        let rows = settings(&mut schedule).map(|(name, setting, what)| {
            let former = RENAMED.into_iter().find(|(current, _)| *current == name).map_or(name, |(_, former)| former);
            [Cell::new(name, former), setting.cell(), what.into()]
        });
        let exact_splits = self.scheduler.get_features().await?.exact_splits_setting().as_str_name().to_lowercase();
        let what = "split between raw keys that share eight bytes; auto: only without transactional data of API V1";
        let replicas = u64::from(self.scheduler.get_cluster_config().await?.max_peer_count);
        let rows = rows.into_iter().chain([
            [EXACT_SPLITS.into(), exact_splits.into(), what.into()],
            [MAX_REPLICAS.into(), replicas.into(), "replicas per region; regions follow while repair is on".into()],
        ]);
        let mut merge = self.merge_settings().await?;
        let merge = merge.iter_mut().flat_map(merges::settings);
        let rows = rows.chain(merge.map(|(name, setting, what)| [name.into(), setting.cell(), what.into()]));
        Ok(Output::list_with_headings([("setting", "setting"), ("value", "value"), ("what", "description")], rows))
    }

    /// Changes one of them.
    ///
    /// # Errors
    /// [`Error::Setting`] for a name or a value that is none; the scheduler, for one out of range.
    pub async fn set_schedule(&self, name: &str, value: &str) -> Result<Output> {
        if name == MAX_REPLICAS {
            self.set_max_replicas(value).await?;
            return self.schedule().await;
        }
        if name == EXACT_SPLITS {
            let setting = EXACT_SPLITS_VALUES.into_iter().find(|known| known.as_str_name().to_lowercase() == value);
            let wrong = || Error::Setting(format!("{name} must be auto, on or off, not `{value}`"));
            self.scheduler.set_exact_splits(setting.ok_or_else(wrong)?).await?;
            return self.schedule().await;
        }
        if let Some(at) = merge_names().iter().position(|known| *known == name) {
            let mut merge = self.scheduler.get_merge_settings().await?;
            merges::settings(&mut merge)[at].1.assign(name, value)?;
            self.scheduler.put_merge_settings(merge).await?;
            return self.schedule().await;
        }
        let mut schedule = self.scheduler.get_schedule().await?;
        set(&mut schedule, name, value)?;
        self.scheduler.put_schedule(schedule).await?;
        self.schedule().await
    }

    async fn set_max_replicas(&self, value: &str) -> Result<()> {
        let count = value.parse().ok().filter(|count| MAX_REPLICAS_RANGE.contains(count)).ok_or_else(|| {
            let (least, most) = MAX_REPLICAS_RANGE.into_inner();
            Error::Setting(format!("{MAX_REPLICAS} must be a number from {least} to {most}, not `{value}`"))
        })?;
        let mut config = self.scheduler.get_cluster_config().await?;
        // Regions that cannot reach their replica count are not balanced, and no store can be removed.
        if count > config.max_peer_count && self.scheduler.is_bootstrapped().await? {
            let stores = self.scheduler.get_all_stores().await?;
            let stores = stores.iter().filter(|store| store.state() == StoreState::Up).count();
            if stores < count as usize {
                return Err(Error::Setting(format!(
                    "{count} replicas need {count} stores that are not being removed, but the cluster has {stores}; \
                     add stores first"
                )));
            }
        }
        config.max_peer_count = count;
        Ok(self.scheduler.put_cluster_config(config).await?)
    }

    /// What is done with regions now, and what was done last.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn operators(&self) -> Result<Output> {
        let rows = self.scheduler.list_operators().await?.into_iter().map(|operator| {
            let (status, seconds) = (operator.status(), operator.milliseconds as f64 / 1000.0);
            let OperatorInfo { region_id, description, author, reason, .. } = operator;
            let seconds = Cell::new(format!("{seconds:.1}"), seconds);
            let author = if author == "people" { Cell::new("administrator", author) } else { Cell::from(author) };
            [region_id.into(), seconds, state(status), author, description.into(), reason.into()]
        });
        let columns = [
            ("region", "region"),
            ("seconds", "seconds"),
            ("state", "state"),
            ("by", "origin"),
            ("what", "operator"),
            ("why", "reason"),
        ];
        Ok(Output::list_with_headings(columns, rows))
    }

    /// Why a region is where it is.
    ///
    /// # Errors
    /// The scheduler does not know it.
    pub async fn why_region(&self, id: u64) -> Result<Output> {
        Ok(Output::words(self.scheduler.explain(id, 0).await?))
    }

    /// How a store is, and what it waits for.
    ///
    /// # Errors
    /// The scheduler does not know it.
    pub async fn why_store(&self, id: u64) -> Result<Output> {
        Ok(Output::words(self.scheduler.explain(0, id).await?))
    }

    /// A store that was to leave stays.
    ///
    /// # Errors
    /// It was not to leave.
    pub async fn keep_store(&self, id: u64) -> Result<Output> {
        self.scheduler.keep_store(id).await?;
        Ok(Output::words(format!("the removal of store {id} is cancelled")))
    }
}

/// The names that [`Ctl::set_schedule`] takes.
pub fn setting_names() -> Vec<&'static str> {
    let own = settings(&mut Schedule::default()).map(|(name, ..)| name);
    [&own[..], &[EXACT_SPLITS, MAX_REPLICAS], &merge_names()].concat()
}

fn merge_names() -> [&'static str; 4] {
    merges::settings(&mut MergeSettings::default()).map(|(name, ..)| name)
}

fn set(schedule: &mut Schedule, name: &str, value: &str) -> Result<()> {
    let name = RENAMED.into_iter().find(|(_, former)| *former == name).map_or(name, |(current, _)| current);
    let mut all = settings(schedule);
    let Some((_, setting, _)) = all.iter_mut().find(|(known, ..)| *known == name) else {
        let names = setting_names().join(", ");
        return Err(Error::Setting(format!("unknown setting `{name}`; the settings are {names}")));
    };
    setting.assign(name, value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_setting_accepts_both_names() {
        let expected = Schedule { replicas_at_a_time: 2, leaders_at_a_time: 3, ..Default::default() };
        for (moves, transfers) in [
            ("max-concurrent-replica-moves", "max-concurrent-leader-transfers"),
            ("replicas-at-a-time", "leaders-at-a-time"),
        ] {
            let mut schedule = Schedule::default();
            set(&mut schedule, moves, "2").unwrap();
            set(&mut schedule, transfers, "3").unwrap();
            assert_eq!(schedule, expected);
        }
    }

    #[test]
    fn a_setting_is_changed_by_name_and_nonsense_is_refused() {
        let mut schedule = Schedule::default();
        set(&mut schedule, "repair", "on").unwrap();
        set(&mut schedule, "max-store-down-seconds", "60").unwrap();
        assert_eq!(schedule, Schedule { repair: true, max_store_down_seconds: 60, ..Default::default() });
        for (name, value, message) in
            [("repairs", "on", "unknown setting"), ("repair", "yes", "on or off"), ("leaders-at-a-time", "x", "number")]
        {
            assert!(set(&mut schedule, name, value).unwrap_err().to_string().contains(message), "{name} {value}");
        }
    }
}
