//! The schedulers themselves: their list, their removal, and the transfer of their leadership.

use proto::healthpb::Problem;
use proto::pdpb::Member;

use super::{Cell, Ctl, Error, Output, Result, versions};

impl Ctl {
    /// One line for each scheduler.
    ///
    /// # Errors
    /// No scheduler answers.
    pub async fn schedulers(&self) -> Result<Output> {
        let (members, leader) = self.scheduler.get_members().await?;
        let leader_id = leader.map_or(0, |leader| leader.member_id);
        let health = self.scheduler.get_health().await.ok();
        let rows = members.iter().map(|member| {
            let leads = member.member_id == leader_id;
            let leads = Cell::new(if leads { "yes" } else { "" }, leads);
            [
                member.member_id.into(),
                member.name.clone().into(),
                address(member).into(),
                leads,
                versions::cell(&member.git_hash),
                health.as_ref().map_or_else(Cell::none, |health| state(member.member_id, &health.problems).into()),
            ]
        });
        Ok(Output::list_with_headings(
            [
                ("id", "id"),
                ("name", "name"),
                ("address", "address"),
                ("leads", "leader"),
                ("version", "version"),
                ("state", "state"),
            ],
            rows,
        ))
    }

    /// Takes a scheduler out of the cluster for good; `who` is its id, its name or its address.
    ///
    /// # Errors
    /// There is none, or more than one; the others refuse, because they would have no majority.
    pub async fn remove_scheduler(&self, who: &str) -> Result<Output> {
        let (members, _) = self.scheduler.get_members().await?;
        let member = find(&members, who)?;
        self.scheduler.remove_scheduler(member.member_id).await?;
        Ok(Output::words(format!("removed scheduler {} at {}; its process will exit", member.name, address(member))))
    }

    /// Makes a scheduler the leader, and waits until it serves; `who` is its id, its name or its address.
    ///
    /// # Errors
    /// No scheduler matches, or more than one; it cannot lead, or did not take over.
    pub async fn transfer_scheduler_leader(&self, who: &str) -> Result<Output> {
        let (members, _) = self.scheduler.get_members().await?;
        let member = find(&members, who)?;
        self.scheduler.transfer_scheduler_leader(member.member_id).await?;
        let (name, address) = (member.name.as_str(), address(member));
        let facts = vec![("id", member.member_id.into()), ("name", name.into()), ("address", address.into())];
        Ok(Output::Words(format!("scheduler {name} at {address} is the leader"), facts))
    }
}

/// The only member with this id, name or address.
pub(super) fn find<'a>(members: &'a [Member], who: &str) -> Result<&'a Member> {
    let is_meant =
        |member: &&Member| member.member_id.to_string() == who || member.name == who || address(member) == who;
    let meant: Vec<&Member> = members.iter().filter(is_meant).collect();
    let [member] = meant[..] else {
        let matching = if meant.is_empty() { "no scheduler" } else { "more than one scheduler" };
        let reason = format!("{matching} matches `{who}`; use an id from `tinykv-ctl scheduler member list`");
        return Err(Error::Setting(reason));
    };
    Ok(member)
}

fn state(member_id: u64, problems: &[Problem]) -> &'static str {
    match problems.iter().find(|problem| problem.scheduler_id == member_id) {
        None => "Up",
        Some(problem) if problem.kind == "scheduler-unreachable" => "Unreachable",
        Some(_) => "Unhealthy",
    }
}

fn address(member: &Member) -> &str {
    member.address().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedulers_of_the_same_name_have_their_own_states() {
        let problems = [(1, "scheduler-unreachable"), (2, "clock-offset")].map(|(scheduler_id, kind)| Problem {
            kind: kind.to_owned(),
            scheduler: "scheduler".to_owned(),
            scheduler_id,
            ..Default::default()
        });
        assert_eq!([1, 2, 3].map(|id| state(id, &problems)), ["Unreachable", "Unhealthy", "Up"]);
    }
}
