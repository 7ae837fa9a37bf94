//! Sizes the window of old entries in flight to one store, so that they fill the link but no queue before it.
//!
//! The window grows while batches are acknowledged about as fast as the fastest recent one, and shrinks otherwise. But
//! syncs and links also vary by themselves, whatever the window's size. So it tolerates the delay that the
//! destination's syncs explain, and it stays ahead of the writes that add to the backlog. A fixed window would be
//! too small for a long link, and would queue seconds of data before a narrow link or a slow disk.
//!
//! Owner: the destination's budget. Times are in ticks.
//!
//! The window periodically drops to a quarter, to measure the round trip without its own queue. If a link becomes
//! slower under heavy writes, the backlog can grow for about 70 s, until the old round trips expire.

/// The queueing delay that bulk data may cause.
const TARGET_DELAY: u64 = 2;
/// The most that syncs, or the backlog's growth, may add to it. A saturated disk or link would otherwise justify an
/// ever larger window. Syncs may add more while a region cannot commit, because that outage is worse than a queue.
const MAX_EXTRA_DELAY: u64 = 20;
/// The shortest period for which round trips are remembered.
const MIN_PERIOD: u64 = 200;
/// The bounds of the wait for an acknowledgement.
pub(super) const MIN_PATIENCE: u64 = 40;
const MAX_PATIENCE: u64 = 1200;

#[derive(Debug)]
pub(super) struct Window {
    pub(super) bytes: u64,
    min_bytes: u64,
    max_bytes: u64,
    /// The extreme round trips of this period and of the previous one.
    fastest: [u64; 2],
    slowest: [u64; 2],
    period_ticks: u64,
    /// How long the destination's syncs take, by its own report.
    pub(super) sync_ticks: u64,
    /// The bytes of all entries that were appended while the destination's replica lagged.
    pub(super) appended: u64,
}

/// A batch in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    pub(super) bytes: u64,
    sent_at: u64,
    /// [`Window::appended`] at that time.
    appended: u64,
    had_smallest_window: bool,
    /// Whether its region cannot commit until the destination has caught up.
    pub(super) blocks_commits: bool,
}

impl Window {
    /// A window within a budget of `limit` bytes.
    pub(super) fn new(limit: u64) -> Self {
        let (min_bytes, max_bytes) = (limit.div_ceil(128), limit.div_ceil(2));
        let (fastest, slowest) = ([u64::MAX; 2], [0; 2]);
        Self { bytes: min_bytes, min_bytes, max_bytes, fastest, slowest, period_ticks: 0, sync_ticks: 0, appended: 0 }
    }

    pub(super) fn on_sent(&self, bytes: u64, now: u64) -> Flight {
        let had_smallest_window = self.bytes == self.min_bytes;
        Flight { bytes, sent_at: now, appended: self.appended, had_smallest_window, blocks_commits: false }
    }

    /// A batch was acknowledged, with `in_flight` bytes in the window.
    pub(super) fn on_acknowledged(&mut self, batch: Flight, now: u64, in_flight: u64) {
        let round_trip = now - batch.sent_at;
        // A batch that arrives during a sync waits for that one, and then for its own.
        let syncs = 2 * self.sync_ticks;
        self.fastest[0] = self.fastest[0].min(round_trip);
        let mut base = self.fastest[0].min(self.fastest[1]);
        // The smallest window explains no such delay, so the link has become slower. The old round trips would keep the
        // window shut for twenty of the new ones.
        if batch.had_smallest_window && round_trip > 2 * base + syncs + MAX_EXTRA_DELAY {
            (self.fastest, base) = ([round_trip, u64::MAX], round_trip);
        }
        let tolerated_syncs = if batch.blocks_commits { syncs } else { syncs.min(MAX_EXTRA_DELAY) };
        let delay = round_trip.saturating_sub(base + base / 8 + tolerated_syncs);
        let step = batch.bytes.min(self.bytes);
        let bytes = match delay {
            _ if delay > TARGET_DELAY => self.bytes - step / 2,
            _ if in_flight < self.bytes / 2 => self.bytes,
            TARGET_DELAY => self.bytes + step / 8,
            _ => self.bytes + step,
        };
        // Each round trip must carry more than the backlog grows in it.
        let growth = (self.appended - batch.appended) / round_trip.max(1);
        let needed = growth * round_trip.min(2 * base + syncs + MAX_EXTRA_DELAY);
        self.bytes = bytes.max(needed + needed / 2).clamp(self.min_bytes, self.max_bytes);
    }

    /// A follower acknowledged entries of any kind after this long.
    pub(super) fn on_slow_response(&mut self, ticks: u64) {
        self.slowest[0] = self.slowest[0].max(ticks);
    }

