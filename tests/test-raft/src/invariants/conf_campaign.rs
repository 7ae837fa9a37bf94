//! R-CONF-CAMPAIGN: nobody stands for election who has no vote, or who has a committed change of membership in its log that it has not
//! applied: it would count votes by a configuration that is no longer in force (Raft thesis, section 4.1).

use raft_core::Role;

use super::{Event, Rule};
use crate::group::describe_conf;

/// Remembers nothing.
#[derive(Clone, Debug, Default, Hash)]
pub struct MayCampaign;

impl Rule for MayCampaign {
    const ID: &'static str = "R-CONF-CAMPAIGN";

    fn check(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::Step(step) = event else { return Ok(()) };
        let (id, before, now) = (step.member.id, step.before, step.now);
        if now.role == Role::Follower || before.role != Role::Follower || before.life != now.life {
            return Ok(());
        }
        if let Some(pending) = step.member.seen.log.changes(now.applied + 1, before.commit).next() {
            return Err(format!(
                "node {id} started an election in term {} before it applied the committed conf change at index \
                 {pending}",
                now.term
            ));
        }
        let conf = &step.member.machine.conf;
        if conf.voters.contains(&id) || conf.voters_outgoing.contains(&id) {
            return Ok(());
        }
        Err(format!(
            "node {id} started an election in term {}, but is not a voter in its configuration {}",
            now.term,
            describe_conf(conf)
        ))
    }
}
