//! The HTTP server of every Highwater program, on Tokio.