    /// After how long without an acknowledgement a follower's entries are presumed lost.
    pub(super) fn patience(&self) -> u64 {
        (MIN_PATIENCE + 2 * self.slowest[0].max(self.slowest[1])).min(MAX_PATIENCE)
    }

    /// Old round trips expire, because a link or disk can become slower for good. Each period starts with a smaller
    /// window, so that the next measurements do not include this store's own queue.
    pub(super) fn tick(&mut self) {
        self.period_ticks += 1;
        let round_trip = if self.fastest[0] == u64::MAX { 0 } else { self.fastest[0] };
        if self.period_ticks >= (20 * round_trip).clamp(MIN_PERIOD, MAX_PATIENCE).max(self.patience()) {
            (self.fastest, self.slowest) = ([u64::MAX, self.fastest[0]], [0, self.slowest[0]]);
            (self.bytes, self.period_ticks) = ((self.bytes / 4).max(self.min_bytes), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Runs senders over one link for five minutes. Returns its use in percent, and the mean queueing delay in ms.
    fn share_link(senders: usize, mib_per_second: u64, latency_ms: impl Fn(u64) -> u64) -> (u64, u64) {
        let mut senders = Vec::from_iter((0..senders).map(|_| (Window::new(32 << 20), VecDeque::new(), 0)));
        let (mut free_at_us, mut busy, mut delays) = (0_u64, 0, 0);
        for now in (0..300_000_u64).step_by(5) {
            // The senders start, and so begin their periods, at different times.
            for (window, batches, in_flight) in senders.iter_mut().take(1 + now as usize / 3000) {
                if now % 50 == 0 {
                    window.tick();
                }
                for (_, batch) in batches.drain(..batches.partition_point(|batch: &(u64, Flight)| batch.0 <= now)) {
                    window.on_acknowledged(batch, now / 50, *in_flight);
                    *in_flight -= batch.bytes;
                }
                while *in_flight < window.bytes {
                    let bytes = (window.bytes / 4).min(1 << 20);
                    free_at_us = free_at_us.max(now * 1000) + bytes * 1_000_000 / (mib_per_second << 20);
                    batches.push_back((free_at_us / 1000 + latency_ms(now), window.on_sent(bytes, now / 50)));
                    *in_flight += bytes;
                }
            }
            let queued_us = free_at_us.saturating_sub(now * 1000);
            (busy, delays) = (busy + queued_us.min(5000), delays + queued_us);
        }
        (busy / 3_000_000, delays / 60_000_000)
    }

    #[test]
    fn senders_fill_a_link_and_keep_its_queue_short() {
        for case @ (senders, rate, latency) in [(1, 12, 5), (2, 12, 5), (2, 2, 5), (2, 100, 5), (1, 12, 400)] {
            let (used, delay) = share_link(senders, rate, |_| latency);
            assert!(used >= 75 && delay <= 500, "{case:?}: {used} %, {delay} ms");
        }
    }

    #[test]
    fn the_window_opens_within_a_few_round_trips_of_a_link_that_has_become_slow() {
        let (mut window, mut now) = (Window::new(32 << 20), 0);
        for round_trip in [0, 75, 75, 75, 75, 75, 75] {
            let batch = window.on_sent(window.bytes, now);
            (0..round_trip).for_each(|_| window.tick());
            now += round_trip;
            window.on_acknowledged(batch, now, window.bytes);
        }
        assert!(window.bytes >= 8 * window.min_bytes, "{window:?}");
    }

    /// Writes keep the window above its smallest size, so only the expiry of the old round trips can open it.
    #[test]
    fn under_writes_the_window_opens_within_two_periods_of_a_link_that_has_become_slow() {
        let (mut window, mut now, bytes_per_tick) = (Window::new(32 << 20), 0, 16 << 10);
        let mut exchange = |round_trip| {
            let batch = window.on_sent(window.bytes, now);
            (0..round_trip).for_each(|_| window.tick());
            now += round_trip;
            window.appended += bytes_per_tick * round_trip;
            window.on_acknowledged(batch, now, window.bytes);
            window.bytes
        };
        exchange(1);
        let slow = 75;
        let two_periods = (MIN_PERIOD + MAX_PATIENCE).div_ceil(slow);
        assert!((0..two_periods).any(|_| exchange(slow) > bytes_per_tick * slow), "{window:?}");
    }

    #[test]
    fn the_window_recovers_after_the_latency_rises() {
        let (used, _) = share_link(1, 12, |now| if now < 10_000 { 5 } else { 400 });
        assert!(used >= 75, "{used} %");
    }
}
