//! The schema registry as a state machine without input or output.
