//! The `--wait` of the two `can-stop` commands.

use std::time::{Duration, Instant};

use clap::Args;
use server::ctl::{Ctl, Output, Result};

use crate::Cluster;

const PAUSE: Duration = Duration::from_millis(500);

#[derive(Args, Clone, Copy, Debug)]
pub struct Wait {
    /// Wait up to this long for a yes, also while no scheduler leads.
    #[arg(long, value_name = "TIME", value_parser = program::parse_seconds)]
    wait: Option<u64>,
}

impl Wait {
    /// Asks until the answer is yes, or the time is over. A final no sets the exit code.
    pub async fn until_yes(
        self,
        cluster: &mut Cluster,
        ask: impl AsyncFn(&Ctl) -> Result<(Output, bool)>,
    ) -> Result<Output> {
        let (start, limit) = (Instant::now(), Duration::from_secs(self.wait.unwrap_or_default()));
        let mut shown = String::new();
        loop {
            let reason = match async { ask(cluster.connect().await?).await }.await {
                Ok((output, false)) if start.elapsed() < limit => output.to_text(),
                Err(error) if error.is_retryable() && start.elapsed() < limit => error.to_string(),
                answer => {
                    let (output, can_stop) = answer?;
                    (cluster.has_failed, cluster.note) = (!can_stop, None);
                    return Ok(output);
                }
            };
            if reason != shown {
                eprintln!("waiting: {}", reason.trim_start_matches("no: ").trim_end());
                shown = reason;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
