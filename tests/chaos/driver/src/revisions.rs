//! Checks a history of etcd's data model. Revisions give the order of all writes, so the check needs no search: the
//! watch stream is the history, and every response must agree with it.
//!
//! Owned by a workload, which records its calls, and what its watchers of all keys receive from revision 1 on.
//! Invariants: no value is written twice, and only the recorded calls write keys that start with [`PREFIX`].

use std::collections::{BTreeMap, BTreeSet};

use chaos::Error;

/// The prefix of the workload's keys.
pub const PREFIX: &str = "chaos/";

/// A key's value, with its `create_revision`, `mod_revision` and `version`.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub value: String,
    pub created: i64,
    pub modified: i64,
    pub version: i64,
}

/// A change of a key. A deletion has no `entry`.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub key: String,
    pub revision: i64,
    pub entry: Option<Entry>,
    pub previous: Option<Entry>,
}

/// An operation on one key.
#[derive(Clone, Debug)]
pub enum Request {
    Get,
    Put(String),
    Delete,
    /// Puts the value if the key has this `mod_revision`, which is 0 for an absent key.
    Swap(i64, String),
}

/// The result of any request. `found` is the key's entry before the request.
#[derive(Clone, Debug)]
pub struct Response {
    pub revision: i64,
    pub term: u64,
    pub found: Option<Entry>,
    pub has_written: bool,
}

#[derive(Debug)]
struct Call {
    key: String,
    request: Request,
    /// The newest revision that any client had seen when the call began.
    floor: i64,
    outcome: Result<Response, Error>,
}

impl Call {
    /// The value that the call writes if it finds this entry; `Some(None)` is a deletion.
    fn effect(&self, found: Option<&Entry>) -> Option<Option<&String>> {
        match &self.request {
            Request::Get => None,
            Request::Put(value) => Some(Some(value)),
            Request::Delete => found.map(|_| None),
            Request::Swap(expected, value) => (found.map_or(0, |it| it.modified) == *expected).then_some(Some(value)),
        }
    }

    fn explains(&self, event: &Event) -> bool {
        let written = event.entry.as_ref().map(|entry| &entry.value);
        self.key == event.key && self.floor < event.revision && self.effect(event.previous.as_ref()) == Some(written)
    }
}

/// What the clients have observed.
#[derive(Default)]
pub struct History {
    calls: Vec<Call>,
    events: BTreeMap<i64, Vec<Event>>,
    /// The last revision that each watcher has received.
    watchers: BTreeMap<usize, i64>,
    newest: i64,
}

impl History {
    /// The newest revision in any response or event.
    pub fn newest(&self) -> i64 {
        self.newest
    }

    /// The last revision that a watcher has received. An empty store has revision 1.
    pub fn position(&self, watcher: usize) -> i64 {
        self.watchers.get(&watcher).copied().unwrap_or(1)
    }

    /// Records a call before it is sent, and returns its id.
    pub fn invoke(&mut self, key: String, request: Request) -> usize {
        let outcome = Err(Error::Undetermined(String::new()));
        self.calls.push(Call { key, request, floor: self.newest, outcome });
        self.calls.len() - 1
    }

    /// Records the outcome of a call.
    pub fn complete(&mut self, id: usize, outcome: Result<Response, Error>) {
        self.newest = self.newest.max(outcome.as_ref().map_or(0, |response| response.revision));
        self.calls[id].outcome = outcome;
    }

