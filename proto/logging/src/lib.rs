//! The log of a store or scheduler.
