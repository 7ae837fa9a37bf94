//! Translates commands and results for the linearizability checker.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use design_harness::sim_kit::history::{Answer, Operation};
use design_harness::{Broken, Checked};
use rpc_interface::Command;

/// Shortens a long text for reports. A hash keeps different texts different.
pub fn abridge(text: &str) -> String {
    let hash = || BuildHasherDefault::<DefaultHasher>::new().hash_one(text);
    match text.len() {
        0 => "(empty)".to_owned(),
        1..=200 => text.to_owned(),
        length => format!("{:.80}... ({length} bytes, hash {:x})", without_padding(text), hash()),
    }
}

fn without_padding(text: &str) -> String {
    let (mut kept, mut rest, padding) = (String::new(), text, "~".repeat(980));
    while let Some((before, after)) = rest.split_once('~').filter(|_| kept.len() < 80) {
        (kept, rest) = (kept + before + "~", after.strip_prefix(&padding).unwrap_or(after).trim_start_matches('~'));
    }
    kept + rest
}

pub fn operation(command: &Command) -> Operation {
    let bytes = |text: &String| abridge(text).into();
    match command {
        Command::Get { key } => Operation::Get { key: bytes(key) },
        Command::Put { key, value } => Operation::Put { key: bytes(key), value: bytes(value) },
        Command::Delete { key } => Operation::Delete { key: bytes(key) },
        Command::CompareAndSwap { key, expected, value } => {
            Operation::CompareAndSwap { key: bytes(key), expected: expected.as_ref().map(bytes), value: bytes(value) }
        }
        _ => unreachable!("the tests submit no other command"),
    }
}

/// The error is a value that a put or delete has returned.
pub fn answer(operation: &Operation, result: Option<String>) -> Checked<Answer> {
    match (operation, result.map(|text| abridge(&text).into())) {
        (Operation::Get { .. }, value) => Ok(Answer::Value(value)),
        (Operation::CompareAndSwap { expected, .. }, previous) => {
            Ok(Answer::Swapped { succeeded: previous == *expected, previous })
        }
        (_, None) => Ok(Answer::Done),
        (_, Some(value)) => Err(Broken::contract("C-RESULT", format!("`{operation}` returned {value:?}, not None"))),
    }
}
