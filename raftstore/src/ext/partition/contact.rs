//! Whether this store can reach the scheduler. Without timestamps from it, the store's leaders serve no transactions.
//!
//! Owner: the store machine, which probes the scheduler and publishes the result to its peers and to other stores.
//!
//! Invariant: a store stops being [`Contact::Connected`] well before it is [`Contact::CutOff`], and is connected again
//! only well after its probes succeed again. Leadership moves only from a store that is cut off to one that is
//! connected, so an outage of the scheduler itself, which all stores notice at slightly different times, moves nothing.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use crate::env::SchedulerLink;

/// Ticks between two probes.
const PROBE_TICKS: u64 = 10;
/// Ticks without a successful probe after which the store is no longer connected.
const UNCERTAIN_TICKS: u64 = 30;
/// Ticks without a successful probe after which the store is cut off. Longer than an election of the schedulers.
const CUT_OFF_TICKS: u64 = 60;
/// Ticks for which probes must succeed before the store is connected.
const RECOVERY_TICKS: u64 = 40;

/// A store's contact with the scheduler. The numbers are sent to other stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Contact {
    /// It has just started, has missed some probes, or runs a release that does not probe.
    #[default]
    Uncertain = 0,
    /// Its probes have been succeeding for a while.
    Connected = 1,
    /// Its probes have been failing for a while.
    CutOff = 2,
    /// It was cut off, and its probes have only just begun to succeed.
    Recovering = 3,
}

impl Contact {
    pub(crate) fn from_wire(number: u32) -> Self {
        let known = [Self::Connected, Self::CutOff, Self::Recovering];
        known.into_iter().find(|contact| *contact as u32 == number).unwrap_or_default()
    }
}

/// Derives the [`Contact`] from probes.
#[derive(Default)]
pub(crate) struct Prober {
    succeeded: Arc<AtomicBool>,
    /// Ticks since the last successful probe.
    silent: u64,
    /// Ticks since probes began to succeed without a gap; `None` during a gap.
    steady: Option<u64>,
    contact: Contact,
}

impl Prober {
    /// Advances to tick `now`, and sends a probe if one is due.
    pub(crate) fn tick(&mut self, now: u64, scheduler: &dyn SchedulerLink) -> Contact {
        if now.is_multiple_of(PROBE_TICKS) {
            let succeeded = self.succeeded.clone();
            scheduler.probe(Box::new(move || succeeded.store(true, Ordering::Relaxed)));
        }
        self.advance(self.succeeded.swap(false, Ordering::Relaxed))
    }

    fn advance(&mut self, succeeded: bool) -> Contact {
        self.silent = if succeeded { 0 } else { self.silent + 1 };
        self.steady = match self.steady {
            Some(ticks) if self.silent < UNCERTAIN_TICKS => Some(ticks + 1),
            _ => succeeded.then_some(0),
        };
        self.contact = match self.contact {
            _ if self.silent >= CUT_OFF_TICKS => Contact::CutOff,
            _ if self.steady >= Some(RECOVERY_TICKS) => Contact::Connected,
            Contact::CutOff | Contact::Recovering => Contact::Recovering,
            Contact::Connected | Contact::Uncertain => Contact::Uncertain,
        };
        self.contact
    }
}

#[cfg(test)]
mod tests {
    use super::{Contact::*, *};

    /// The states that a store passes through in 200 ticks if a probe succeeds every `period` ticks.
    fn states(prober: &mut Prober, period: u64) -> Vec<Contact> {
        let mut states: Vec<Contact> = (1..=200).map(|tick| prober.advance(tick % period == 0)).collect();
        states.dedup();
        states
    }

    #[test]
    fn contact_changes_with_hysteresis() {
        let mut prober = Prober::default();
        assert_eq!(states(&mut prober, PROBE_TICKS), [Uncertain, Connected]);
        assert_eq!(states(&mut prober, u64::MAX), [Connected, Uncertain, CutOff]);
        assert_eq!(states(&mut prober, 50), [CutOff, Recovering], "a link that rarely works is not a connection");
        assert_eq!(states(&mut prober, PROBE_TICKS), [Recovering, Connected]);
    }
}
