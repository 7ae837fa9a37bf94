//! `store can-stop` and `scheduler member can-stop`.
//!
//! The scheduler leader decides. Invariant: without its response the answer is an error, and never yes.

use std::collections::BTreeSet;

use super::schedulers::find;
use super::{Cell, Ctl, Error, Output, Result};

impl Ctl {
    /// Whether these stores can stop together now without an outage; without ids, whether any single store can.
    ///
    /// # Errors
    /// A store is unknown, or no scheduler leader of this release responds.
    pub async fn can_stop_stores(&self, ids: &[u64]) -> Result<(Output, bool)> {
        let names = Vec::from_iter(BTreeSet::from_iter(ids).into_iter().map(u64::to_string));
        answer("store", &names, self.scheduler.store_stop_obstacle(ids).await)
    }

    /// Like [`Ctl::can_stop_stores`], for schedulers with these ids, names or addresses.
    ///
    /// # Errors
    /// A scheduler is unknown, or no scheduler leader of this release responds.
    pub async fn can_stop_schedulers(&self, names: &[String]) -> Result<(Output, bool)> {
        let (members, _) = self.scheduler.get_members().await?;
        let ids = names.iter().map(|name| Ok(find(&members, name)?.member_id)).collect::<Result<Vec<_>>>()?;
        answer("scheduler", names, self.scheduler.scheduler_stop_obstacle(&ids).await)
    }
}

fn answer(kind: &str, names: &[String], obstacle: client::Result<Option<String>>) -> Result<(Output, bool)> {
    if let Err(client::Error::Status { code: tonic::Code::Unimplemented, .. }) = obstacle {
        let reason = "the scheduler leader runs an earlier release, which cannot tell; upgrade the schedulers first, \
                      and until then rely on /ready and `tinykv-ctl health`";
        return Err(Error::Setting(reason.to_owned()));
    }
    let obstacle = obstacle?;
    let text = match (&obstacle, names) {
        (Some(reason), _) => format!("no: {reason}"),
        (None, []) => format!("yes: any one {kind} can be stopped now"),
        (None, [name]) => format!("yes: {kind} {name} can be stopped now"),
        (None, names) => format!("yes: {kind}s {} can be stopped together now", names.join(", ")),
    };
    let can_stop = obstacle.is_none();
    let facts = vec![("can_stop", Cell::new("", can_stop)), ("reason", obstacle.map_or_else(Cell::none, Cell::from))];
    Ok((Output::Words(text, facts), can_stop))
}
