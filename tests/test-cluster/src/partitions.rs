//! Network partitions. Each member listens behind a [`Proxy`], which stops the traffic of chosen processes.

use std::sync::Arc;
use std::time::Duration;

use crate::proxy::Proxy;
use crate::{Cluster, Link, Member, Options};

impl Cluster {
    /// Starts a cluster with a proxy in front of each scheduler and store, for [`Cluster::cut_off`].
    pub async fn start_with_proxies(options: Options) -> Self {
        Self::prepare_with_proxies(options).await.start_all().await
    }

    /// Starts only the proxies.
    pub async fn prepare_with_proxies(options: Options) -> Self {
        let mut cluster = Self::prepare(options);
        let schedulers = cluster.schedulers.iter_mut().map(|scheduler| (&mut scheduler.addr, &mut scheduler.proxy));
        for (addr, slot) in schedulers.chain(cluster.stores.iter_mut().map(|store| (&mut store.addr, &mut store.proxy)))
        {
            let proxy = Proxy::start(addr.clone()).await;
            let behind = std::mem::replace(addr, proxy.addr().to_owned());
            *slot = Some((proxy, behind));
        }
        cluster
    }

    /// Puts store `number`, which has never started, behind a proxy whose connections share this rate towards it.
    pub async fn limit_link(&mut self, number: usize, bytes_per_second: u64) -> Arc<Link> {
        let (store, link) = (&mut self.stores[number], Arc::new(Link::new(bytes_per_second)));
        let behind = store.proxy.take().map_or(store.addr.clone(), |(_, behind)| behind);
        let proxy = Proxy::start_over(behind.clone(), Some(link.clone())).await;
        (store.addr, store.proxy) = (proxy.addr().to_owned(), Some((proxy, behind)));
        link
    }

    /// The proxy in front of a member.
    pub fn proxy(&self, member: Member) -> &Proxy {
        let proxy = match member {
            Member::Scheduler(number) => &self.schedulers[number].proxy,
            Member::Store(number) => &self.stores[number].proxy,
        };
        &proxy.as_ref().expect("a cluster with proxies").0
    }

    /// The address behind a store's proxy, which no cut affects.
    pub fn store_addr_behind_proxy(&self, number: usize) -> &str {
        &self.stores[number].proxy.as_ref().expect("a cluster with proxies").1
    }

    /// The address on which a scheduler listens, which no proxy affects.
    pub fn scheduler_listening_addr(&self, number: usize) -> &str {
        let scheduler = &self.schedulers[number];
        scheduler.proxy.as_ref().map_or(&scheduler.addr, |(_, behind)| behind)
    }

    /// From now on exactly these stores cannot reach scheduler `number`.
    pub fn cut_off(&self, number: usize, stores: &[usize]) {
        let (proxy, _) = self.schedulers[number].proxy.as_ref().expect("a cluster with proxies");
        let pids: Vec<u32> = stores.iter().map(|store| self.store_pid(*store).expect("a running store")).collect();
        proxy.cut(&pids);
    }

    /// From now on only the test's own clients cannot reach scheduler `number`.
    pub fn cut_off_clients(&self, number: usize) {
        let (proxy, _) = self.schedulers[number].proxy.as_ref().expect("a cluster with proxies");
        proxy.cut(&[std::process::id()]);
    }

    /// From now on only the test's own clients cannot reach store `number`; or they can again.
    pub fn cut_clients_from_store(&self, number: usize, is_cut: bool) {
        let (proxy, _) = self.stores[number].proxy.as_ref().expect("a cluster with proxies");
        proxy.cut(Vec::from_iter(is_cut.then(std::process::id)).as_slice());
    }

    /// New connections to store `number` get this rate and delay, in each direction.
    pub fn slow_down_store(&self, number: usize, bytes_per_second: u32, delay: Duration) {
        self.stores[number].proxy.as_ref().expect("a cluster with proxies").0.slow_down(bytes_per_second, delay);
    }

    /// From now on exactly these stores cannot reach store `number`.
    pub fn cut_stores_from_store(&self, number: usize, stores: &[usize]) {
        let (proxy, _) = self.stores[number].proxy.as_ref().expect("a cluster with proxies");
        let pids: Vec<u32> = stores.iter().map(|store| self.store_pid(*store).expect("a running store")).collect();
        proxy.cut(&pids);
    }

    /// From now on, exactly the links between `member` and `others` are cut, in both directions.
    pub fn partition(&mut self, member: Member, others: &[Member]) {
        for target in self.members() {
            let is_cut = |source: &Member| {
                (target == member && others.contains(source)) || (*source == member && others.contains(&target))
            };
            let sources = self.members().into_iter().filter(is_cut);
            let pids: Vec<u32> = sources.filter_map(|source| Some(self.process_of(source).as_ref()?.pid())).collect();
            self.proxy(target).cut(&pids);
        }
    }
}
