//! Clusters whose members run different versions.

use std::path::Path;

use crate::{Cluster, Member, Options};

impl Cluster {
    /// Starts a cluster from the programs in `directory`, and waits until it serves.
    pub async fn start_from(directory: &Path, options: Options) -> Self {
        let mut cluster = Self::prepare(options);
        cluster.members().into_iter().for_each(|member| cluster.set_programs(member, Some(directory)));
        cluster.start_all().await
    }

    /// The schedulers, then the stores.
    pub fn members(&self) -> Vec<Member> {
        (0..self.schedulers.len()).map(Member::Scheduler).chain((0..self.stores.len()).map(Member::Store)).collect()
    }

    /// Chooses the directory with the program for a member's next start. `None` stands for today's programs.
    pub fn set_programs(&mut self, member: Member, directory: Option<&Path>) {
        let (slot, name) = match member {
            Member::Scheduler(number) => (&mut self.schedulers[number].program, "tinykv-scheduler"),
            Member::Store(number) => (&mut self.stores[number].program, "tinykv-server"),
        };
        *slot = directory.map(|directory| directory.join(name));
    }

    /// Whether a member has today's program.
    pub fn is_current(&self, member: Member) -> bool {
        match member {
            Member::Scheduler(number) => self.schedulers[number].program.is_none(),
            Member::Store(number) => self.stores[number].program.is_none(),
        }
    }
}
