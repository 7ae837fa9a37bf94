//! Work that takes long, away from the threads that serve connections: in the runtime's pool for it.

use std::any::Any;

use storage::{Error, Result};

/// Does `work` in the pool. It goes on to its end even if nobody waits for that any more; a panic goes on in whoever waits.
///
/// # Errors
/// [`Error::Stopped`]: the server is stopping, and the work was not begun.
pub async fn in_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    // A task has dozens of functions, compiled again for each type of work. So the pool sees one type.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(move || Box::new(work()));
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => Ok(*result.downcast().expect("invariant: the task returns the closure's result type")),
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(_) => Err(Error::Stopped),
    }
}
