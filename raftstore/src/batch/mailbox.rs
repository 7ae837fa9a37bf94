//! A mailbox: a message queue, and a slot that holds the state machine while no poller runs it.
//!
//! Owner: shared by all senders and pollers. Invariants: the mailbox is in the ready queue at most once; only the
//! poller that got the mailbox from that queue takes the state machine out, and it has exclusive access until it puts
//! it back. The store's own mailbox is the exception to both: it may be handled out of turn, and then queued again
//! while its old queue entry remains. A poller that finds the slot empty leaves the work to the one that holds the
//! machine.
//!
//! A sender writes `length` and then reads `notified`; a poller that releases the mailbox writes `notified` and then
//! reads `length`. Sequential consistency ensures that at least one of them sees the other's write. With a weaker
//! ordering both may miss it, and the message is never handled.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use crate::{
    ext::memory::Charge,
    message::{ApplyReport, Lookup, QueuedWrite},
};

/// The mailbox is full. Holds the rejected message.
pub struct Full<M>(pub M);

/// An item in a mailbox. The released message enums cannot grow, so a new kind of message is a variant here.
pub(crate) enum Mail<M> {
    /// A message from the public interface.
    Message(M),
    /// A report of the apply worker to a peer.
    Applied(ApplyReport),
    /// A write, for a peer.
    Write(Box<QueuedWrite>),
    /// The scheduler's response to the store.
    Lookup(Lookup),
}

impl<M> From<M> for Mail<M> {
    fn from(message: M) -> Self {
        Mail::Message(message)
    }
}

/// The message queue and the slot of a state machine `F` with messages `M`.
pub struct Mailbox<F, M> {
    /// Not a channel: a store has very many mailboxes, and even an empty channel is large.
    queue: Mutex<VecDeque<(Mail<M>, Charge)>>,
    /// The number of queued messages. It is separate from the queue so that it can be read without the lock.
    length: AtomicUsize,
    capacity: usize,
    /// Whether the mailbox is in the ready queue or held by a poller.
    notified: AtomicBool,
    ticks_due: AtomicU64,
    /// The state machine has work that is not in the queue.
    pub(super) is_round_due: AtomicBool,
    /// The state machine is destroyed, and the queue will not be handled.
    closed: AtomicBool,
    /// Whether messages should accumulate before they are handled. It is only a hint.
    prefers_batching: AtomicBool,
    /// Whether the state machine needs no ticks. Only its poller changes this.
    asleep: AtomicBool,
    machine: Mutex<Option<Box<F>>>,
    #[cfg(not(without_compat))]
    pub(crate) to_released: Option<fn(Mail<M>) -> M>,
}

/// A state machine that a poller has taken out of its mailbox.
pub struct Taken<F, M> {
    /// The mailbox to which it must be returned.
    pub mailbox: Arc<Mailbox<F, M>>,
    /// The state machine.
    pub machine: Box<F>,
}

impl<F, M> Mailbox<F, M> {
    /// Creates a mailbox that holds `machine`.
    pub fn new(machine: Box<F>, capacity: usize) -> Self {
        Mailbox {
            queue: Mutex::default(),
            length: AtomicUsize::new(0),
            capacity,
            notified: AtomicBool::new(false),
            ticks_due: AtomicU64::new(0),
            is_round_due: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            prefers_batching: AtomicBool::new(false),
            asleep: AtomicBool::new(false),
            machine: Mutex::new(Some(machine)),
            #[cfg(not(without_compat))]
            to_released: None,
        }
    }

    /// Queues a message, unless the mailbox is full. Concurrent senders may exceed the capacity by one each.
    pub fn try_push(&self, message: M) -> Result<(), Full<M>> {
        self.try_push_charged(message, Charge::default(), false)
    }

    /// Like [`Mailbox::try_push`], but holds `charge` while the message is queued. The reserve is a quarter on top of
    /// the capacity.
    pub(crate) fn try_push_charged<T: Into<Mail<M>>>(
        &self,
        message: T,
        charge: Charge,
        may_use_reserve: bool,
    ) -> Result<(), Full<T>> {
        let reserve = if may_use_reserve { self.capacity / 4 } else { 0 };
        if self.length.load(Ordering::Relaxed) >= self.capacity.saturating_add(reserve) {
            return Err(Full(message));
        }
        self.push_charged(message.into(), charge);
        Ok(())
    }

    /// Queues a message that must not be lost. Only for messages whose number is bounded by the work in flight.
    pub fn push(&self, message: M) {
        self.push_mail(Mail::Message(message));
    }

    pub(crate) fn push_mail(&self, mail: Mail<M>) {
        self.push_charged(mail, Charge::default());
    }

    fn push_charged(&self, mail: Mail<M>, charge: Charge) {
        self.length.fetch_add(1, Ordering::SeqCst);
        self.queue().push_back((mail, charge));
    }

