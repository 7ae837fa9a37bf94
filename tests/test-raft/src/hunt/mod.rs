//! The workload of the bug hunts of project 2A: clients of a small group whose leader changes often.
//!
//! It needs no later exercise, and is not graded. `lab/tools/src/hunt/workload.rs` defines the environment variables.

mod clients;

use std::env;
use std::process::ExitCode;

use proto::eraftpb::Message;
use raft_core::Role;

use self::clients::Clients;
use crate::campaign::{Campaign, Mix, Options, panics};
use crate::group::{Action, Rng, World};
use crate::invariants::Violation;
use crate::panics::capture;

const DRAWS: usize = 2000;
/// The failure that a client can see.
const VISIBLE: &str = "LINEARIZABLE";

/// An action that means the same without the steps before it: it names a message, not a position on the wire.
#[derive(Clone)]
struct Step {
    action: Action,
    message: Option<Message>,
}

struct Run {
    campaign: Campaign,
    clients: Clients,
    /// The steps that did something.
    steps: Vec<Step>,
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some()
}

impl Run {
    fn new(seed: u64, in_words: bool) -> Self {
        let (mut rng, nodes) = (Rng::new(seed), 3 + seed % 2);
        let drawn = Mix::draw(&mut rng, seed).of_lab(false, false);
        let mix = Mix { nodes, voters: nodes, learner: false, ..drawn };
        let mut campaign = Campaign::with(seed, rng, mix, &Options { in_words, breakage: None });
        campaign.world.rules.are_off = is_set("HUNT_CLIENTS");
        Self { campaign, clients: Clients::default(), steps: Vec::new() }
    }

    fn perform(&mut self, action: Action) -> Result<(), Violation> {
        let world = &mut self.campaign.world;
        let message = match action {
            Action::Deliver(at) => world.group.wire.get(at).cloned(),
            _ => None,
        };
        let printed = world.trace.lines().len();
        let outcome = capture(|| self.clients.perform(world, &action));
        let outcome = outcome.unwrap_or_else(|panic| Err(panics::as_violation(panic)));
        world.trace.lines()[printed..].iter().for_each(|line| println!("{line}"));
        // In a replay, a message is lost by not being delivered.
        if !matches!(outcome, Ok(false)) && !matches!(action, Action::Drop(_)) {
            self.steps.push(Step { action, message });
        }
        outcome.map(drop)
    }

    /// Draws and performs the actions of the seed.
    fn explore(&mut self, seed: u64) -> Result<(), Violation> {
        let mut rng = Rng::new(!seed);
        for _ in 0..DRAWS {
            let world = &self.campaign.world;
            let work = draw_work(&mut rng, world).filter(|_| rng.chance(900));
            let actions = work.map_or_else(|| draw_input(&mut rng, world), |action| vec![action]);
            actions.into_iter().try_for_each(|action| self.perform(action))?;
        }
        Ok(())
    }

    /// Performs those of `steps` that are possible.
    fn replay(&mut self, steps: &[Step]) -> Result<(), Violation> {
        let kind = |it: &Message| (it.from, it.to, it.msg_type);
        for Step { action, message } in steps {
            let wire = &self.campaign.world.group.wire;
            let position = message.as_ref().map(|wanted| {
                let similar = || wire.iter().rposition(|it| kind(it) == kind(wanted));
                wire.iter().position(|it| it == wanted).or_else(similar)
            });
            match position {
                None => self.perform(action.clone())?,
                Some(Some(at)) => self.perform(Action::Deliver(at))?,
                Some(None) => {}
            }
        }
        Ok(())
    }
}

/// One of the deliveries, Readies, writes and applies that are due. Node 1 has a slow disk.
fn draw_work(rng: &mut Rng, world: &World) -> Option<Action> {
    let mut due = Vec::from_iter((0..world.group.wire.len().min(3)).map(Action::Deliver));
    for (&id, member) in &world.group.members {
        due.extend(member.node().is_some_and(|node| node.has_ready()).then_some(Action::TakeReady(id)));
        let is_slow = id == 1 && member.writes.front().is_some_and(|it| !it.entries.is_empty()) && rng.chance(970);
        due.extend((!member.writes.is_empty() && !is_slow).then_some(Action::Write(id, usize::MAX)));
        due.extend((!member.to_apply.is_empty()).then_some(Action::Apply(id, usize::MAX)));
    }
    (!due.is_empty()).then(|| due.swap_remove(rng.below(due.len() as u64) as usize))
}

