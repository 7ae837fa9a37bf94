//! Chooses the faults and requests of a run. A **tactic** is a few actions, each of which waits for a moment.
//!
//! Each run repeats a few tactics, and leaves out whole features (Groce et al., "Swarm testing"). So rare combinations
//! are frequent in some runs, and a bug in one feature does not end the runs that would show another.

use design_harness::sim_kit::external::External;
use design_harness::sim_kit::rng::SeededRng;

use self::Action::*;
use self::Moment::*;
use super::Checker;

/// When an action occurs, and at which node.
#[derive(Clone, Copy, PartialEq)]
pub enum Moment {
    /// At once, at any node.
    Anywhere,
    /// At once, at the latest leader.
    AtLeader,
    /// At once, at any node that may believe that it leads.
    AtClaimant,
    /// At once, at one of three nodes that stay the same throughout a tactic.
    Actor(usize),
    NewTerm,
    Campaigned,
    Voted,
    Elected,
    Defeated,
    Appended,
    Committed,
    Reconfigured,
    Restored,
    Restarted,
}

const MOMENTS: [Moment; 12] = [
    Anywhere,
    AtLeader,
    NewTerm,
    Campaigned,
    Voted,
    Elected,
    Defeated,
    Appended,
    Committed,
    Reconfigured,
    Restored,
    Restarted,
];

/// What happens to a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    Propose,
    /// More proposals than a leader may put into one message.
    Burst,
    Read,
    ReadEverywhere,
    Compact,
    Transfer,
    ChangeVoters,
    /// It is cut off, alone or with a minority.
    Isolate,
    /// It loses one link, or all in one direction.
    CutLinks,
    Reconnect,
    SetNetwork,
    SetDisk,
    /// Its clock jumps ahead.
    TimeOut,
    /// The clocks of other nodes jump ahead at the same time.
    TimeOutOthers,
    DeliverLate,
    Crash,
    CrashAll,
    /// All links are cut, so that only the following actions deliver messages.
    CutAll,
    /// It has one round trip with all nodes but the first two actors.
    Canvass,
    /// It campaigns until it leads.
    Elect,
    /// It has a few round trips with some nodes.
    Converse,
    /// All nodes but the first two actors crash and restart.
    CrashVoters,
    /// All links work for a while.
    Settle,
}

const ACTIONS: [Action; 23] = [
    Propose,
    Burst,
    Read,
    ReadEverywhere,
    Compact,
    Transfer,
    ChangeVoters,
    Isolate,
    CutLinks,
    Reconnect,
    SetNetwork,
    SetDisk,
    TimeOut,
    TimeOutOthers,
    DeliverLate,
    Crash,
    CrashAll,
    CutAll,
    Canvass,
    Elect,
    Converse,
    CrashVoters,
    Settle,
];

pub type Tactic = Vec<(Moment, Action)>;

