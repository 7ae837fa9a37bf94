//! What each graded test does. Afterwards [`crate::run`] checks that the history is linearizable.

use design_harness::sim_kit::{external::External, faults::FaultMix};
use design_harness::{Broken, Checked, MILLISECOND, SECOND};
use rpc_interface::Command;

use crate::service::{SERVER, Service, client};

/// The client that the faults of a race hit, and the client that uses its key meanwhile.
pub const VICTIM: u64 = client(1);
pub const RIVAL: u64 = client(2);
pub const COMMANDS: u64 = 6;
/// A race runs with each command, on a present key and on an absent one, with and without a write by the rival.
pub const RACES: u64 = 4 * COMMANDS;
const SPACE_LIMIT: i64 = 16 * 1024;

pub fn get(key: &str) -> Command {
    Command::Get { key: key.into() }
}

pub fn set(key: &str, value: Option<&str>) -> Command {
    value.map_or(Command::Delete { key: key.into() }, |value| Command::Put { key: key.into(), value: value.into() })
}

fn swap(key: &str, expected: Option<&str>, value: &str) -> Command {
    Command::CompareAndSwap { key: key.into(), expected: expected.map(String::from), value: value.into() }
}

fn command(kind: u64, key: &str, old: &str, new: &str) -> Command {
    match kind % COMMANDS {
        0 => set(key, Some(new)),
        1 => get(key),
        2 => set(key, None),
        3 => swap(key, None, new),
        4 => swap(key, Some(old), new),
        _ => swap(key, Some("rival"), new),
    }
}

/// Prepares the key of a race, and returns the victim's command.
fn begin_race(service: &mut Service, case: u64) -> Checked<Command> {
    service.execute(VICTIM, &set("k", (case % (2 * COMMANDS) < COMMANDS).then_some("old")))?;
    Ok(command(case, "k", "old", "new"))
}

/// The rival uses the key, and then the faults end. Its write reveals a second execution, but would hide a lost one.
fn finish_race(service: &mut Service, case: u64) -> Checked {
    service.execute(RIVAL, &get("k"))?;
    if case % RACES < RACES / 2 {
        service.execute(RIVAL, &set("k", Some("rival")))?;
    }
    service.world.heal();
    service.await_result(VICTIM)?;
    service.execute(RIVAL, &get("k"))
}

/// Tells whether a milestone exists. Every subtlety is left to the tests.
pub fn basic_run(service: &mut Service, milestone: &str) -> Checked {
    if matches!(milestone, "m2" | "m4") {
        service.world.network.cut(VICTIM, SERVER);
    }
    service.submit(VICTIM, &set("k", Some("old")))?;
    service.run_for(15 * MILLISECOND)?;
    service.world.heal();
    // A slow retry is still a retry.
    service.run_until(60 * SECOND, |service| service.observed.pending.is_empty())?;
    service.await_result(VICTIM)?;
    match milestone {
        "m1" => {
            service.execute(VICTIM, &swap("k", Some("old"), "new"))?;
            service.execute(RIVAL, &get("k"))?;
            service.execute(VICTIM, &set("k", None))?;
        }
        "m2" => {}
        _ => service.restart_server()?,
    }
    service.execute(RIVAL, &get("k"))?;
    if milestone == "m4" {
        (0..2_000).try_for_each(|_| service.execute(VICTIM, &set("k", Some("new"))))?;
        limit_disk(service, 2_000)?;
        limit_space("the server's memory", SERVER, service.drop_and_measure(SERVER), 2_000)?;
    }
    Ok(())
}

pub fn commands(service: &mut Service, case: u64) -> Checked {
    let command = begin_race(service, case)?;
    for _ in 0..2 {
        service.submit(VICTIM, &command)?;
        service.run_for(5 * MILLISECOND)?;
        if !service.observed.pending.is_empty() {
            service.world.record(Broken::stuck("C-LATENCY", format!("{command:?} is still pending")).at_node(VICTIM));
        }
        finish_race(service, case)?;
    }
    Ok(())
}

