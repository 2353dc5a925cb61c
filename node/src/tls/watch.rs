//! Keeps the certificates of all listeners new, on a thread of its own: their files may lie on a disk that takes its time.

use std::time::Duration;
use std::{io, thread};

use super::source::Source;

/// How often files are looked at.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The watch over certificates, before it has started.
#[derive(Debug)]
pub struct Watch(Vec<Source>);

impl Watch {
    pub(super) fn new(sources: Vec<Source>) -> Self {
        Self(sources)
    }

    /// Watches for as long as the process lives.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub fn start(self) -> io::Result<()> {
        let Self(mut sources) = self;
        if sources.is_empty() {
            return Ok(());
        }
        let watch = move || {
            loop {
                sources.iter_mut().for_each(Source::look);
                thread::sleep(LOOK_INTERVAL);
            }
        };
        thread::Builder::new().name("certificates".to_owned()).spawn(watch).map(drop)
    }
}
