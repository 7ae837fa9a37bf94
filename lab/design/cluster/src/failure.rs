//! Records why a process ends, with the layer to suspect, where the commands look for it.

use std::backtrace::Backtrace;
use std::panic::PanicHookInfo;
use std::path::PathBuf;
use std::{fs, io};

use design_stack::{CORRUPT_JOURNAL, Layer, Layers};

use crate::directory::Directory;
use crate::member::Member;

#[derive(Clone)]
pub struct Reporter {
    pub directory: Directory,
    pub member: Member,
    pub layers: Layers,
}

impl Reporter {
    pub fn log(&self) -> PathBuf {
        self.directory.file(self.member, "log")
    }

    /// The commands show the last reason, once the process has ended.
    pub fn record(&self, reason: &str) {
        if let Err(error) = fs::write(self.directory.file(self.member, "failure"), reason) {
            print(&format!("cannot record the failure: {error}"));
        }
    }

    pub fn exit(&self, reason: &str) -> ! {
        print(reason);
        self.record(reason);
        // SAFETY: `_exit` has no preconditions. `process::exit` would wait for a lock that an overflowed thread holds.
        unsafe { libc::_exit(1) }
    }

    pub fn exit_on_panic(&self, panic: &PanicHookInfo) -> ! {
        print(&Backtrace::force_capture().to_string());
        let file = panic.location().map_or("", |location| location.file());
        // The store on the student's Raft is compiled from another crate's directory.
        let panic = panic.to_string().replace("stack/store/../../", "");
        let advice = if file.contains("cluster/engine/") {
            // No other layer would cure a disk error.
            String::new()
        } else if panic.contains(CORRUPT_JOURNAL) {
            self.advice(&self.own(&[Layer::Raft, Layer::Store]))
        } else {
            let culprit = Layer::ALL.into_iter().find(|layer| file.contains(&format!("{}/solution/", layer.name())));
            self.advice(&self.suspects(culprit))
        };
        self.exit(&(panic + &advice))
    }

    /// The student's layers in this process, or only `culprit` if it is one of them.
    pub fn suspects(&self, culprit: Option<Layer>) -> Vec<Layer> {
        let own = self.own(if self.member == Member::GATEWAY { &[Layer::Txn] } else { &[Layer::Raft, Layer::Store] });
        culprit.filter(|layer| own.contains(layer)).map_or(own, |layer| vec![layer])
    }

    /// A further line of a reason, unless there are no suspects.
    pub fn advice(&self, suspects: &[Layer]) -> String {
        if suspects.is_empty() {
            return String::new();
        }
        let given = suspects.iter().copied().fold(self.layers, Layers::with_given).given();
        format!("\nFix it, or use the given code instead with GIVEN={given}")
    }

    fn own(&self, layers: &[Layer]) -> Vec<Layer> {
        layers.iter().copied().filter(|layer| !self.layers.is_given(*layer)).collect()
    }
}

/// Writes a line to the log without the lock of `eprintln!`, which a stopped thread may hold.
pub fn print(line: &str) {
    // There is no other place to report a failure of this write.
    let _ = rustix::io::write(io::stderr(), format!("{line}\n").as_bytes());
}