fn unusual_texts() -> Vec<String> {
    let mut texts = Vec::from(["", " ", "1", "null", "a", "A", "a/b", "a\n", "é键\u{10ffff}"].map(String::from));
    texts.extend([('\0'..='\u{ff}').collect(), "x".repeat(1_000), "x".repeat(999) + "y"]);
    texts
}

/// Gives each command unusual keys and values. `between` runs between the writes and the reads.
pub fn any_text(service: &mut Service, case: u64, between: fn(&mut Service) -> Checked) -> Checked {
    let mut texts = unusual_texts();
    // A key may be the name of one of the server's own records.
    service.execute(VICTIM, &set("k", Some("old")))?;
    texts.extend(service.observed.disk.keys().filter(|name| name.len() <= 1_000).take(8).cloned());
    for kind in [case, 0, case, case] {
        for (key, value) in texts.iter().zip(texts.iter().cycle().skip(kind as usize)) {
            service.execute(VICTIM, &command(kind, key, key, value))?;
        }
        between(service)?;
        texts.iter().try_for_each(|key| service.execute(RIVAL, &get(key)))?;
    }
    Ok(())
}

/// A response with an unusual result is lost, and the server restarts before the retry.
pub fn any_result(service: &mut Service, case: u64) -> Checked {
    unusual_texts().iter().try_for_each(|text| {
        service.execute(VICTIM, &set("k", Some(text)))?;
        service.world.network.cut(SERVER, VICTIM);
        service.submit(VICTIM, &command(case, "k", text, "new"))?;
        service.run_for(5 * MILLISECOND)?;
        service.restart_server()?;
        finish_race(service, case)
    })
}

/// Loses the victim's requests, or its responses, for 1 s, for a minute, or until a count of retries overflows a byte.
pub fn outage(service: &mut Service, case: u64, loses_requests: bool) -> Checked {
    let (from, to) = if loses_requests { (VICTIM, SERVER) } else { (SERVER, VICTIM) };
    let command = begin_race(service, case)?;
    service.world.network.cut(from, to);
    service.submit(VICTIM, &command)?;
    let seconds = [1, 60, 600][(case / RACES) as usize];
    (0..seconds).try_for_each(|_| limit_messages(service, 50, "waiting", "rpc-7"))?;
    finish_race(service, case)?;
    service.run_for(SECOND)?;
    limit_messages(service, 0, "idle", "rpc-8")
}

fn limit_messages(service: &mut Service, limit: usize, state: &str, rule: &str) -> Checked {
    let before = service.observed.sent.len();
    service.run_for(SECOND)?;
    let count = service.observed.sent[before..].iter().filter(|(from, ..)| *from == VICTIM).count();
    if count > limit {
        let details = format!("client 1 sent {count} messages in 1 s while it was {state}");
        service.world.record(Broken::resource("C-TRAFFIC", details).rule(rule).at_node(VICTIM));
    }
    Ok(())
}

/// Old requests arrive when the key has other values, before and after the victim's next commands.
pub fn late_requests(service: &mut Service, case: u64, between: fn(&mut Service) -> Checked) -> Checked {
    for command in [begin_race(service, case)?, get("other"), set("other", None)] {
        service.execute(VICTIM, &command)?;
        for value in [Some("rival"), Some("old"), None] {
            service.execute(RIVAL, &set("k", value))?;
            between(service)?;
            service.duplicate_messages_to(SERVER)?;
            service.execute(RIVAL, &get("k"))?;
        }
    }
    Ok(())
}

/// Old responses arrive while the victim is idle, and while it waits for another one.
pub fn late_responses(service: &mut Service, case: u64) -> Checked {
    let command = begin_race(service, case)?;
    service.duplicate_messages_to(VICTIM)?;
    // An exchange that they start has time to repeat.
    service.run_for(50 * MILLISECOND)?;
    service.world.network.cut(VICTIM, SERVER);
    service.submit(VICTIM, &command)?;
    service.duplicate_messages_to(VICTIM)?;
    finish_race(service, case)
}

/// The server crashes at one of its outputs, or after all. The rival is served before the victim's retry.
pub fn crash(service: &mut Service, case: u64) -> Checked {
    let command = begin_race(service, case)?;
    service.outputs_until_crash = Some(case / RACES);
    service.submit(VICTIM, &command)?;
    service.run_until(SECOND, |service| !service.world.is_up(SERVER) || service.observed.pending.is_empty())?;
    service.world.network.cut(VICTIM, SERVER);
    service.restart_server()?;
    finish_race(service, case)
}

