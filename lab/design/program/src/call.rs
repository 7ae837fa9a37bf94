//! One call of a program: the tester's line, the program's host calls, and its `return`.

use design_harness::{Broken, Checked};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::failure::{broken, excerpt};

/// In a transcript, the first byte of a line that the tester wrote, and of one that the program wrote.
pub const TO_PROGRAM: u8 = b'>';
pub const FROM_PROGRAM: u8 = b'<';

/// The program's side of a call.
pub trait Peer {
    fn send(&mut self, line: &[u8]);
    /// The line that follows `transcript`.
    fn receive(&mut self, transcript: &[u8]) -> Checked<&[u8]>;
}

/// What follows from one of the program's lines.
pub enum Effect {
    /// A host call without a result was carried out.
    Done,
    /// The program waits for this line, which has the result of its host call.
    Respond(Vec<u8>),
    /// The call has ended.
    Return(Option<u64>),
}

impl Effect {
    pub fn respond(value: impl Serialize) -> Self {
        Self::Respond(encode(&Return::Return { value: Some(value) }))
    }
}

/// A line that can only be a `return`.
#[derive(Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub enum Return<T> {
    Return { value: Option<T> },
}

pub fn no_host_calls(Return::Return { value }: Return<u64>) -> Effect {
    Effect::Return(value)
}

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("invariant: the protocol's types can be serialised");
    line.push(b'\n');
    line
}

/// Sends `call`, and gives each of the program's lines to `handle` until one is the `return`, whose value this returns.
pub fn perform<Line: DeserializeOwned>(
    peer: &mut impl Peer,
    call: &[u8],
    transcript: &mut Vec<u8>,
    mut handle: impl FnMut(Line) -> Effect,
) -> Checked<Option<u64>> {
    peer.send(record(transcript, TO_PROGRAM, call));
    loop {
        let line = peer.receive(transcript)?;
        record(transcript, FROM_PROGRAM, line);
        match handle(serde_json::from_slice(line).map_err(|error| invalid(line, &error))?) {
            Effect::Done => {}
            Effect::Respond(response) => peer.send(record(transcript, TO_PROGRAM, &response)),
            Effect::Return(value) => return Ok(value),
        }
    }
}

fn record<'a>(transcript: &mut Vec<u8>, direction: u8, line: &'a [u8]) -> &'a [u8] {
    transcript.push(direction);
    transcript.extend_from_slice(line);
    line
}

/// Adds the call during which a failure occurred.
pub fn during(mut broken: Broken, callee: &str, call: &[u8]) -> Broken {
    broken.details += &format!("\nduring this call of {callee}: {}", excerpt(call));
    broken
}

fn invalid(line: &[u8], error: &serde_json::Error) -> Broken {
    let has_op = serde_json::from_slice::<Value>(line).is_ok_and(|value| value.get("op").is_some());
    let (error, shown) = (excerpt(error.to_string().as_bytes()), excerpt(line));
    if has_op || line.starts_with(b"{\"op\"") {
        return broken("P-PROTOCOL", format!("the program sent this line: {shown}\nit is not valid: {error}"));
    }
    broken("P-OUTPUT", format!("the program printed `{shown}` to standard output; print to standard error instead"))
}