    /// Records the events of one watch response, which must not split a revision.
    ///
    /// # Errors
    /// They do not continue the watcher's stream, or differ from another watcher's.
    pub fn receive(&mut self, watcher: usize, events: &[Event]) -> Result<(), String> {
        for events in events.chunk_by(|one, next| one.revision == next.revision) {
            let revision = self.position(watcher) + 1;
            for (index, event) in events.iter().enumerate() {
                if event.revision != revision || events[..index].iter().any(|other| other.key == event.key) {
                    return Err(format!("a gap or a duplicate after revision {}: {events:?}", revision - 1));
                }
                let previous = self.entry_at(&event.key, revision - 1);
                let metadata = previous.map_or((revision, 1), |it| (it.created, it.version + 1));
                let follows = event.entry.as_ref().is_none_or(|it| (it.created, it.version) == metadata);
                if event.previous.as_ref() != previous || !follows {
                    return Err(format!("{event:?} does not follow {previous:?}"));
                }
            }
            let known = self.events.entry(revision).or_insert_with(|| events.to_vec());
            if known != events {
                return Err(format!("it received {events:?}, but another watcher received {known:?}"));
            }
            self.watchers.insert(watcher, revision);
            self.newest = self.newest.max(revision);
        }
        Ok(())
    }

    fn entry_at(&self, key: &str, revision: i64) -> Option<&Entry> {
        let mut events = self.events.range(..=revision).rev().flat_map(|(_, events)| events);
        events.find(|event| event.key == key)?.entry.as_ref()
    }

