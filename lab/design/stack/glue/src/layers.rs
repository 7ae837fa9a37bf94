//! Which layers of a cluster are the student's, and which are given.

use std::fmt;

use store_interface::{Bootstrap, Context, Epoch, Open, Peer, Region, Store};

use crate::given;

/// A region has this many peers, except during a move. The first region is on the stores from 1 to this number.
pub(crate) const REPLICAS: u64 = 3;

/// One project's part of the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layer {
    /// The Raft node.
    Raft,
    /// The multi-Raft store.
    Store,
    /// The transactions.
    Txn,
}

impl Layer {
    /// From the bottom up.
    pub const ALL: [Self; 3] = [Self::Raft, Self::Store, Self::Txn];

    /// Its name in `GIVEN`.
    pub fn name(self) -> &'static str {
        ["raft", "store", "txn"][self as usize]
    }
}

/// A choice for each layer. By default, all are the student's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Layers {
    given: [bool; 3],
}

impl Layers {
    /// Parses the value of `GIVEN`, such as `raft,store`.
    pub fn from_given(text: &str) -> Result<Self, String> {
        text.split([',', ' ']).filter(|name| !name.is_empty()).try_fold(Self::default(), |layers, name| {
            let layer = Layer::ALL.into_iter().find(|layer| layer.name().eq_ignore_ascii_case(name));
            let unknown =
                || format!("GIVEN names the unknown layer `{name}`; use raft, store or txn, as in GIVEN=raft,txn");
            layer.map(|layer| layers.with_given(layer)).ok_or_else(unknown)
        })
    }

    /// The value of `GIVEN` that selects these layers.
    pub fn given(self) -> String {
        Vec::from_iter(Layer::ALL.into_iter().filter(|&layer| self.is_given(layer)).map(Layer::name)).join(",")
    }

    /// These layers, with the stand-in for `layer`.
    pub fn with_given(mut self, layer: Layer) -> Self {
        self.given[layer as usize] = true;
        self
    }

    /// Whether the stand-in runs in place of `layer`.
    pub fn is_given(self, layer: Layer) -> bool {
        self.given[layer as usize]
    }

    /// Layers can open each other's data if this is equal. Either Raft works with the same files.
    pub fn data_format(self) -> String {
        format!("{} store, {} transactions", self.owner(Layer::Store), self.owner(Layer::Txn))
    }

    /// Prepares the empty engines of a new store. The caller syncs them.
    pub fn bootstrap(self, context: &Context) {
        self.entry_points().0(context, (context.store_id <= REPLICAS).then(first_region).as_slice());
    }

    /// Starts a store from its engines.
    pub fn open(self, context: Context) -> Box<dyn Store> {
        self.entry_points().1(context)
    }

    /// The chosen store on the chosen Raft. It must be bootstrapped with [`first_region`].
    pub fn entry_points(self) -> (Bootstrap, Open) {
        match (self.is_given(Layer::Store), self.is_given(Layer::Raft)) {
            (true, true) => (|_, _| {}, |context| given::store::open(context, given::raft::start)),
            (true, false) => (|_, _| {}, |context| given::store::open(context, my_raft::start)),
            (false, true) => (my_store::bootstrap, my_store::open),
            (false, false) => (my_store_on_my_raft::bootstrap, my_store_on_my_raft::open),
        }
    }

    fn owner(self, layer: Layer) -> &'static str {
        if self.is_given(layer) { "the given" } else { "your" }
    }
}

impl fmt::Display for Layers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [raft, store, txn] = Layer::ALL.map(|layer| self.owner(layer));
        write!(formatter, "{txn} transactions on {store} store on {raft} Raft")
    }
}

/// The region that covers all keys of a new cluster. Each peer has the id of its store.
pub fn first_region() -> Region {
    let peers = (1..=REPLICAS).map(|store| Peer { id: store, store }).collect();
    Region { id: 1, epoch: Epoch { conf_ver: 1, version: 1 }, peers, ..Region::default() }
}
