//! `SplitRegion`: a region is split where a client wants it.
//!
//! Clients name user keys. A transactional key, and any key of API V2, becomes its memcomparable encoding. A raw key of
//! API V1 is the boundary itself while exact splits are allowed. Otherwise it becomes an encoding with the same effect,
//! or the request is rejected ([`storage::boundary`]). Without a key the region is split in the middle.

use bytes::Bytes;
use proto::kvrpcpb::{ApiVersion, Context, KeyError, SplitRegionRequest, SplitRegionResponse};
use proto::metapb::Region;
use raftstore::split::bound_for_transactional;
use storage::{Features, boundary};

use super::raft::NoRaft;
use super::region_error::Failure;

/// Splits regions; in production through the router.
#[tonic::async_trait]
pub trait RegionSplitter: Send + Sync + 'static {
    /// Splits the region of `ctx` at these bounds. Returns its parts in key order.
    async fn split(&self, ctx: &Context, keys: Vec<Bytes>) -> Result<Vec<Region>, Failure>;

    /// The cluster's features. By default, exact splits are not allowed.
    fn features(&self) -> Features {
        Features::default()
    }
}

#[tonic::async_trait]
impl RegionSplitter for NoRaft {
    async fn split(&self, _ctx: &Context, _keys: Vec<Bytes>) -> Result<Vec<Region>, Failure> {
        Err(Failure::Text("a standalone store has no regions to split".to_owned()))
    }
}

/// Answers one request.
pub async fn split_region(splitter: &dyn RegionSplitter, request: SplitRegionRequest) -> SplitRegionResponse {
    let result = match bounds(&request, &splitter.features()) {
        Ok(keys) => splitter.split(&request.context.unwrap_or_default(), keys).await,
        Err(failure) => Err(failure),
    };
    match result {
        // Older clients read the two parts of a split at one key.
        Ok(regions) => SplitRegionResponse {
            left: regions.first().cloned(),
            right: regions.last().cloned(),
            regions,
            ..Default::default()
        },
        Err(Failure::Region(error)) => SplitRegionResponse { region_error: Some(*error), ..Default::default() },
        Err(Failure::Text(abort)) => {
            SplitRegionResponse { errors: vec![KeyError { abort, ..Default::default() }], ..Default::default() }
        }
    }
}

/// The region boundaries for the keys of a request, in order, each once.
fn bounds(request: &SplitRegionRequest, features: &Features) -> Result<Vec<Bytes>, Failure> {
    let of_older_clients = (!request.split_key.is_empty()).then_some(&request.split_key);
    let is_v2 = request.context.as_ref().is_some_and(|ctx| ctx.api_version() == ApiVersion::V2);
    let bound = |key: &Bytes| match request.is_raw_kv && !is_v2 {
        true => raw_bound(key, features),
        false => Ok(bound_for_transactional(key)),
    };
    let mut bounds = request.split_keys.iter().chain(of_older_clients).map(bound).collect::<Result<Vec<_>, _>>()?;
    bounds.sort();
    bounds.dedup();
    Ok(bounds)
}

/// The boundary for a raw key of API V1. The region's leader checks it against the region.
fn raw_bound(key: &Bytes, features: &Features) -> Result<Bytes, Failure> {
    let exact_splits = features.exact_splits();
    let Err(reason) = boundary::check(key, None, exact_splits) else { return Ok(key.clone()) };
    if let Some(encoding) = boundary::encoding_for_raw(key) {
        return Ok(encoding);
    }
    Err(match features.require_format(proto::format::SECOND, "exact raw splits") {
        Err(storage::Error::Region(not_yet_known)) => Failure::Region(not_yet_known),
        _ => Failure::Text(reason),
    })
}

#[cfg(test)]
mod tests {
    use proto::format;
    use storage::codec::encode_bytes;

    use super::*;

    fn request(keys: &[&'static str], is_raw_kv: bool) -> SplitRegionRequest {
        SplitRegionRequest {
            split_keys: keys.iter().copied().map(Bytes::from).collect(),
            is_raw_kv,
            ..Default::default()
        }
    }

    #[test]
    fn transactional_keys_and_those_of_api_v2_become_encodings_in_order() {
        let features = Features::default();
        features.set(format::CURRENT, true);
        let context = Some(Context { api_version: ApiVersion::V2 as i32, ..Default::default() });
        for request in [
            request(&["m", "c", "m"], false),
            SplitRegionRequest { split_key: "c".into(), ..request(&["m"], false) },
            SplitRegionRequest { context, ..request(&["m", "c"], true) },
        ] {
            assert_eq!(bounds(&request, &features).unwrap(), [encode_bytes(b"c"), encode_bytes(b"m")]);
        }
        assert!(bounds(&request(&[], true), &features).unwrap().is_empty(), "in the middle");
    }

    #[test]
    fn a_raw_key_is_exact_or_exact_in_effect_or_rejected() {
        let features = Features::default();
        let raw = |key| bounds(&request(&[key], true), &features).map(|mut bounds| bounds.remove(0));
        assert!(raw("m").is_ok_and(|bound| bound < "m" && bound > "l~"));
        assert!(matches!(raw("session:5"), Err(Failure::Text(text)) if text.contains("exact-raw-splits on")));
        features.forget();
        assert!(matches!(raw("session:5"), Err(Failure::Region(error)) if error.server_is_busy.is_some()));
        features.set(format::CURRENT, true);
        assert_eq!((raw("m"), raw("session:5")), (Ok("m".into()), Ok("session:5".into())));
        assert!(matches!(raw(""), Err(Failure::Text(_))));
    }
}
