//! Converts what the queues carry to the released types, for drivers that read the queues themselves.

use crossbeam_channel::Sender;
use storage::Engine;

use super::Applied;
use crate::{
    Write,
    batch::{Mail, Mailbox, PeerMailbox},
    ext::expiry::deletion,
    message::{ApplyReport, ApplyWork, PeerMessage, QueuedWrite, StoreMessage},
};

/// Makes a driver that waits only for tasks run a round for a disk probe. No region has id 0, so the task does nothing.
pub(crate) fn wake_released_driver(tasks: &Sender<ApplyWork>, watches_probes: bool) {
    if !watches_probes {
        let _ = tasks.send(ApplyWork::Reload(0));
    }
}

impl<E: Engine> PeerMailbox<E> {
    /// Makes [`Mailbox::pop`] return all mail as [`PeerMessage`]s.
    pub(crate) fn with_released_messages(mut self) -> Self {
        self.to_released = Some(|mail| match mail {
            Mail::Applied(ApplyReport { index, events, growth }) => {
                PeerMessage::Applied(Applied { index, events: events.into_iter().map(Into::into).collect(), growth })
            }
            Mail::Write(write) => {
                let QueuedWrite { mut command, expiry, .. } = *write;
                if let (Write::Changes(changes), Some(condition)) = (&mut command.write, expiry) {
                    *changes = deletion(condition.snapshot_index, changes.iter().map(|it| it.key().clone()).collect());
                }
                PeerMessage::Write(command)
            }
            Mail::Message(_) | Mail::Lookup(_) => unreachable!("not a peer's private mail"),
        });
        self
    }
}

impl<F> Mailbox<F, StoreMessage> {
    /// Makes [`Mailbox::pop`] return all mail as [`StoreMessage`]s.
    pub(crate) fn with_released_lookups(mut self) -> Self {
        self.to_released = Some(|mail| match mail {
            Mail::Lookup(lookup) => lookup.into(),
            _ => unreachable!("not the store's private mail"),
        });
        self
    }
}

impl<F, M> Mailbox<F, M> {
    /// The next message.
    #[deprecated(note = "let a `RaftPoller` handle the mailbox")]
    pub fn pop(&self) -> Option<M> {
        self.pop_mail().map(|mail| self.message_of(mail))
    }

    /// Takes all messages.
    #[deprecated(note = "let a `RaftPoller` handle the mailbox")]
    pub fn drain(&self) -> Vec<M> {
        self.drain_mail().into_iter().map(|mail| self.message_of(mail)).collect()
    }

    fn message_of(&self, mail: Mail<M>) -> M {
        match mail {
            Mail::Message(message) => message,
            private => self.to_released.expect("invariant: only a router sends private mail")(private),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use storage::{Cf, Modify};

    use super::*;
    use crate::{
        RequestHeader, WriteCommand,
        event::{EventKind, RegionEvent},
        fixture::{Fixture, REGION, region},
        message::Lookup,
        split::Growth,
    };

    #[test]
    fn a_released_poller_passes_the_apply_workers_reports_to_the_peer() {
        let mailbox = PeerMailbox::new(Box::new(Fixture::new().load(&region(&[11]))), 1).with_released_messages();
        let mut taken = Arc::new(mailbox).take().unwrap();
        let events = vec![RegionEvent::new(REGION, 0, 0, EventKind::Removed)];
        taken.mailbox.push_mail(Mail::Applied(ApplyReport { index: 0, events, growth: Growth::default() }));
        taken.machine.on_message(taken.mailbox.pop().unwrap(), &mut Default::default()).unwrap();
        assert!(!taken.machine.is_serving());
    }

    #[test]
    fn an_expiry_is_queued_with_its_condition_and_popped_as_it_was_sent() {
        let (store, sent) = (Fixture::new(), Write::Changes(deletion(7, vec!["k".into()])));
        store.open_mailbox();
        for _ in 0..2 {
            let header = RequestHeader { region_id: REGION, ..Default::default() };
            store.router.write(WriteCommand { header, write: sent.clone(), callback: Box::new(drop) });
        }
        let mailbox = store.router.peers()[&REGION].clone();
        let Some(Mail::Write(queued)) = mailbox.pop_mail() else { panic!("no write") };
        assert_eq!(queued.command.write, Write::Changes(vec![Modify::Delete { cf: Cf::Raw, key: "k".into() }]));
        assert_eq!((queued.expiry.unwrap().snapshot_index, queued.bytes), (7, sent.size_bytes()));
        assert!(matches!(mailbox.pop(), Some(PeerMessage::Write(command)) if command.write == sent));
    }

    #[test]
    fn a_released_poller_gets_an_unknown_region_without_an_epoch() {
        let mailbox = Mailbox::<(), StoreMessage>::new(Box::new(()), 1).with_released_lookups();
        mailbox.push_mail(Mail::Lookup(Lookup::Unknown(REGION)));
        let Some(StoreMessage::RegionKnown(region)) = mailbox.pop() else { panic!("no response") };
        assert_eq!((region.id, region.region_epoch), (REGION, None));
    }
}
