//! The part of PD's API that a raw client needs to find its store.
//!
//! The gateway routes requests itself. So clients see one store, which is the gateway, and regions that never change.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb;
use tonic::{Request, Streaming};

use crate::directory::Manifest;
use crate::member::Member;
use crate::net::grpc::{Message, Methods};
use crate::process::unix_time;

/// Clients see a second region from this key on. The Rust client 0.4 repeats a scan that ends in the last region.
/// The key is in the memcomparable format, because transactional clients decode it.
pub const BOUNDARY: Bytes = Bytes::from_static(b"\xff\xff\xff\xff\xff\xff\xff\x00\xfe");
const STORE_ID: u64 = 1;
const LOW_REGION: u64 = 2;
const HIGH_REGION: u64 = 3;

#[derive(Clone)]
struct Pd {
    cluster_id: u64,
    address: String,
}

pub fn register(methods: &mut Methods, manifest: &Manifest) {
    let pd = Pd { cluster_id: manifest.id, address: manifest.address(Member::GATEWAY).to_string() };
    pd.add(methods, "/pdpb.PD/GetMembers", |pd, ()| {
        let client_urls = vec![format!("http://{}", pd.address)];
        let member = pdpb::Member { name: "gateway".to_owned(), member_id: 1, client_urls, ..Default::default() };
        pdpb::GetMembersResponse {
            header: pd.header(),
            leader: Some(member.clone()),
            members: vec![member],
            ..Default::default()
        }
    });
    pd.add(methods, "/pdpb.PD/GetStore", |pd, ()| pdpb::GetStoreResponse {
        header: pd.header(),
        store: Some(pd.store()),
        stats: None,
    });
    pd.add(methods, "/pdpb.PD/GetAllStores", |pd, ()| pdpb::GetAllStoresResponse {
        header: pd.header(),
        stores: vec![pd.store()],
    });
    pd.add(methods, "/pdpb.PD/GetRegion", |pd, request: pdpb::GetRegionRequest| {
        pd.region(if request.region_key < BOUNDARY { LOW_REGION } else { HIGH_REGION })
    });
    pd.add(methods, "/pdpb.PD/GetRegionByID", |pd, request: pdpb::GetRegionByIdRequest| pd.region(request.region_id));

    // Clients hide an error of this stream. With a timestamp, a transaction gets as far as a request that is refused.
    let physical = Arc::new(AtomicI64::new(unix_time().as_millis() as i64));
    methods.streaming("/pdpb.PD/Tso", move |requests: Request<Streaming<pdpb::TsoRequest>>| {
        let (pd, physical) = (pd.clone(), physical.clone());
        let respond = move |pdpb::TsoRequest { count, .. }| {
            let physical = physical.fetch_add(1, Ordering::Relaxed);
            let timestamp = Some(pdpb::Timestamp { physical, logical: count.into(), suffix_bits: 0 });
            pdpb::TsoResponse { header: pd.header(), count, timestamp }
        };
        requests.into_inner().map_ok(respond).boxed()
    });
}

impl Pd {
    fn add<In: Message, Out: Message>(&self, methods: &mut Methods, path: &'static str, respond: fn(&Self, In) -> Out) {
        let pd = self.clone();
        methods.unary(path, move |request: Request<In>| ready(Ok(respond(&pd, request.into_inner()))));
    }

    fn header(&self) -> Option<pdpb::ResponseHeader> {
        Some(pdpb::ResponseHeader { cluster_id: self.cluster_id, error: None })
    }

    fn store(&self) -> Store {
        Store { id: STORE_ID, address: self.address.clone(), ..Store::default() }
    }

    fn region(&self, id: u64) -> pdpb::GetRegionResponse {
        let not_found = pdpb::GetRegionResponse { header: self.header(), ..Default::default() };
        let (start_key, end_key) = match id {
            LOW_REGION => (Bytes::new(), BOUNDARY),
            HIGH_REGION => (BOUNDARY, Bytes::new()),
            _ => return not_found,
        };
        let leader = Peer { id, store_id: STORE_ID, ..Peer::default() };
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 1 });
        let region = Region { id, start_key, end_key, region_epoch, peers: vec![leader], ..Region::default() };
        pdpb::GetRegionResponse { region: Some(region), leader: Some(leader), ..not_found }
    }
}
