//! Work that takes long, away from the threads that serve connections: in the runtime's pool for it.

use std::any::Any;

use storage::{Error, Result};

/// A result of any type. A task has dozens of functions, which would otherwise be compiled for each type.
pub(crate) struct Erased(Box<dyn Any + Send>);

impl Erased {
    pub(crate) fn new(value: impl Any + Send) -> Self {
        Self(Box::new(value))
    }

    pub(crate) fn restore<T: Any>(self) -> T {
        *self.0.downcast().expect("invariant: the caller restores the type that it has erased")
    }
}

/// Work of any type.
pub(crate) type Work = Box<dyn FnOnce() -> Erased + Send>;

/// Does `work` in the pool. It goes on to its end even if nobody waits for that any more; a panic goes on in whoever waits.
///
/// # Errors
/// [`Error::Stopped`]: the server is stopping, and the work was not begun.
pub async fn in_pool<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    spawn(Box::new(move || Erased::new(work()))).await.map(Erased::restore)
}

/// Like [`in_pool`], but starts at once.
pub(crate) fn spawn(work: Work) -> impl Future<Output = Result<Erased>> {
    let task = tokio::task::spawn_blocking(work);
    async {
        match task.await {
            Ok(result) => Ok(result),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Error::Stopped),
        }
    }
}
