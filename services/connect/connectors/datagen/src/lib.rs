//! A source of generated records.
