//! Runs any scenario at the limits: with the longest texts, many clients and keys, and after a long history.
//!
//! Invariant: a case reads no value that an earlier case has left, so each has a history of its own.

use std::mem::take;

use design_harness::Checked;
use rpc_interface::Command;

use crate::scenarios::{RIVAL, VICTIM, crowd, get, set};
use crate::service::{SERVER, Service, client};

/// More than a byte can count.
const KEYS: usize = 260;

/// Fills the server, runs the cases one after another, and checks that their faults have harmed nothing older.
pub fn run(
    service: &mut Service,
    is_crowded: bool,
    cases: &[u64],
    scenario: &dyn Fn(&mut Service, u64) -> Checked,
) -> Checked {
    // These texts are short, because a correct server may write its whole state for each command.
    let keys = Vec::from_iter((0..KEYS).map(|number| number.to_string()));
    for (id, key) in crowd().filter(|_| is_crowded).zip(&keys) {
        service.execute(client(id), &set(key, Some("old")))?;
        service.suspend_clients()?;
    }
    keys.iter().try_for_each(|key| service.execute(VICTIM, &set(key, Some(key))))?;
    // Only a newer value reveals that an old put is executed again.
    keys.iter().step_by(7).try_for_each(|key| service.execute(RIVAL, &set(key, Some("rival"))))?;
    let oldest = (take(&mut service.observed.history), take(&mut service.observed.sent));
    service.pads = true;
    for &case in cases {
        scenario(service, case)?;
        service.check_history()?;
        (service.observed.history, service.observed.sent) = Default::default();
    }
    service.pads = false;
    (service.observed.history, service.observed.sent) = oldest;
    service.world.network.cut(VICTIM, SERVER);
    service.submit(VICTIM, &get("0"))?;
    service.duplicate_messages_to(VICTIM)?;
    service.world.heal();
    service.await_result(VICTIM)?;
    service.duplicate_messages(usize::MAX, |from, to| from != RIVAL && to == SERVER)?;
    keys.iter().try_for_each(|key| service.execute(RIVAL, &get(key)))
}

/// The command with texts of the greatest length. They differ only at their ends.
pub fn padded(command: &Command) -> Command {
    let pad = |text: &String| "~".repeat(1_000 - text.len()) + text;
    match command {
        Command::Get { key } => Command::Get { key: pad(key) },
        Command::Put { key, value } => Command::Put { key: pad(key), value: pad(value) },
        Command::Delete { key } => Command::Delete { key: pad(key) },
        Command::CompareAndSwap { key, expected, value } => {
            Command::CompareAndSwap { key: pad(key), expected: expected.as_ref().map(pad), value: pad(value) }
        }
        _ => unreachable!("the tests submit no other command"),
    }
}
