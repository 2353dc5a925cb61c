//! Has no code: its manifest keeps cargo from rebuilding the workspace when `-p` changes.
//!
//! Cargo gives a library the features that the selected packages ask for. A library deep below core would otherwise differ between
//! `-p highwater-sim`, `-p highwater` and `cargo test`, and everything above it would be compiled once for each. The roots of
//! the workspace (wire, security, jepsen) depend on this crate, which asks for the union of those features.
//! `tests/run features` names what is missing.
