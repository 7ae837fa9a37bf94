//! Carries the requests of stores to the scheduler. In the fault phase, some are lost.

use proto::format;

use crate::sim::driver::{Broken, Simulation};
use crate::sim::event::Event;
use crate::sim::finish::RunPhase;
use crate::sim::hooks;
use crate::sim::world::{Node, SchedulerMail};

/// The delay of a store heartbeat, in microseconds.
const STORE_MAIL: u64 = 1_000;

impl Simulation {
    /// Hands what a store has sent to the scheduler to the network.
    pub(crate) fn send_mail(&mut self, store: u64) {
        self.scheduler.answer_probes(self.are_connected(Node::Store(store), Node::Scheduler));
        for mail in self.scheduler.take_mail() {
            if hooks::is_cut(self, Node::Store(store), Node::Scheduler) {
                self.note_mail(store, &mail, true);
                continue;
            }
            if matches!(mail, SchedulerMail::Store(_)) {
                // The next one comes soon, so nothing depends on when this one arrives.
                self.push_in(STORE_MAIL, Event::Mail { store, mail });
                continue;
            }
            let lost = self.phase == RunPhase::Faults && self.rng.chance(self.mail_loss_permille);
            self.note_mail(store, &mail, lost);
            if !lost {
                let delay = self.rng.within(100..=5_000);
                self.push_in(delay, Event::Mail { store, mail });
            }
        }
    }

    fn note_mail(&mut self, store: u64, mail: &SchedulerMail, lost: bool) {
        let fields = vec![("what", mail.name().into()), ("lost", u64::from(lost).into())];
        self.trace.record(self.current, "mail", store, 0, fields);
    }

    pub(crate) fn on_mail(&mut self, store: u64, mail: SchedulerMail) -> Result<(), Broken> {
        self.note("mail arrives", store, 0, vec![("what", mail.name().into())]);
        if matches!(mail, SchedulerMail::Region(..) | SchedulerMail::Question(..))
            && hooks::is_cut(self, Node::Scheduler, Node::Store(store))
        {
            return Ok(()); // The response would be lost.
        }
        let now_ms = self.clock.now().as_micros() / 1000;
        let is_report = matches!(mail, SchedulerMail::Store(_));
        if let Some(answer) = self.scheduler.deliver(mail, now_ms) {
            hooks::check_operator_step(self, &answer)?;
            self.send_operator_step(store, answer);
        }
        if is_report {
            self.send_features(store);
            if self.settings.shows_balancing {
                self.balance(store, now_ms);
            }
            hooks::on_store_heartbeat(self, store, now_ms)?;
        }
        // A response is now in a mailbox of the store, unless the store has restarted.
        self.after_step(store, &[])
    }

    /// A store learns what the scheduler allows.
    pub(crate) fn send_features(&self, store: u64) {
        if let Some(running) = self.stores.get(&store).and_then(|store| store.running.as_ref()) {
            running.parts.router.features().set(format::CURRENT, self.scheduler.exact_splits());
        }
    }

    /// Whether two nodes reach each other in both directions.
    pub(crate) fn are_connected(&self, one: Node, other: Node) -> bool {
        !hooks::is_cut(self, one, other) && !hooks::is_cut(self, other, one)
    }
}
