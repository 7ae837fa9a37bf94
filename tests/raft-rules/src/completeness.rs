//! R-COMPLETE: an entry that was committed in one term stands in the logs of the leaders of all later terms (Raft, figure 3).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry::{Occupied, Vacant};

use crate::{Look, Node, Rule};

/// Remembers the term of each committed entry, and the term in which the first node knew that it was committed.
#[derive(Clone, Debug, Default, Hash)]
pub struct LeaderCompleteness {
    committed: BTreeMap<u64, Committed>,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Committed {
    term: u64,
    known_in: u64,
}

impl Rule for LeaderCompleteness {
    const ID: &'static str = "R-COMPLETE";

    fn look(&mut self, look: &impl Look) -> Result<(), String> {
        let now = look.node().numbers();
        if now.leads && !now.same_reign(&look.before()) {
            let mut earlier = self.committed.range(now.first..).filter(|(_, entry)| entry.known_in < now.term);
            earlier.try_for_each(|(index, entry)| holds(look.node(), *index, *entry))?;
        }
        self.note_commits(look)
    }
}

impl LeaderCompleteness {
    fn note_commits(&mut self, look: &impl Look) -> Result<(), String> {
        let (node, now) = (look.node(), look.node().numbers());
        for index in now.known_commit(&look.before()).max(now.first.saturating_sub(1)) + 1..=now.commit {
            let Some(term) = node.term(index) else { continue };
            let entry = match self.committed.entry(index) {
                Vacant(place) => *place.insert(Committed { term, known_in: now.term }),
                Occupied(known) if known.get().term == term => continue,
                Occupied(known) => {
                    let Committed { term: first, known_in } = known.get();
                    return Err(format!(
                        "node {} committed an entry of term {term} at index {index}, but an entry of term {first} was \
                         already committed there in term {known_in}",
                        node.id()
                    ));
                }
            };
            let later = |other: &&_| is_later_leader(*other, entry.known_in);
            look.running().filter(later).try_for_each(|leader| holds(leader, index, entry))?;
        }
        Ok(())
    }
}

fn is_later_leader(node: &impl Node, term: u64) -> bool {
    let now = node.numbers();
    now.leads && now.term > term
}

fn holds(leader: &impl Node, index: u64, entry: Committed) -> Result<(), String> {
    let now = leader.numbers();
    if index < now.first || leader.term(index) == Some(entry.term) {
        return Ok(());
    }
    let held = leader.term(index).map_or_else(|| "no entry".to_owned(), |term| format!("an entry of term {term}"));
    Err(format!(
        "node {}, the leader of term {}, has {held} at index {index}, but an entry of term {} was \
         committed there in term {}; a leader must have all committed entries",
        leader.id(),
        now.term,
        entry.term,
        entry.known_in
    ))
}
