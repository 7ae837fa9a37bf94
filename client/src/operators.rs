//! `operatorpb.Operators`: manual scheduling, store administration and the scheduling settings.

use std::sync::atomic::{AtomicBool, Ordering};

use proto::metapb::{Leadership, Store, StoreLabel};
use proto::operatorpb::operators_client::OperatorsClient;
use proto::operatorpb::*;
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::connection::Answer;
use crate::error::Result;
use crate::scheduler_client::SchedulerClient;

impl SchedulerClient {
    async fn order<Q, A, F>(
        &self,
        method: &'static str,
        request: Q,
        send: impl Fn(OperatorsClient<Channel>, Q) -> F + Sync,
    ) -> Result<A>
    where
        Q: Clone + Send + Sync,
        A: Answer,
        F: Future<Output = std::result::Result<Response<A>, Status>> + Send,
    {
        self.connection.call(method, request, |_, request| send(self.connection.operators(), request)).await
    }

    /// Starts an operator, a sequence of scheduling steps, in place of the region's current one. Returns its
    /// description. The client fills in `header`; [`get_operator`](Self::get_operator) reports the progress.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) names the obstacle.
    pub async fn add_operator(&self, request: AddOperatorRequest) -> Result<String> {
        let request = AddOperatorRequest { header: self.connection.header(), ..request };
        let before = &match request.kind() {
            OperatorKind::Split | OperatorKind::ReplacePeer => self.region_by_id(request.region_id).await?,
            _ => None,
        };
        let was_sent = &AtomicBool::new(false);
        let send = |_, request| async move {
            if let Some(before) = before.as_ref().filter(|_| was_sent.swap(true, Ordering::Relaxed)) {
                let first = self.operator_ran(&request, before).await;
                if let Some(response) = first.map_err(|error| Status::unavailable(error.to_string()))? {
                    return Ok(Response::new(response));
                }
            }
            self.connection.operators().add_operator(request).await
        };
        let reached = Box::pin(self.operator_added(&request));
        Ok(self.connection.call_for_goal("AddOperator", request.clone(), send, reached).await?.description)
    }

    /// Starts to remove a store permanently, and returns the number of regions with a replica on it.
    ///
    /// The scheduler migrates the replicas first. With `force` it removes the store at once, and with `accept_loss`
    /// even if regions lose their majority.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) names the obstacle.
    pub async fn remove_store(&self, store_id: u64, force: bool, accept_loss: bool) -> Result<u64> {
        let request = RemoveStoreRequest { header: self.connection.header(), store_id, force, accept_loss };
        let send = |_, request| async move { self.connection.operators().remove_store(request).await };
        let reached = Box::pin(self.store_removed(store_id));
        Ok(self.connection.call_for_goal("RemoveStore", request, send, reached).await?.regions)
    }

    /// Cancels the removal of a store.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if no removal is in progress.
    pub async fn keep_store(&self, store_id: u64) -> Result<()> {
        let request = KeepStoreRequest { header: self.connection.header(), store_id };
        let send = |_, request| async move { self.connection.operators().keep_store(request).await };
        let reached = Box::pin(self.store_kept(store_id));
        self.connection.call_for_goal("KeepStore", request, send, reached).await.map(drop)
    }

    /// Sets a store's labels and leadership policy, and returns the updated store. An empty value removes a label.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if the store has been removed, or the labels are too long.
    pub async fn change_store(
        &self,
        store_id: u64,
        labels: Vec<StoreLabel>,
        leadership: Option<Leadership>,
    ) -> Result<Store> {
        let leadership = leadership.map(|leadership| leadership as i32);
        let request = ChangeStoreRequest { header: self.connection.header(), store_id, labels, leadership };
        let send = |mut operators: OperatorsClient<_>, request| async move { operators.change_store(request).await };
        Ok(self.order("ChangeStore", request, send).await?.store.unwrap_or_default())
    }

    /// The running operators, followed by the finished ones, newest first.
    pub async fn list_operators(&self) -> Result<Vec<OperatorInfo>> {
        let request = ListOperatorsRequest { header: self.connection.header() };
        let send = |mut operators: OperatorsClient<_>, request| async move { operators.list_operators(request).await };
        Ok(self.order("ListOperators", request, send).await?.operators)
    }

    /// The settings of automatic scheduling.
    pub async fn get_schedule(&self) -> Result<Schedule> {
        let request = GetScheduleRequest { header: self.connection.header() };
        let send = |mut operators: OperatorsClient<_>, request| async move { operators.get_schedule(request).await };
        Ok(self.order("GetSchedule", request, send).await?.schedule.unwrap_or_default())
    }

    /// Replaces the settings of automatic scheduling.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) names the value that is out of range.
    pub async fn put_schedule(&self, schedule: Schedule) -> Result<()> {
        let request = PutScheduleRequest { header: self.connection.header(), schedule: Some(schedule) };
        let send = |mut operators: OperatorsClient<_>, request| async move { operators.put_schedule(request).await };
        self.order("PutSchedule", request, send).await.map(drop)
    }

    /// Starts to merge a region into its neighbour. Returns the description under which
    /// [`list_operators`](Self::list_operators) shows the merge.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) names the obstacle.
    pub async fn merge_regions(&self, source_id: u64, target_id: u64) -> Result<String> {
        let request = MergeRegionsRequest { header: self.connection.header(), source_id, target_id };
        let send = |_, request| async move { self.connection.operators().merge_regions(request).await };
        let reached = Box::pin(self.merged(self.region_by_id(source_id).await?, target_id));
        Ok(self.connection.call_for_goal("MergeRegions", request, send, reached).await?.description)
    }

    /// The settings of automatic region merges.
    pub async fn get_merge_settings(&self) -> Result<MergeSettings> {
        let request = GetScheduleRequest { header: self.connection.header() };
        let send =
            |mut operators: OperatorsClient<_>, request| async move { operators.get_merge_settings(request).await };
        Ok(self.order("GetMergeSettings", request, send).await?.settings.unwrap_or_default())
    }

    /// Replaces the settings of automatic region merges.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) names the value that is out of range.
    pub async fn put_merge_settings(&self, settings: MergeSettings) -> Result<()> {
        let request = PutMergeSettingsRequest { header: self.connection.header(), settings: Some(settings) };
        let send =
            |mut operators: OperatorsClient<_>, request| async move { operators.put_merge_settings(request).await };
        self.order("PutMergeSettings", request, send).await.map(drop)
    }

    /// Explains the scheduling decisions for a store, or for a region if `store_id` is 0, as text.
    ///
    /// # Errors
    /// [`Error::Refused`](crate::Error::Refused) if the id is unknown.
    pub async fn explain(&self, region_id: u64, store_id: u64) -> Result<String> {
        let request = ExplainRequest { header: self.connection.header(), region_id, store_id };
        let send = |mut operators: OperatorsClient<_>, request| async move { operators.explain(request).await };
        Ok(self.order("Explain", request, send).await?.text)
    }
}
