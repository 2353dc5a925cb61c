//! Writes what libraries and linked connectors emit through `tracing` and `log` to the program's log.
//!
//! Deliberately absent:
//! * Spans, and everything below INFO, where libraries print requests with their credentials.
//! * INFO of `log`, where `tokio-postgres` repeats a database's notices, which can quote rows.
//! * The lines of `rustls`. Any peer can cause them, and a failed handshake also returns an error.

use std::fmt::{Arguments, Debug, Write as _};

use slog::{Level, Logger};
use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use crate::terminal::sanitize::one_line;

/// The receiver for both facades.
#[derive(Clone)]
struct Bridge {
    log: Logger,
    tracing_filter: LevelFilter,
    log_filter: log::LevelFilter,
}

/// Forwards the lines of all threads that are at least as severe as `level`.
pub(super) fn forward(log: &Logger, level: Level) {
    let (tracing_filter, log_filter) = match level {
        Level::Critical => (LevelFilter::OFF, log::LevelFilter::Off),
        Level::Error => (LevelFilter::ERROR, log::LevelFilter::Error),
        Level::Warning => (LevelFilter::WARN, log::LevelFilter::Warn),
        Level::Info | Level::Debug | Level::Trace => (LevelFilter::INFO, log::LevelFilter::Warn),
    };
    let bridge = Bridge { log: log.clone(), tracing_filter, log_filter };

    // A program that links its own connectors may have installed its own receivers.
    _ = tracing::subscriber::set_global_default(bridge.clone());
    if log::set_logger(Box::leak(Box::new(bridge))).is_ok() {
        log::set_max_level(log_filter);
    }
}

/// Puts the thread's name, which in Connect is the job's, in front of `text`. An unnamed thread shows `target`.
fn line(target: &str, text: Arguments<'_>) -> String {
    let thread = std::thread::current();
    one_line(&format!("{}:{text}", thread.name().unwrap_or(target)))
}

impl log::Log for Bridge {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= self.log_filter && !metadata.target().starts_with("rustls::")
    }

    fn log(&self, record: &log::Record<'_>) {
        if !log::Log::enabled(self, record.metadata()) {
            return;
        }

        let line = line(record.target(), format_args!(" {}", record.args()));
        match record.level() {
            log::Level::Error => slog::error!(self.log, "{}", line),
            _ => slog::warn!(self.log, "{}", line),
        }
    }

    fn flush(&self) {}
}

impl Subscriber for Bridge {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.tracing_filter
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.tracing_filter)
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => _ = write!(fields, " {value:?}"),
            name => _ = write!(fields, " {name}={value:?}"),
        });

        let line = line(event.metadata().target(), format_args!("{fields}"));
        match *event.metadata().level() {
            tracing::Level::ERROR => slog::error!(self.log, "{}", line),
            tracing::Level::WARN => slog::warn!(self.log, "{}", line),
            _ => slog::info!(self.log, "{}", line),
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    struct Lines(Sender<String>);

    impl slog::Drain for Lines {
        type Ok = ();
        type Err = slog::Never;

        fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
            _ = self.0.send(record.msg().to_string());
            Ok(())
        }
    }

    #[test]
    fn an_event_is_logged_with_its_job_unless_it_is_for_debugging() {
        let (sender, lines) = channel();
        forward(&Logger::root(Lines(sender), slog::o!()), Level::Trace);

        let task = std::thread::Builder::new().name("task a-0".to_owned()).spawn(|| {
            tracing::debug!("a request");
            tracing::warn!(table = "t", "skipped a row");
            tracing::info!("retrying");

            log::debug!("a request");
            log::info!("a notice");
            log::warn!(target: "rustls::check", "an unexpected message");
            log::warn!("cannot\nseek");
        });
        task.unwrap().join().unwrap();

        let expected = [r#"task a-0: skipped a row table="t""#, "task a-0: retrying", "task a-0: cannot seek"];
        assert_eq!(Vec::from_iter(lines.try_iter()), expected);
    }
}
