//! Like `lib/features`, for the libraries that the core does not depend on. This crate has no code.
