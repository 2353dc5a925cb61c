//! A placeholder for a client that a case leaves out.

use super::{Client, ClientEvent, Context};

/// A placeholder for a client that a case leaves out.
#[derive(Debug)]
pub struct Absent;

impl Client for Absent {
    fn handle(&mut self, _: ClientEvent, _: &mut Context<'_>) {}

    fn is_done(&self) -> bool {
        true
    }

    fn describe(&self) -> String {
        "nobody".to_owned()
    }
}
