//! What commands print. A closed pipe is an error and no panic, and foreign text cannot control the terminal.

pub mod json;
pub mod sanitize;
pub mod table;