const TACTICS: &[&[(Moment, Action)]] = &[
    &[(Anywhere, Isolate)],
    &[(AtLeader, CutLinks)],
    &[(Anywhere, SetNetwork)],
    &[(Anywhere, DeliverLate)],
    &[(Anywhere, Crash)],
    // Contested elections.
    &[(AtLeader, TimeOutOthers), (Campaigned, DeliverLate), (NewTerm, DeliverLate)],
    &[(AtLeader, TimeOutOthers), (Voted, Crash), (Restarted, DeliverLate)],
    &[(Anywhere, SetNetwork), (AtLeader, TimeOutOthers), (Elected, CutLinks), (Anywhere, DeliverLate)],
    &[(Anywhere, TimeOut), (Campaigned, CutLinks), (Campaigned, TimeOut), (Campaigned, DeliverLate)],
    // Logs that diverge.
    &[(AtLeader, Isolate), (AtLeader, Propose), (AtLeader, TimeOutOthers)],
    &[(AtLeader, TimeOutOthers), (Elected, Isolate), (Elected, Propose)],
    &[(AtLeader, TimeOutOthers), (Elected, Isolate), (Elected, Burst)],
    &[(Anywhere, TimeOut), (Elected, Propose), (Elected, DeliverLate)],
    &[(AtLeader, Propose), (Committed, Isolate), (Committed, TimeOutOthers), (Elected, ReadEverywhere)],
    // Writes that are not durable.
    &[(Anywhere, SetDisk), (AtLeader, Propose), (Appended, DeliverLate)],
    &[(AtLeader, SetDisk), (AtLeader, Propose), (Committed, CrashAll), (Elected, Read)],
    &[(AtLeader, Propose), (Committed, Crash), (Restarted, TimeOut), (Elected, Read)],
    // Features that meet a change of leaders.
    &[
        (AtLeader, Read),
        (AtLeader, Isolate),
        (AtLeader, TimeOutOthers),
        (Committed, ReadEverywhere),
        (AtClaimant, DeliverLate),
    ],
    &[(AtLeader, Compact), (Anywhere, Isolate), (Restored, DeliverLate), (Restored, TimeOut)],
    &[(AtLeader, Transfer), (Anywhere, Isolate), (NewTerm, DeliverLate)],
    &[(AtLeader, Isolate), (AtLeader, ChangeVoters), (AtLeader, ChangeVoters), (AtLeader, TimeOutOthers)],
    &[
        (AtLeader, ChangeVoters),
        (AtLeader, ChangeVoters),
        (Reconfigured, Isolate),
        (Reconfigured, TimeOutOthers),
        (Elected, ChangeVoters),
    ],
];

/// What clients and administrators do in every run that has the feature.
const ROUTINE: [(Moment, Action); 10] = [
    (AtLeader, Propose),
    (AtClaimant, Propose),
    (Anywhere, Propose),
    (Anywhere, ReadEverywhere),
    (Committed, ReadEverywhere),
    (Elected, Read),
    (AtLeader, Compact),
    (Anywhere, Compact),
    (AtLeader, Transfer),
    (AtClaimant, ChangeVoters),
];

impl Action {
    /// The name by which shrinking removes the action at this place of this tactic. Names sort in the order of a run.
    pub fn external(self, tactic: u64, place: u64) -> External {
        External::Operation { client: tactic, number: place * 100 + self as u64 }
    }

    pub fn of(event: External) -> Option<Self> {
        let External::Operation { number, .. } = event else { return None };
        ACTIONS.into_iter().find(|&action| action as u64 == number % 100)
    }

    /// The feature that the action needs, or its kind of fault if that tells bugs apart.
    pub fn ingredient(self) -> Option<&'static str> {
        match self {
            Read | ReadEverywhere => Some("read"),
            Compact => Some("snapshot"),
            Transfer => Some("transfer"),
            ChangeVoters => Some("conf_change"),
            Crash | CrashAll | CrashVoters => Some("restart"),
            DeliverLate | SetNetwork => Some(UNRELIABLE),
            _ => None,
        }
    }
}

const UNRELIABLE: &str = "late or lost messages";

/// The tactics of one run, in their order.
pub fn choose(checker: &Checker, rng: &mut SeededRng) -> Vec<Tactic> {
    let share = pick(rng, &[250, 500, 800]);
    let mut ingredients = Vec::from_iter(super::FEATURES.into_iter().filter(|it| rng.chance(share) && checker.has(it)));
    ingredients.extend(rng.chance(750).then_some(UNRELIABLE));
    let mut tactics = Vec::from_iter(ROUTINE.map(|step| vec![step]));
    tactics.push(vec![(Anywhere, Reconnect)]);
    for _ in 0..rng.within(2..=5) {
        let tactic = pick(rng, TACTICS).to_vec();
        tactics.extend(vec![tactic; rng.within(1..=2) as usize]);
    }
    // These find what the list does not foresee.
    tactics.extend((0..rng.within(0..=4)).map(|_| vec![(pick(rng, &MOMENTS), pick(rng, &ACTIONS[..CutAll as usize]))]));
    let mut tactics = match rng.below(6) {
        0 => Vec::from_iter((0..6).map(|_| duel(rng))),
        1 => Vec::from_iter((0..4).map(|_| comeback(rng))),
        2 => Vec::from_iter((0..3).map(|_| succession(rng))),
        _ => Vec::from_iter((0..pick(rng, &[30, 60, 90])).map(|_| pick(rng, &tactics))),
    };
    for tactic in &mut tactics {
        tactic.retain(|(_, action)| action.ingredient().is_none_or(|it| ingredients.contains(&it)));
    }
    tactics.retain(|tactic| !tactic.is_empty());
    tactics
}

