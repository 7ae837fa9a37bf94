//! What only programs written for an earlier release use.

use crate::{Client, Result};

impl Client {
    /// The former name of [`set_location`](Self::set_location).
    ///
    /// # Errors
    /// The scheduler does not respond.
    #[deprecated(note = "renamed to `set_location`")]
    pub async fn set_place(&self, labels: &[(&str, &str)]) -> Result<()> {
        self.set_location(labels).await
    }
}
