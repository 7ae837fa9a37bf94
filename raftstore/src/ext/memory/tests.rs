//! The reserves that clients cannot take. `peer::tests::memory` tests the quotas themselves.

use super::{quota::SMALL_WRITE, *};
use crate::{
    command::{RequestHeader, WriteCommand},
    fixture::{Fixture, REGION, Responses, envelope, no_op, raw_put, region},
};

const LIMIT: u64 = 1 << 20;

fn write(store: &Fixture, responses: &Responses) {
    let header = RequestHeader { region_id: REGION, ..Default::default() };
    store.router.write(WriteCommand { header, write: raw_put("d"), callback: responses.callback(1) });
}

#[test]
fn a_mailbox_that_clients_have_filled_takes_raft_messages() {
    let (store, responses, capacity) =
        (Fixture::new(), Responses::default(), crate::Config::default().mailbox_capacity);
    store.open_mailbox();
    (0..=capacity).for_each(|_| write(&store, &responses));
    assert_eq!(responses.take().len(), 1);
    store.router.raft_messages((0..capacity).map(|_| envelope(MessageType::MsgHeartbeat, 12, 11, 5)));
    assert_eq!(store.mail().len(), capacity + capacity / 4);
}

#[test]
fn full_quotas_reject_bulk_writes_then_small_writes_then_appends() {
    let (store, responses) = (Fixture::new(), Responses::default());
    store.open_mailbox();
    store.router.set_entry_quotas(LIMIT);
    let (quotas, mut peer) = (&store.router.meta().ext.memory, store.load(&region(&[11, 12, 13])));
    let mut append = envelope(MessageType::MsgAppend, 12, 11, 5);
    append.message.as_mut().unwrap().entries.push(Entry { data: vec![0].into(), ..no_op(6, 7) });
    for (added, takes_small, takes_append) in [(LIMIT, true, true), (LIMIT / 8, false, true), (LIMIT / 8, false, false)]
    {
        [&quotas.mailboxes, &quotas.unproposed, &quotas.unpersisted].iter().for_each(|quota| quota.add(added));
        assert!(reserve_write(&mut peer, SMALL_WRITE as usize + 1).is_err());
        assert_eq!((reserve_write(&mut peer, 100).is_ok(), peer.reserve_unpersisted(100)), (takes_small, takes_append));
        write(&store, &responses);
        assert_eq!(store.mail().len(), usize::from(takes_small));
        store.router.raft_message(append.clone());
        assert_eq!(store.mail().len(), usize::from(takes_append));
    }
}