    /// Compares the calls with the watch stream.
    ///
    /// # Errors
    /// They disagree; or there is too little evidence: fewer than `min_each` responses of some kind, or acknowledged
    /// writes in fewer than `min_terms` Raft terms.
    pub fn check(&self, min_each: usize, min_terms: usize) -> Result<String, String> {
        let events = self.events.values().flatten().filter(|event| event.key.starts_with(PREFIX));
        let mut unexplained: BTreeMap<_, _> = events.map(|event| ((event.revision, &event.key), event)).collect();
        let mut counts = BTreeMap::from(["reads", "puts", "deletions", "swaps", "no-ops"].map(|kind| (kind, 0)));
        let (mut terms, mut undetermined, mut failed) = (BTreeSet::<u64>::new(), Vec::new(), Vec::new());
        for call in &self.calls {
            let Ok(Response { revision, term, found, has_written }) = &call.outcome else {
                if matches!(call.outcome, Err(Error::Failed(_))) { &mut failed } else { &mut undetermined }.push(call);
                continue;
            };
            let read_at = revision - i64::from(*has_written);
            if read_at < call.floor {
                return Err(format!("{call:?} precedes a revision that was visible before it began"));
            }
            let entry = self.entry_at(&call.key, read_at);
            if found.as_ref() != entry || call.effect(entry).is_some() != *has_written {
                return Err(format!("{call:?} disagrees with the stream, which has {entry:?}"));
            }
            if *has_written && !unexplained.remove(&(*revision, &call.key)).is_some_and(|event| call.explains(event)) {
                return Err(format!("{call:?} is lost: its revision has {:?}", self.events.get(revision)));
            }
            let kind = match call.request {
                Request::Get => "reads",
                _ if !has_written => "no-ops",
                Request::Put(_) => "puts",
                Request::Delete => "deletions",
                Request::Swap(..) => "swaps",
            };
            *counts.entry(kind).or_default() += 1;
            terms.extend(has_written.then_some(*term));
        }
        let errors = format!("{} calls failed, and {} are undetermined", failed.len(), undetermined.len());
        // Only deletions have several candidates. Each one also fits the key's later deletions, so any will do.
        for event in unexplained.values() {
            let Some(index) = undetermined.iter().position(|call| call.explains(event)) else {
                let suspect = failed.iter().rfind(|call| call.explains(event));
                return Err(format!("no call may have caused {event:?}; a failed one that fits: {suspect:?}"));
            };
            undetermined.swap_remove(index);
        }
        let (revisions, terms, applied) = (self.events.len(), terms.len(), unexplained.len());
        let summary =
            format!("{revisions} revisions in {terms} terms; {counts:?}; {errors}, {applied} of them applied");
        if terms < min_terms || counts.values().any(|count| *count < min_each) {
            return Err(format!("too little progress, below {min_terms} terms or {min_each} of a kind: {summary}"));
        }
        Ok(summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Calls = Vec<(Request, Result<Response, Error>)>;

    fn entry(value: &str, modified: i64) -> Option<Entry> {
        Some(Entry { value: value.into(), created: 2, modified, version: modified - 1 })
    }

    fn ok(revision: i64, found: Option<Entry>, has_written: bool) -> Result<Response, Error> {
        Ok(Response { revision, term: revision as u64 / 5, found, has_written })
    }

    /// Checks sequential calls on one key, after `spoil` has changed them or the events of two watchers.
    fn check(spoil: fn(&mut Calls, &mut [Vec<Event>; 2])) -> Result<String, String> {
        let (key, entries) = (format!("{PREFIX}k"), [None, entry("a", 2), entry("b", 3), entry("c", 4), None]);
        let event = |(revision, [previous, entry]): (i64, &[Option<Entry>; 2])| Event {
            key: key.clone(),
            revision,
            entry: entry.clone(),
            previous: previous.clone(),
        };
        let mut streams = [0, 1].map(|_| (2..).zip(entries.array_windows()).map(event).collect());
        let mut calls = vec![
            (Request::Put("a".into()), ok(2, None, true)),
            (Request::Swap(2, "b".into()), ok(3, entry("a", 2), true)),
            (Request::Swap(2, "x".into()), ok(3, entry("b", 3), false)),
            (Request::Put("c".into()), Err(Error::Undetermined("timed out".into()))),
            (Request::Get, ok(4, entry("c", 4), false)),
            (Request::Delete, ok(5, entry("c", 4), true)),
        ];
        spoil(&mut calls, &mut streams);
        let mut history = History::default();
        for (request, outcome) in calls {
            let id = history.invoke(key.clone(), request);
            history.complete(id, outcome);
        }
        (0..2).try_for_each(|watcher| history.receive(watcher, &streams[watcher]))?;
        history.check(1, 2)
    }

    #[track_caller]
    fn rejects(reason: &str, spoil: fn(&mut Calls, &mut [Vec<Event>; 2])) {
        let error = check(spoil).expect_err("a wrong history");
        assert!(error.contains(reason), "{error}");
    }

    #[test]
    fn a_correct_history_passes_only_with_enough_progress() {
        check(|_, _| {}).expect("a correct history");
        rejects("too little progress", |calls, _| drop(calls.remove(4)));
        rejects("too little progress", |calls, _| calls[5].1.as_mut().unwrap().term = 0);
    }

    #[test]
    fn wrong_streams_are_rejected() {
        rejects("a gap", |_, streams| drop(streams[1].remove(1)));
        rejects("a duplicate", |_, streams| streams[0].insert(1, streams[0][0].clone()));
        rejects("a duplicate", |_, streams| streams[0].push(streams[0][0].clone()));
        rejects("another watcher", |_, streams| streams[1][2].entry = entry("x", 4));
        rejects("does not follow", |_, streams| streams[0][1].previous = None);
        rejects("does not follow", |_, streams| streams[0][1].entry.as_mut().unwrap().version = 1);
    }

    #[test]
    fn wrong_responses_are_rejected() {
        rejects("is lost", |calls, _| calls[0].0 = Request::Put("x".into()));
        rejects("is lost", |calls, _| calls.push((Request::Put("x".into()), ok(6, None, true))));
        rejects("disagrees", |calls, _| calls[4].1 = ok(4, entry("b", 3), false));
        rejects("disagrees", |calls, _| calls[1].0 = Request::Swap(0, "b".into()));
        rejects("disagrees", |calls, _| calls[2].0 = Request::Swap(3, "x".into()));
        rejects("precedes", |calls, _| calls[4].1 = ok(2, entry("a", 2), false));
        rejects("precedes", |calls, _| calls.swap(0, 1));
    }

    #[test]
    fn events_without_a_cause_are_rejected() {
        rejects("leader changed", |calls, _| calls[3].1 = Err(Error::Failed("leader changed".into())));
        rejects("no leader", |calls, _| calls[5].1 = Err(Error::Failed("no leader".into())));
        rejects("no call", |calls, _| calls[3].0 = Request::Swap(2, "c".into()));
        rejects("no call", |calls, _| calls.swap(3, 4));
    }
}
