//! What a person can do, as a line of words. The page writes these lines, and so do scenarios.

use scheduler::state::OperatorKind;
use test_raftstore::cluster::driver::{Driver, Step};
use test_raftstore::sim::{InjectedBug, Simulation};

use crate::scene::{LONGEST_WAIT, NotUnderstood};

/// A store, by its id or by what it is at that moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// This store.
    Store(u64),
    /// The one that leads the first region.
    Leader,
    /// The first one that does not.
    Follower,
}

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// `step`: up to the next thing that can be seen.
    Step,
    /// `news`: until a role changes, a client has its answer, or the like.
    News,
    /// `wait 50`: so many milliseconds pass.
    Wait(u64),
    /// `cut 1 2`, and `mend 1 2`: the link between two stores.
    Link(Who, Who, bool),
    /// `isolate leader`, and `rejoin 1`: all links of a store.
    Links(Who, bool),
    /// `crash 1`: the power of a store fails.
    Crash(Who),
    /// `start 1`: it comes back.
    Start(Who),
    /// `disk 1 300`: the disk of a store takes so many milliseconds for a write.
    Disk(Who, u64),
    /// `put colour blue`: a client writes.
    Put(String, String),
    /// `get colour`: a client reads.
    Get(String),
    /// `split m`: a region is to begin at this key.
    Split(String),
    /// `lead 2`, `add 4`, `remove 3`, with a key if another region is meant than the first.
    Order(Who, Want, String),
    /// `bug acknowledge-early`: the stores have a bug from now on.
    Bug(InjectedBug),
}

/// What a region is to be like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Want {
    /// Led by a store.
    Leader,
    /// With a replica there.
    Member,
    /// Without one.
    NoMember,
}

impl Action {
    /// Reads a line.
    ///
    /// # Errors
    /// When it is none of those above.
    pub fn parse(line: &str) -> Result<Self, NotUnderstood> {
        let words: Vec<&str> = line.split_whitespace().collect();
        Self::of_words(&words).ok_or_else(|| NotUnderstood(line.to_owned()))
    }

    fn of_words(words: &[&str]) -> Option<Self> {
        let order = |who: &str, want, key: &[&str]| Some(Self::Order(Who::parse(who)?, want, key.concat()));
        Some(match words {
            ["step"] => Self::Step,
            ["news"] => Self::News,
            ["wait", millis] => Self::Wait(millis.parse().ok().filter(|millis| *millis <= LONGEST_WAIT)?),
            ["cut", one, other] => Self::Link(Who::parse(one)?, Who::parse(other)?, true),
            ["mend", one, other] => Self::Link(Who::parse(one)?, Who::parse(other)?, false),
            ["isolate", store] => Self::Links(Who::parse(store)?, true),
            ["rejoin", store] => Self::Links(Who::parse(store)?, false),
            ["crash", store] => Self::Crash(Who::parse(store)?),
            ["start", store] => Self::Start(Who::parse(store)?),
            ["disk", store, millis] => {
                Self::Disk(Who::parse(store)?, millis.parse().ok().filter(|millis| *millis <= LONGEST_WAIT)?)
            }
            ["put", key, value] => Self::Put((*key).to_owned(), (*value).to_owned()),
            ["get", key] => Self::Get((*key).to_owned()),
            ["split", key] => Self::Split((*key).to_owned()),
            ["lead", store, key @ ..] if key.len() < 2 => order(store, Want::Leader, key)?,
            ["add", store, key @ ..] if key.len() < 2 => order(store, Want::Member, key)?,
            ["remove", store, key @ ..] if key.len() < 2 => order(store, Want::NoMember, key)?,
            ["bug", "acknowledge-early"] => Self::Bug(InjectedBug::AcknowledgeEarly),
            ["bug", "read-locally"] => Self::Bug(InjectedBug::ReadLocally),
            ["bug", "grant-every-vote"] => Self::Bug(InjectedBug::GrantEveryVote),
            ["bug", "accept-every-append"] => Self::Bug(InjectedBug::AcceptEveryAppend),
            _ => return None,
        })
    }

    /// Does it. What is about a store that is not there does nothing.
    ///
    /// # Errors
    /// The first rule that broke.
    pub fn take_place(&self, simulation: &mut Simulation) -> Step {
        match self {
            Self::Step => return simulation.step(),
            Self::News => return simulation.run_until_news(),
            Self::Wait(millis) => return simulation.wait(millis * 1000),
            Self::Put(key, value) => simulation.ask(Simulation::put_of(key, value)),
            Self::Get(key) => simulation.ask(Simulation::get_of(key)),
            Self::Split(key) => return simulation.split(key),
            Self::Bug(bug) => simulation.put_bug(*bug),
            Self::Link(one, other, cut) => {
                if let Some((one, other)) = one.find(simulation).zip(other.find(simulation)) {
                    simulation.set_cut(one, other, *cut);
                }
            }
            Self::Links(store, _)
            | Self::Crash(store)
            | Self::Start(store)
            | Self::Disk(store, _)
            | Self::Order(store, ..) => {
                let store = store.find(simulation);
                return store.map_or(Ok(()), |store| self.take_place_at(store, simulation));
            }
        }
        Ok(())
    }

    fn take_place_at(&self, store: u64, simulation: &mut Simulation) -> Step {
        match self {
            Self::Links(_, cut) => {
                for other in simulation.store_ids().into_iter().filter(|other| *other != store) {
                    simulation.set_cut(store, other, *cut);
                }
            }
            Self::Crash(_) if simulation.is_running(store) => return simulation.crash(store),
            Self::Start(_) if !simulation.is_running(store) => return simulation.start(store),
            Self::Disk(_, millis) => simulation.set_disk(store, millis * 1000),
            Self::Order(_, want, key) => simulation.order(
                key,
                match want {
                    Want::Leader => OperatorKind::TransferLeader { store_id: store },
                    Want::Member => OperatorKind::AddPeer { store_id: store, learner: false },
                    Want::NoMember => OperatorKind::RemovePeer { store_id: store },
                },
            ),
            _ => {}
        }
        Ok(())
    }
}

impl Who {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "leader" => Some(Self::Leader),
            "follower" => Some(Self::Follower),
            id => id.parse().ok().map(Self::Store),
        }
    }

    fn find(self, simulation: &Simulation) -> Option<u64> {
        let (ids, leader) = (simulation.store_ids(), simulation.leader_of(""));
        match self {
            Self::Store(id) => Some(id).filter(|id| ids.contains(id)),
            Self::Leader => leader,
            Self::Follower => ids.into_iter().find(|id| Some(*id) != leader),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_whole_or_refused() {
        assert_eq!(Action::parse("cut leader 2"), Ok(Action::Link(Who::Leader, Who::Store(2), true)));
        assert_eq!(Action::parse("lead 2 m"), Ok(Action::Order(Who::Store(2), Want::Leader, "m".to_owned())));
        for line in ["", "cut 1", "wait", "wait 10001", "wait -1", "step 2", "crash nobody", "add 4 a b", "bug none"] {
            assert_eq!(Action::parse(line), Err(NotUnderstood(line.to_owned())));
        }
    }
}