    fn queue(&self) -> MutexGuard<'_, VecDeque<(Mail<M>, Charge)>> {
        self.queue.lock().expect("invariant: the lock is not poisoned")
    }

    /// Requests a tick.
    pub fn set_tick_due(&self) {
        self.ticks_due.fetch_add(1, Ordering::SeqCst);
    }

    /// Coalesces the due ticks into one. Returns how many were skipped, or `None` if none is due.
    pub fn take_tick(&self) -> Option<u64> {
        self.ticks_due.swap(0, Ordering::AcqRel).checked_sub(1)
    }

    /// Records whether messages should accumulate before they are handled.
    pub fn set_prefers_batching(&self, prefers_batching: bool) {
        self.prefers_batching.store(prefers_batching, Ordering::Relaxed);
    }

    /// Whether messages should accumulate before they are handled.
    pub fn prefers_batching(&self) -> bool {
        self.prefers_batching.load(Ordering::Relaxed)
    }

    /// Records whether the state machine needs no ticks. Returns whether that has changed.
    pub fn set_asleep(&self, asleep: bool) -> bool {
        let has_changed = self.is_asleep() != asleep;
        if has_changed {
            self.asleep.store(asleep, Ordering::Relaxed);
            self.queue().shrink_to_fit();
        }
        has_changed
    }

    /// Whether the state machine needs no ticks.
    pub fn is_asleep(&self) -> bool {
        self.asleep.load(Ordering::Relaxed)
    }

    /// The next message.
    pub(crate) fn pop_mail(&self) -> Option<Mail<M>> {
        let (message, _charge) = self.queue().pop_front()?;
        self.length.fetch_sub(1, Ordering::Relaxed);
        Some(message)
    }

    /// Records that the state machine is destroyed. The caller, and every later sender, must empty the queue.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
    }

    /// Whether the state machine is destroyed.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }

    /// Removes all messages. Spins briefly for a sender that has counted its message but not yet queued it.
    pub(crate) fn drain_mail(&self) -> Vec<Mail<M>> {
        let mut messages = Vec::new();
        while self.length.load(Ordering::SeqCst) > 0 {
            match self.pop_mail() {
                Some(message) => messages.push(message),
                None => std::hint::spin_loop(),
            }
        }
        messages
    }

    /// Claims the right to put the mailbox into the ready queue: true for one caller until [`Mailbox::release`].
    pub fn claim(&self) -> bool {
        !self.notified.swap(true, Ordering::SeqCst)
    }

    /// Takes the state machine out. `None` if it was destroyed, or another poller has it.
    pub fn take(self: &Arc<Self>) -> Option<Taken<F, M>> {
        let machine = self.slot().take()?;
        self.is_round_due.store(false, Ordering::SeqCst);
        Some(Taken { mailbox: self.clone(), machine })
    }

    fn slot(&self) -> MutexGuard<'_, Option<Box<F>>> {
        self.machine.lock().expect("invariant: the lock is not poisoned")
    }

    /// Puts the state machine back. Returns true if work has arrived meanwhile, and the caller must queue the mailbox
    /// again. This closes the race between the poller's last check and a concurrent send.
    #[must_use]
    pub fn release(&self, machine: Box<F>) -> bool {
        *self.slot() = Some(machine);
        self.notified.store(false, Ordering::SeqCst);
        let more = self.length.load(Ordering::SeqCst) > 0 || self.ticks_due.load(Ordering::SeqCst) > 0;
        (more || self.is_round_due.load(Ordering::SeqCst)) && self.claim()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pop(mailbox: &Mailbox<(), u32>) -> Option<u32> {
        let Mail::Message(message) = mailbox.pop_mail()? else { panic!("no report was sent") };
        Some(message)
    }

    #[test]
    fn a_full_mailbox_gives_the_message_back_and_takes_what_must_not_be_lost() {
        let mailbox = Mailbox::new(Box::new(()), 1);
        assert!(mailbox.try_push(1).is_ok());
        assert!(matches!(mailbox.try_push(2), Err(Full(2))));
        mailbox.push(3);
        assert_eq!((pop(&mailbox), pop(&mailbox), pop(&mailbox)), (Some(1), Some(3), None));
        assert!(mailbox.try_push(4).is_ok());
    }

    #[test]
    fn a_message_that_arrives_while_the_machine_is_out_brings_it_back_into_the_queue() {
        let mailbox = Arc::new(Mailbox::new(Box::new(()), 8));
        mailbox.push(1);
        assert!(mailbox.claim() && !mailbox.claim());
        let taken = mailbox.take().unwrap();
        assert!(mailbox.take().is_none());
        assert_eq!(pop(&mailbox), Some(1));
        mailbox.push(2);
        assert!(!mailbox.claim(), "the poller has not let go yet");
        assert!(mailbox.release(taken.machine), "the poller has to queue it again");
        let taken = mailbox.take().unwrap();
        assert_eq!(pop(&mailbox), Some(2));
        assert!(!mailbox.release(taken.machine));
        assert!(mailbox.claim());
    }

    #[test]
    fn ticks_that_nobody_handled_are_one() {
        let mailbox: Mailbox<(), ()> = Mailbox::new(Box::new(()), 1);
        mailbox.set_tick_due();
        mailbox.set_tick_due();
        assert_eq!((mailbox.take_tick(), mailbox.take_tick()), (Some(1), None));
    }
}
