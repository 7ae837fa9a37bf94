//! When requests ran and faults lasted, and the gaps in service that follow from that.
//!
//! Owned by the load, and then by the report. All times count from the start of the load.

use std::ops::Range;
use std::time::Duration;

pub(crate) type Span = Range<Duration>;

/// One request.
pub(crate) struct Sample {
    pub(crate) span: Span,
    pub(crate) is_ok: bool,
}

/// The requests that show whether one part of the cluster serves, such as the writes of one register.
pub(crate) struct Series {
    /// Series of the same workload share a chart.
    pub(crate) workload: &'static str,
    pub(crate) name: String,
    /// The longest permitted time without a success.
    pub(crate) max_gap: Option<Duration>,
    /// In the order of their ends.
    pub(crate) samples: Vec<Sample>,
    pub(crate) last_error: Option<String>,
}

impl Series {
    pub(crate) fn successes(&self) -> impl DoubleEndedIterator<Item = &Span> {
        self.samples.iter().filter(|sample| sample.is_ok).map(|sample| &sample.span)
    }

    /// The times between successes, including those before the first one and from the last one to `end`.
    pub(crate) fn gaps(&self, end: Duration) -> impl Iterator<Item = Span> {
        let ends = self.successes().map(move |span| span.end.min(end)).chain([end]);
        ends.scan(Duration::ZERO, |previous, next| Some(std::mem::replace(previous, next)..next))
    }
}

/// One injected fault.
pub(crate) struct Fault {
    pub(crate) kind: String,
    pub(crate) detail: String,
    pub(crate) span: Span,
}

pub(crate) fn overlap(one: &Span, other: &Span) -> bool {
    one.start < other.end && other.start < one.end
}

pub(crate) fn seconds(span: &Span) -> f64 {
    (span.end - span.start).as_secs_f64()
}
