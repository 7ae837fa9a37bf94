//! What the page calls. It writes a list into the [`room`] that it has asked for, calls [`show`], and reads the [`answer`].
//!
//! A panic ends the module, as nothing can be unwound here. Its message is the answer then, and the page begins with a new module.

use std::cell::RefCell;

use crate::Session;

thread_local! {
    static SESSION: RefCell<Session> = RefCell::new(Session::default());
    static REQUEST: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static ANSWER: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Room for a request of so many bytes.
#[unsafe(no_mangle)]
pub extern "C" fn room(length: usize) -> *mut u8 {
    REQUEST.with_borrow_mut(|request| {
        *request = vec![0; length];
        request.as_mut_ptr()
    })
}

/// Does what the request says.
#[unsafe(no_mangle)]
pub extern "C" fn show() {
    let request = REQUEST.with_borrow(|request| String::from_utf8_lossy(request).into_owned());
    // The simulator has a hook of its own, which keeps the message to itself. It comes with the first call; this one takes its place.
    let _ = test_raft::panics::capture(|| ());
    std::panic::set_hook(Box::new(|info| ANSWER.set(info.to_string())));
    let answer = SESSION.with_borrow_mut(|session| session.show(&request));
    ANSWER.set(answer);
}

/// Where the answer is.
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> *const u8 {
    ANSWER.with_borrow(|answer| answer.as_ptr())
}

/// How many bytes it has.
#[unsafe(no_mangle)]
pub extern "C" fn answer_length() -> usize {
    ANSWER.with_borrow(String::len)
}
