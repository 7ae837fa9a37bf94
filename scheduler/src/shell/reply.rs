//! Responses of `pdpb.PD` and of our own services: all of them carry a header, and clients crash on one that does not.

use proto::{featurepb, healthpb, operatorpb, pdpb};

/// A response whose header can be set.
pub(crate) trait Reply: Default {
    fn set_header(&mut self, header: Option<pdpb::ResponseHeader>);
}

macro_rules! replies {
    ($package:ident: $($response:ident),* $(,)?) => {
        $(impl Reply for $package::$response {
            fn set_header(&mut self, header: Option<pdpb::ResponseHeader>) {
                self.header = header;
            }
        })*
    };
}

replies!(
    pdpb:
    AllocIdResponse,
    AskBatchSplitResponse,
    BatchScanRegionsResponse,
    BootstrapResponse,
    GetAllStoresResponse,
    GetClusterConfigResponse,
    GetClusterInfoResponse,
    GetExternalTimestampResponse,
    GetGcSafePointResponse,
    GetGcStateResponse,
    GetMembersResponse,
    GetMinTsResponse,
    GetOperatorResponse,
    GetRegionResponse,
    GetStoreResponse,
    IsBootstrappedResponse,
    PutClusterConfigResponse,
    PutStoreResponse,
    QueryRegionResponse,
    ReportBatchSplitResponse,
    ScanRegionsResponse,
    ScatterRegionResponse,
    SetExternalTimestampResponse,
    SplitAndScatterRegionsResponse,
    SplitRegionsResponse,
    StoreHeartbeatResponse,
    UpdateGcSafePointResponse,
    UpdateServiceGcSafePointResponse,
);

replies!(
    pdpb:
    AdvanceGcSafePointResponse,
    AdvanceTxnSafePointResponse,
    DeleteGcBarrierResponse,
    DeleteGlobalGcBarrierResponse,
    GetAllKeyspacesGcStatesResponse,
    SetGcBarrierResponse,
    SetGlobalGcBarrierResponse,
    UpdateGcSafePointV2Response,
    UpdateServiceSafePointV2Response,
);

replies!(
    operatorpb:
    AddOperatorResponse,
    ChangeStoreResponse,
    ExplainResponse,
    GetMergeSettingsResponse,
    GetScheduleResponse,
    KeepStoreResponse,
    ListOperatorsResponse,
    PutScheduleResponse,
    RemoveStoreResponse,
);

replies!(featurepb: FeaturesResponse);
replies!(healthpb: CompareClocksResponse, GetHealthResponse, RedundancyResponse, ReportHealthResponse);
