//! The process's log on standard error, as text or JSON.
//!
//! The log never stops or blocks the process. A dedicated thread writes it; lines that the thread cannot keep up with, or
//! cannot write, are dropped, and their number is logged when writing works again.
//!
//! The programs log through `slog`. What libraries emit through `log` and `tracing` is written to the same log.

mod libraries;

use std::cell::Cell;
use std::io;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use slog::{Drain, Level, LevelFilter, Logger, Never, OwnedKVList, Record};
use slog_async::{Async, AsyncGuard, OverflowStrategy};

/// Lines that may wait to be written.
const LINES_MAX: usize = 4096;

/// How long an ending process waits for its last lines to be written. The reader of a pipe may have stalled.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(5);

/// What a program logs, and in which format.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Whether each line is a JSON object instead of text.
    pub is_json: bool,
    /// The least severe level that is written.
    pub level: Level,
    /// A further limit for the lines of libraries. Their debug output is never written.
    pub library_level: Level,
}

impl Default for Settings {
    fn default() -> Self {
        // An unauthenticated peer can make `h2` warn once for each frame that it sends.
        Self { is_json: false, level: Level::Info, library_level: Level::Error }
    }
}

/// Writes out the queued lines when it is dropped.
pub struct FlushGuard {
    begin: mpsc::Sender<()>,
    flushed: mpsc::Receiver<()>,
}

impl FlushGuard {
    /// The thread that waits is created now, because the process may be ending for lack of threads.
    fn new(guard: AsyncGuard) -> io::Result<Self> {
        let (begin, begun) = mpsc::channel();
        let (done, flushed) = mpsc::channel();
        thread::Builder::new().name("log-flush".to_owned()).spawn(move || {
            let _ = begun.recv();
            drop(guard);
            done.send(())
        })?;
        Ok(Self { begin, flushed })
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        let _ = self.begin.send(());
        let _ = self.flushed.recv_timeout(FLUSH_TIME_MAX);
    }
}

/// Starts the process's log. A program calls this once, and keeps the guard until it ends.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start(settings: Settings) -> io::Result<(Logger, FlushGuard)> {
    let (drain, guard) = if settings.is_json {
        asynchronous(slog_json::Json::default(io::stderr()))
    } else {
        let terminal = slog_term::TermDecorator::new().stderr().build();
        asynchronous(slog_term::FullFormat::new(terminal).use_utc_timestamp().use_original_order().build())
    };
    let log = Logger::root(LevelFilter::new(drain, settings.level).ignore_res(), slog::o!());

    libraries::forward(&log, settings.library_level);
    Ok((log, FlushGuard::new(guard)?))
}

fn asynchronous(drain: impl Drain + Send + 'static) -> (Async, AsyncGuard) {
    let lossy = Lossy { drain, lost: Cell::new(0) };
    Async::new(lossy).chan_size(LINES_MAX).overflow_strategy(OverflowStrategy::DropAndReport).build_with_guard()
}

/// Counts the lines that a drain fails to write.
struct Lossy<D> {
    drain: D,
    lost: Cell<u64>,
}

impl<D: Drain> Drain for Lossy<D> {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        if self.drain.log(record, values).is_err() {
            self.lost.set(self.lost.get() + 1);
        } else if self.lost.get() > 0 {
            let lost = self.lost.get();
            let none = OwnedKVList::from(slog::o!());
            let message = format_args!("{lost} lines of this log could not be written");
            if self.drain.log(&slog::record!(Level::Warning, "", &message, slog::b!()), &none).is_ok() {
                self.lost.set(0);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Fails to write errors.
    #[derive(Default)]
    struct Picky(RefCell<Vec<String>>);

    impl Drain for Picky {
        type Ok = ();
        type Err = ();

        fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), ()> {
            if record.level() == Level::Error {
                return Err(());
            }
            self.0.borrow_mut().push(record.msg().to_string());
            Ok(())
        }
    }

    #[test]
    fn lost_lines_are_reported_once_when_writing_works_again() {
        let lossy = Lossy { drain: Picky::default(), lost: Cell::new(0) };
        for level in [Level::Error, Level::Error, Level::Info, Level::Info] {
            let place = slog::record_static!(Level::Info, "");
            let place = slog::RecordStatic { level, ..place };
            lossy.log(&Record::new(&place, &format_args!("line"), slog::b!()), &slog::o!().into()).unwrap();
        }
        assert_eq!(*lossy.drain.0.borrow(), ["line", "2 lines of this log could not be written", "line"]);
    }
}
