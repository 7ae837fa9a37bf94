//! Which locks block a reader.

use super::*;

#[test]
fn only_a_lock_that_may_become_visible_is_in_the_way() {
    let lock = Lock { start_ts: 10, primary: "p".into(), ..Default::default() };
    let check_lock = |view: &View, lock: &Lock| view.check_lock(b"k", lock);
    assert_eq!(check_lock(&View::new(9), &lock), LockCheck::Clear);
    assert_eq!(check_lock(&View::new(10), &lock), LockCheck::Blocked);
    for kind in [LockKind::Lock, LockKind::Pessimistic] {
        assert_eq!(check_lock(&View::new(20), &Lock { kind: kind as i32, ..lock.clone() }), LockCheck::Clear);
    }
    assert_eq!(check_lock(&View::new(20), &Lock { min_commit_ts: 21, ..lock.clone() }), LockCheck::Clear);
    assert_eq!(check_lock(&View::new(20), &Lock { min_commit_ts: 20, ..lock.clone() }), LockCheck::Blocked);
    let knows = |resolved, committed| View { resolved, committed, ..View::new(20) };
    assert_eq!(check_lock(&knows([10].into(), [].into()), &lock), LockCheck::Clear);
    assert_eq!(check_lock(&knows([].into(), [10].into()), &lock), LockCheck::Committed);
    let newest = View::new(u64::MAX);
    assert_eq!(
        (newest.check_lock(b"p", &lock), newest.check_lock(b"k", &lock)),
        (LockCheck::Clear, LockCheck::Blocked)
    );
    let committed = Lock { use_async_commit: true, ..lock };
    assert_eq!(newest.check_lock(b"p", &committed), LockCheck::Blocked, "all its keys may be locked, and it committed");
}