/// A request, a tick or a fault. When a leader crashes or is cut off from the majority, a rival campaigns at once.
fn draw_input(rng: &mut Rng, world: &World) -> Vec<Action> {
    let members = &world.group.members;
    let nodes = members.len() as u64;
    let leads = |id: &u64| members[id].seen.marks.role == Role::Leader;
    let (any, leaders) = (1 + rng.below(nodes), Vec::from_iter((1..=nodes).filter(leads)));
    if leaders.is_empty() {
        return vec![if rng.chance(200) { Action::Campaign(any) } else { Action::Tick(any) }];
    }
    let leader = rng.pick(&leaders);
    let next = |distance| (leader - 1 + distance) % nodes + 1;
    let rival = Action::Campaign(next(nodes - 1));
    match rng.below(100) {
        0..35 => vec![Action::Propose(leader, 8)],
        35..65 => vec![Action::Read(leader)],
        65..75 => vec![Action::ForwardRead(any)],
        75..80 => vec![Action::Drop(0)],
        80..84 => {
            let pairs = (0..nodes / 2).flat_map(|near| (nodes / 2..nodes).map(move |far| (next(near), next(far))));
            let cuts = pairs.flat_map(|(near, far)| [Action::Cut(near, far), Action::Cut(far, near)]);
            let near_rival = (nodes > 3 && rng.chance(700)).then_some(Action::Campaign(next(1)));
            [Action::Mend].into_iter().chain(cuts).chain([rival]).chain(near_rival).collect()
        }
        84..88 => vec![Action::Crash(leader, 0, false), Action::Restart(leader), Action::Mend, rival],
        88..92 => vec![Action::Mend],
        _ => vec![Action::Tick(any)],
    }
}

/// Removes ever shorter runs of steps, as long as the invariant `id` is still violated.
fn shrink(seed: u64, mut steps: Vec<Step>, id: &str) -> Vec<Step> {
    loop {
        let before = steps.len();
        for size in (0..=before.ilog2()).rev().map(|power| 1 << power) {
            for start in (0..steps.len()).step_by(size).rev() {
                let Some(rest) = steps.get(start + size..) else { continue };
                let mut run = Run::new(seed, false);
                if run.replay(&[&steps[..start], rest].concat()).is_err_and(|violation| violation.id == id) {
                    steps = run.steps;
                }
            }
        }
        if steps.len() == before {
            return steps;
        }
    }
}

#[test]
fn bug_hunt() -> ExitCode {
    let seed = env::var("HUNT_SEED").map_or(0, |seed| seed.parse().expect("a seed is a number"));
    let mut run = Run::new(seed, is_set("HUNT_TRACE") && !is_set("HUNT_SHRINK"));
    let mut outcome = run.explore(seed);
    match &outcome {
        Err(violation) if is_set("HUNT_SHRINK") => {
            let steps = shrink(seed, run.steps.clone(), violation.id);
            println!("\nshrunk from {} to {} steps", run.steps.len(), steps.len());
            run = Run::new(seed, true);
            outcome = run.replay(&steps);
        }
        Ok(()) if !is_set("HUNT_CLIENTS") => {
            outcome = capture(|| run.campaign.heal()).unwrap_or_else(|panic| Err(panics::as_violation(panic)));
        }
        _ => {}
    }
    match outcome {
        Err(violation) if violation.id == VISIBLE || !is_set("HUNT_CLIENTS") => {
            let (world, message) = (&mut run.campaign.world, violation.message.replace('\n', "\n  "));
            println!("\nFAIL hunt  seed {seed}  {}  ({} voters)\n  {message}", violation.id, world.group.members.len());
            let replay = format!("make test-hunt SEED={seed}{}", if is_set("HUNT_SHRINK") { " SHRINK=1" } else { "" });
            if let Some(page) = world.write_page("hunt", seed, &violation, &replay) {
                println!("  trace   {page}");
            }
            println!("  replay  {replay}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}