/// Three clients use two keys under random faults. Afterwards each must complete every command.
pub fn under_faults(service: &mut Service, crashes: bool) -> Checked {
    service.world.plan_faults(FaultMix { crashes, unreliable: true, ..FaultMix::NONE }, 6 * SECOND);
    let mut rng = service.world.rng("commands");
    for number in 10..310 {
        // Drawn even for a command that shrinking removes, so that the others stay as they are.
        let (id, key) = (rng.within(1..=3), if rng.chance(800) { "a" } else { "b" });
        let command = command(rng.below(5), key, &format!("v{}", number - rng.within(1..=4)), &format!("v{number}"));
        let (node, crash) = (client(id as u32), (crashes && rng.chance(100)).then(|| rng.below(4)));
        let is_idle = !service.observed.pending.contains_key(&node);
        if is_idle && service.world.admits(External::Operation { client: id, number }) {
            service.outputs_until_crash = crash;
            service.submit(node, &command)?;
        }
        service.run_for(20 * MILLISECOND)?;
    }
    // Checked now too, so that a shrunk trace ends with the commands that matter.
    service.check_history()?;
    service.outputs_until_crash = None;
    service.world.heal();
    (1..=3).try_for_each(|id| service.await_result(client(id)))?;
    ["a", "b"].iter().try_for_each(|key| service.execute(RIVAL, &get(key)))?;
    (1..=3).try_for_each(|id| {
        (0..COMMANDS).try_for_each(|kind| service.execute(client(id), &command(kind, "c", "v", "v")))
    })
}

/// The ids of 98 further clients.
pub fn crowd() -> impl Iterator<Item = u32> {
    (0..97).map(|number| number << 25).chain([u32::MAX])
}

/// While the victim's responses are lost, 98 more clients submit commands. Then every request arrives again.
pub fn many_clients(service: &mut Service, case: u64) -> Checked {
    let command = begin_race(service, case)?;
    service.world.network.cut(SERVER, VICTIM);
    service.submit(VICTIM, &command)?;
    for id in crowd() {
        service.execute(client(id), &set("other", Some(&id.to_string())))?;
        service.execute(RIVAL, &get("other"))?;
    }
    if case >= RACES {
        service.restart_server()?;
    }
    finish_race(service, case)?;
    service.execute(RIVAL, &set("other", None))?;
    service.duplicate_messages(usize::MAX, |from, to| from != RIVAL && to == SERVER)?;
    service.execute(RIVAL, &get("other"))
}

/// Executes one kind of command on 2,500 keys, and deletes each again. Then the first requests arrive again.
pub fn bounded_space(service: &mut Service, case: u64) -> Checked {
    for number in 1..=2_500 {
        let key = format!("{number:016}");
        service.execute(VICTIM, &command(case, &key, "old", &key))?;
        service.execute(RIVAL, &set(&key, None))?;
        limit_disk(service, 2 * number)?;
    }
    service.duplicate_messages(20, |from, _| from == VICTIM)?;
    (1..=20).try_for_each(|number| service.execute(RIVAL, &get(&format!("{number:016}"))))?;
    let nodes = [("the server's memory", SERVER), ("client 1's memory", VICTIM), ("client 2's memory", RIVAL)];
    nodes.into_iter().try_for_each(|(place, node)| limit_space(place, node, service.drop_and_measure(node), 5_000))
}

fn limit_disk(service: &Service, commands: u64) -> Checked {
    let records = service.observed.disk.iter().map(|(name, contents)| (name.len() + contents.len()) as i64);
    limit_space("the disk", SERVER, records.sum(), commands)
}

fn limit_space(place: &str, node: u64, bytes: i64, commands: u64) -> Checked {
    let details = || format!("{place} has {bytes} bytes after {commands} commands");
    if bytes <= SPACE_LIMIT { Ok(()) } else { Err(Broken::resource("C-SPACE", details()).at_node(node)) }
}
