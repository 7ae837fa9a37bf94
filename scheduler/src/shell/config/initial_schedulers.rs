//! The key `initial-schedulers`. Invariant: its addresses are valid and distinct.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::host_and_port;

/// The advertised addresses of all schedulers. Only the first may create the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>")]
pub struct InitialSchedulers(pub(crate) Vec<String>);

impl TryFrom<Vec<String>> for InitialSchedulers {
    type Error = String;

    fn try_from(addresses: Vec<String>) -> Result<Self, String> {
        for (position, address) in addresses.iter().enumerate() {
            if !matches!(host_and_port(address), Some((_, 1..))) || address.contains(',') {
                return Err(format!("{address:?} is not host:port"));
            }
            if addresses[..position].contains(address) {
                return Err(format!("{address} is listed twice; list each scheduler once"));
            }
        }
        Ok(Self(addresses))
    }
}

impl FromStr for InitialSchedulers {
    type Err = String;

    /// An empty list is an error: an unset shell variable must not create a cluster.
    fn from_str(list: &str) -> Result<Self, String> {
        list.split(',').map(|address| address.trim().to_owned()).collect::<Vec<_>>().try_into()
    }
}
