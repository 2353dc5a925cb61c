//! Has no code: its manifest keeps cargo from rebuilding the workspace when the `-p` of a test changes.
//!
//! Cargo gives a library the features that the selected packages ask for. A library deep below core would otherwise
//! differ between `cargo test -p highwater-sim`, `cargo test -p highwater` and `cargo test`, and everything above it
//! would be compiled once for each. This crate asks for the union of those features, and `tests/run features` names
//! what is missing.
//!
//! It is a dev-dependency of the other crates, so their users do not get these libraries.
