//! The schema registry as a state machine without input or output.

pub mod api;
pub mod state;
