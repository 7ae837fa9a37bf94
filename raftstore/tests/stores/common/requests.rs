//! A client's requests to the cluster. Each callback is tracked until it is called.

use bytes::Bytes;
use proto::raft_cmdpb::{AdminRequest, AdminResponse};
use raftstore::{AdminCommand, ReadCommand, RegionSnapshot, RequestHeader, Write, WriteCommand};
use storage::{CasOutcome, Cf, Modify, Reader};

use super::{Answer, Cluster, Snapshot, put};

impl Cluster {
    pub fn header(&self, store_id: u64) -> RequestHeader {
        let region = &self.regions[0];
        let peer = *region.peers.iter().find(|p| p.store_id == store_id).unwrap();
        RequestHeader { region_id: region.id, epoch: region.region_epoch.unwrap(), peer, ..Default::default() }
    }

    /// Sends a write; the answer appears once the cluster has worked on it.
    pub fn write(&self, header: RequestHeader, changes: Vec<Modify>) -> Answer<Option<CasOutcome>> {
        self.propose(header, Write::Changes(changes))
    }

    /// The same for anything that can be written.
    pub fn propose(&self, header: RequestHeader, write: Write) -> Answer<Option<CasOutcome>> {
        let answer = Answer::default();
        let callback = answer.callback(self.open.add(header.peer.store_id));
        let store = &self.stores[header.peer.store_id as usize - 1];
        let command = WriteCommand { header, write, callback };
        store.parts.as_ref().expect("the store runs").router.write(command);
        answer
    }

    pub fn read(&self, header: RequestHeader) -> Answer<RegionSnapshot<Snapshot>> {
        let answer = Answer::default();
        let callback = answer.callback(self.open.add(header.peer.store_id));
        let store = &self.stores[header.peer.store_id as usize - 1];
        store.parts.as_ref().expect("the store runs").router.read(ReadCommand { header, callback });
        answer
    }

    pub fn admin(&self, header: RequestHeader, request: AdminRequest) -> Answer<AdminResponse> {
        let answer = Answer::default();
        let callback = answer.callback(self.open.add(header.peer.store_id));
        let store = &self.stores[header.peer.store_id as usize - 1];
        store.parts.as_ref().expect("the store runs").router.admin(AdminCommand { header, request, callback });
        answer
    }

    pub fn must_put(&mut self, key: &str, value: &str) {
        let leader = self.leader().expect("there is a leader");
        let answer = self.write(self.header(leader), vec![put(key, value)]);
        self.settle();
        answer.given().expect("accepted");
    }

    pub fn must_get(&mut self, key: &str) -> Option<Bytes> {
        let leader = self.leader().expect("there is a leader");
        let answer = self.read(self.header(leader));
        self.settle();
        let view = answer.given().expect("accepted");
        view.snapshot.get(Cf::Raw, key.as_bytes()).unwrap()
    }
}
