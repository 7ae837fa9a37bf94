//! Keeps a failure of the launcher apart from one of its job.
//!
//! Invariant: confined code cannot report such a failure. It inherits no [`Channel`], and its exit code is never
//! passed on as [`LAUNCH_FAILED`].

use std::{
    env,
    io::{self, PipeReader, PipeWriter, Read},
    os::fd::AsRawFd,
    process,
};

use super::checked;
use crate::{error::Error, test_project::single::LAUNCH_FAILED};

/// The variable with the descriptor on which a solution's launcher reports a failure to the tester's launcher.
pub const DESCRIPTOR: &str = "TINYKV_LAUNCH_FAILURES";

/// A pipe that child processes inherit. Unlike a file, it works on a full disk.
pub struct Channel(PipeReader, PipeWriter);

impl Channel {
    pub fn open() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        // SAFETY: the calls only set flags of open descriptors.
        unsafe {
            checked(libc::fcntl(writer.as_raw_fd(), libc::F_SETFD, 0))?;
            checked(libc::fcntl(reader.as_raw_fd(), libc::F_SETFL, libc::O_NONBLOCK))?;
        }
        Ok(Self(reader, writer))
    }

    /// The number to which a child writes.
    pub fn descriptor(&self) -> String {
        self.1.as_raw_fd().to_string()
    }

    /// What has been written so far.
    pub fn text(mut self) -> String {
        let mut bytes = Vec::new();
        // The pipe is still open, so this ends with `WouldBlock`.
        let _ = self.0.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Ends the launcher, with the reason as the last line of its output.
pub fn exit(error: &Error) -> ! {
    let line = format!("{error}\n");
    if let Some(descriptor) = env::var(DESCRIPTOR).ok().and_then(|it| it.parse().ok()) {
        // SAFETY: the pointer is valid for this length.
        unsafe { libc::write(descriptor, line.as_ptr().cast(), line.len()) };
    }
    eprint!("{line}");
    process::exit(LAUNCH_FAILED)
}
