//! The REST proxy.
