//! Certificates that run out soon: the tool's own, which every command says, and those of the cluster's processes.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::{Ctl, Output, Result};

const REMEDY: &str = "renew it with `tinykv-ctl certificates DIR`";

impl Ctl {
    /// That this program needs a new certificate soon; `None` if there is time.
    pub fn certificate_notice(&self) -> Option<String> {
        let expiry = self.security.expiry().filter(|expiry| expiry.is_near())?;
        Some(format!("the certificate of this program {expiry}; {REMEDY}"))
    }

    /// The processes of the cluster that need a new certificate, or whose certificate is refused. `None` if there is none.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn old_certificates(&self) -> Result<Option<Output>> {
        if !self.security.is_on() {
            return Ok(None);
        }
        let mut processes = BTreeMap::new();
        for member in self.scheduler.get_members().await?.0 {
            let address = member.address().unwrap_or_default().to_owned();
            processes.insert(address, format!("scheduler {}", member.name));
        }
        for store in self.scheduler.get_all_stores().await? {
            processes.insert(store.address, format!("store {}", store.id));
        }
        let looks = processes.into_iter().map(|(address, whose)| async move {
            let state = match self.security.expiry_at(&address).await {
                Ok(expiry) => expiry.filter(|expiry| expiry.is_near()).map(|expiry| expiry.to_string()),
                Err(reason) => reason.contains("certificate").then_some(reason),
            };
            Some([whose.into(), state?.into(), REMEDY.into()])
        });
        let old: Vec<_> = join_all(looks).await.into_iter().flatten().collect();
        Ok((!old.is_empty()).then(|| Output::list(["certificate of", "state", "remedy"], old)))
    }
}
