//! Schedulers in virtual time: they crash, lose what was not synced, stand still, are cut off, and their clocks do not run alike.

mod clients;
mod corruption;
mod disks;
mod etcd;
mod faults;
mod members;
mod mistakes;
mod partitions;
mod slow_links;
mod snapshots;
mod transfer;
mod world;
