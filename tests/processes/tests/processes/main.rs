//! Tests with real processes: a scheduler and stores on free ports, their data on a real disk.
//!
//! | module | what it shows |
//! |---|---|
//! | `official_client` | every operation of the `tikv-client` crate's raw client |
//! | `own_client` | the same and more with the client of this project, while regions split and stores die |
//! | `files` | `tinykv import` and `export`: limits, resuming, expiry and pipes |
//! | `change_feed` | what a subscriber puts together is what a reader finds, meanwhile |
//! | `command_line` | the shell, single commands and the benchmark of `tinykv` |
//! | `everyday_commands` | environment variables, range deletion, output formats, the scheduler's leadership transfer |
//! | `prefixes_and_times` | `--prefix`, `--at`, and what a terminal adds: times and questions |
//! | `up` | `tinykv up`: start, restart, signals and mistakes |
//! | `backup` | online backup and restore, also under faults, and the client's bulk calls |
//! | `sql` | what a SQL layer asks of the stores |
//! | `transactions` | the transactions of that crate's other client |
//! | `contention` | transactions that are committed at once, wait for each other and block each other, at several stores |
//! | `in_memory_locks` | keys that are locked while their leader hands over, or is killed |
//! | `bank` | both clients' transactions while stores are killed |
//! | `availability` | the loss of a leader, an orderly stop, a scheduler that is away |
//! | `reads` | reads under a lease, and a leader that sleeps through the end of its own |
//! | `crash` | rounds of SIGKILL under load: nothing acknowledged is lost, and the stores agree |
//! | `power_loss` | data directories, marker files and received snapshots after simulated power losses |
//! | `damaged_tables` | a table file that goes bad on the disk of one store |
//! | `damaged_log` | the same for the Raft log |
//! | `silent_connections` | more connections than a process may have files |
//! | `hostile_clients` | what they can make a store hold, and that others are served meanwhile |
//! | `full_disk` | writes are refused while there is no room, and nothing else |
//! | `disk_space` | expired and deleted data leaves the disk |
//! | `forgotten_store` | a store of a cluster that was given up, behind whose neighbours' addresses another cluster lives |
//! | `snapshots` | a store that was away too long, or is killed while it catches up |
//! | `members` | leaders are handed over, peers are removed and added under an official client |
//! | `healing` | a store dies for good, another one comes, a third one is to leave, under load: every region keeps its replicas |
//! | `health` | the problems and exit codes of `tinykv-ctl health` and `status` |
//! | `turnover` | much of that at the same time, with 300 regions and a scheduler that is killed |
//! | `splits` | regions are split under an official client that goes on |
//! | `merges` | regions merge under a bank and a change feed |
//! | `untrusted_input` | requests of all kinds with some fields changed, and noise on the status port |
//! | `dead_clients` | locks that are left in odd states, and who comes upon them |
//! | `ctl` | `tinykv-ctl` on stores, versions, keys and the replica count, also with a limited certificate |
//! | `stopped_folder` | what `tinykv-ctl raft` shows of a store that is stopped |
//! | `scheduler_state` | a scheduler whose folder was put back from a backup, or is gone |
//! | `schedulers` | three of them, of which the leading one is killed under load |
//! | `partitions` | a store cut off from the schedulers, a scheduler leader cut off from the stores, and an election with dead stores |
//! | `identity` | copies of a data folder, older ones, and folders that were emptied, or taken away from a running store |
//! | `large_data` | answers and entries of many mebibytes |
//! | `certificates` | a cluster with TLS under the official client: who may do what, and new certificates |
//! | `released` | the data, flags, settings, routes and metrics of earlier releases still work |
//! | `monitoring` | the alert rules and the Grafana dashboard, with a real Prometheus |
//! | `slow_requests` | the slow-request log and the histograms of the stages |
//! | `operations` | probes, JSON logs and log rotation |
//! | `first_start` | `--initial-schedulers`: silence never creates a cluster |
//! | `supervision` | exits with a blocked log, systemd's protocols, and offline commands as root |
//! | `memory_limit` | the size limits hold in a store with little memory |
//! | `bad_input` | wrong requests and garbage on the ports |
//! | `bad_start` | starts that must be refused |
//!
//! One program for all of them, because linking two generations of tonic takes longer than running the tests. Run a
//! part with `make test TEST=processes::crash::`. This package has no programs: cargo builds them for the
//! integration tests of their own packages, so test without `-p`, or set `TINYKV_PROGRAMS`.

mod availability;
mod backup;
mod bad_input;
mod bad_start;
mod bank;
mod certificates;
mod change_feed;
mod command_line;
mod common_cause;
mod contention;
mod crash;
mod ctl;
mod damaged_log;
mod damaged_tables;
mod dead_clients;
mod disk_space;
mod engine;
mod everyday_commands;
mod everyday_jobs;
mod files;
mod first_start;
mod flashback;
mod forgotten_store;
mod full_disk;
mod garbage;
mod healing;
mod health;
mod hostile_clients;
mod identity;
mod in_memory_locks;
mod large_data;
mod lost_majority;
mod manual;
mod members;
mod memory_limit;
mod merges;
mod monitoring;
mod official_client;
mod operations;
mod own_client;
mod partitions;
#[cfg(target_os = "linux")]
mod power_loss;
mod prefixes_and_times;
mod reads;
mod redundancy;
mod region_check;
mod released;
mod scheduler_state;
mod schedulers;
mod silent_connections;
mod slow_links;
mod slow_requests;
mod snapshots;
mod splits;
mod sql;
mod stopped_folder;
mod supervision;
mod transactions;
mod turnover;
mod untrusted_input;
mod up;
mod wiped_scheduler;
mod workload;
