//! Converts between the types of `store_interface` and their [`wire`] messages, without loss.

use store_interface::{Action, Admin, Command, Envelope, Input, Refusal, Reply, Request};

use super::wire::{self, Outcome, Pair, Pairs, Payload};

impl From<Input> for Payload {
    fn from(input: Input) -> Self {
        match input {
            Input::Tick => unreachable!("a node makes its own ticks"),
            Input::Message(Envelope { region_id, from, to, raft, extra }) => {
                Self::Message(Box::new(wire::Envelope { region_id, from, to, raft, extra }))
            }
            Input::Request(Request { id, region_id, epoch, command }) => {
                Self::Request(wire::Request { id, region_id, epoch, command: Some(command.into()) })
            }
            Input::Admin(Admin { region_id, epoch, action }) => {
                Self::Admin(wire::Admin { region_id, epoch, action: Some(action.into()) })
            }
        }
    }
}

impl Payload {
    /// `None` if the packet is not for a store.
    pub fn into_input(self) -> Option<Input> {
        match self {
            Self::Message(envelope) => {
                let wire::Envelope { region_id, from, to, raft, extra } = *envelope;
                Some(Input::Message(Envelope { region_id, from, to, raft, extra }))
            }
            Self::Request(wire::Request { id, region_id, epoch, command }) => {
                Some(Input::Request(Request { id, region_id, epoch, command: command?.into() }))
            }
            Self::Admin(wire::Admin { region_id, epoch, action }) => {
                Some(Input::Admin(Admin { region_id, epoch, action: action?.into() }))
            }
            Self::Response(_) | Self::Report(_) | Self::Heartbeat(()) => None,
        }
    }
}

impl From<Command> for wire::Command {
    fn from(command: Command) -> Self {
        match command {
            Command::Get { key } => Self::Get(key),
            Command::Put { key, value } => Self::Put(Pair { key, value }),
            Command::Delete { key } => Self::Delete(key),
            Command::CompareAndSwap { key, expected, value } => {
                Self::CompareAndSwap(wire::Swap { key, expected, value })
            }
            Command::Scan { start, end, limit } => Self::Scan(wire::Scan { start, end, limit: limit as u64 }),
        }
    }
}

impl From<wire::Command> for Command {
    fn from(command: wire::Command) -> Self {
        match command {
            wire::Command::Get(key) => Self::Get { key },
            wire::Command::Put(Pair { key, value }) => Self::Put { key, value },
            wire::Command::Delete(key) => Self::Delete { key },
            wire::Command::CompareAndSwap(wire::Swap { key, expected, value }) => {
                Self::CompareAndSwap { key, expected, value }
            }
            wire::Command::Scan(wire::Scan { start, end, limit }) => Self::Scan { start, end, limit: limit as usize },
        }
    }
}

impl From<Action> for wire::Action {
    fn from(action: Action) -> Self {
        match action {
            Action::TransferLeader(peer) => Self::TransferLeader(peer),
            Action::AddPeer(peer) => Self::AddPeer(peer),
            Action::RemovePeer(peer) => Self::RemovePeer(peer),
            Action::Split { key, new_region_id, new_peers } => {
                Self::Split(wire::Split { key, new_region_id, new_peers })
            }
        }
    }
}

impl From<wire::Action> for Action {
    fn from(action: wire::Action) -> Self {
        match action {
            wire::Action::TransferLeader(peer) => Self::TransferLeader(peer),
            wire::Action::AddPeer(peer) => Self::AddPeer(peer),
            wire::Action::RemovePeer(peer) => Self::RemovePeer(peer),
            wire::Action::Split(wire::Split { key, new_region_id, new_peers }) => {
                Self::Split { key, new_region_id, new_peers }
            }
        }
    }
}

impl wire::Response {
    pub fn new(id: u64, response: Result<Reply, Refusal>) -> Self {
        let outcome = match response {
            Ok(Reply::Done) => Outcome::Done(()),
            Ok(Reply::Value(value)) => value.map_or(Outcome::Absent(()), Outcome::Value),
            Ok(Reply::Pairs(pairs)) => {
                Outcome::Pairs(Pairs { pairs: pairs.into_iter().map(|(key, value)| Pair { key, value }).collect() })
            }
            Err(Refusal::NotLeader(store)) => store.map_or(Outcome::LeaderUnknown(()), Outcome::LeaderIs),
            Err(Refusal::RegionNotFound) => Outcome::RegionNotFound(()),
            Err(Refusal::EpochNotMatch) => Outcome::EpochNotMatch(()),
            Err(Refusal::Retry) => Outcome::Retry(()),
        };
        Self { id, outcome: Some(outcome) }
    }
}

impl Outcome {
    pub fn into_result(self) -> Result<Reply, Refusal> {
        match self {
            Self::Done(()) => Ok(Reply::Done),
            Self::Value(value) => Ok(Reply::Value(Some(value))),
            Self::Absent(()) => Ok(Reply::Value(None)),
            Self::Pairs(Pairs { pairs }) => {
                Ok(Reply::Pairs(pairs.into_iter().map(|pair| (pair.key, pair.value)).collect()))
            }
            Self::LeaderIs(store) => Err(Refusal::NotLeader(Some(store))),
            Self::LeaderUnknown(()) => Err(Refusal::NotLeader(None)),
            Self::RegionNotFound(()) => Err(Refusal::RegionNotFound),
            Self::EpochNotMatch(()) => Err(Refusal::EpochNotMatch),
            Self::Retry(()) => Err(Refusal::Retry),
        }
    }
}