/// Two nodes campaign in one term. The second's requests arrive after the voters have had reasons to forget the first.
fn duel(rng: &mut SeededRng) -> Tactic {
    let [first, second, voter] = [0, 1, 2].map(Actor);
    let mut tactic = vec![(voter, Elect), (voter, Settle), (first, CutAll), (first, TimeOut), (second, TimeOut)];
    // A round for pre-votes.
    tactic.extend(sometimes(rng, 300, &[(first, Canvass), (second, Canvass)]));
    tactic.extend(sometimes(rng, 100, &[(voter, SetDisk)]));
    tactic.extend([(first, Canvass), (first, Propose), (first, TimeOut)]);
    for (permille, step) in [(600, (first, Canvass)), (200, (voter, DeliverLate)), (600, (voter, CrashVoters))] {
        tactic.extend(sometimes(rng, permille, &[step]));
    }
    tactic.extend([(second, Canvass), (second, Propose), (first, Settle)]);
    tactic
}

/// A leader loses a long tail of its log to entries or a snapshot, and then old messages about that tail arrive.
fn comeback(rng: &mut SeededRng) -> Tactic {
    let [first, second] = [0, 1].map(Actor);
    let mut tactic = vec![(first, Elect), (first, Settle), (first, CutAll), (first, Propose), (first, Propose)];
    tactic.extend(sometimes(rng, 300, &[(first, ChangeVoters)]));
    tactic.extend(sometimes(rng, 600, &[(first, Converse)]));
    tactic.push((second, Elect));
    tactic.extend(sometimes(rng, 500, &[(second, Propose)]));
    tactic.extend([(second, Canvass); 3]);
    tactic.extend([
        (first, ReadEverywhere),
        (first, DeliverLate),
        (second, Compact),
        (second, Settle),
        (first, CutAll),
    ]);
    let last = pick(rng, &[first, first, second]);
    tactic.push((first, if last == first { Elect } else { DeliverLate }));
    tactic.extend([DeliverLate, DeliverLate, DeliverLate, Propose, Converse, ReadEverywhere].map(|it| (last, it)));
    tactic.push((first, Settle));
    tactic
}

fn sometimes(rng: &mut SeededRng, permille: u32, steps: &[(Moment, Action)]) -> Tactic {
    if rng.chance(permille) { steps.to_vec() } else { Vec::new() }
}

/// Leaders follow each other, and each reaches only some nodes, as in the Raft paper's figures 7 and 8.
fn succession(rng: &mut SeededRng) -> Tactic {
    let deeds =
        [Propose, Propose, Converse, Converse, DeliverLate, Compact, ChangeVoters, Transfer, ReadEverywhere, Crash];
    let (mut tactic, actors) = (vec![(Anywhere, CutAll)], pick(rng, &[2, 2, 3]));
    for leader in (0..6).map(|turn| Actor(turn % actors)) {
        tactic.push((leader, Elect));
        for _ in 0..rng.within(0..=6) {
            tactic.push((if rng.chance(850) { leader } else { Anywhere }, pick(rng, &deeds)));
        }
        tactic.push((leader, Converse));
    }
    tactic.push((Anywhere, Reconnect));
    tactic
}

pub fn pick<T: Clone>(rng: &mut SeededRng, items: &[T]) -> T {
    rng.pick(items).expect("there is something to pick").clone()
}
