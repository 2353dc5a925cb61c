//! Writes the `tracing` events of libraries and of linked connectors to the worker's log.
//!
//! Deliberately absent: spans, and events below INFO, in which libraries print requests with their credentials.

use std::fmt::{Debug, Write as _};

use highwater_terminal::sanitize::one_line;
use slog::Logger;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

struct LogSubscriber {
    log: Logger,
    level: Level,
}

/// Forwards the events of all threads that are as severe as `level`, a value of `log.level`.
pub(crate) fn forward(log: &Logger, level: &str) {
    let level = level.parse::<Level>().expect("the choices are also tracing's levels").min(Level::INFO);
    // A program that links its own connectors may have installed its own subscriber.
    _ = tracing::subscriber::set_global_default(LogSubscriber { log: log.clone(), level });
}

impl Subscriber for LogSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.level
    }

    fn event(&self, event: &Event<'_>) {
        // A job's thread has the job's name.
        let mut line = format!("{}:", std::thread::current().name().unwrap_or(event.metadata().target()));
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => _ = write!(line, " {value:?}"),
            name => _ = write!(line, " {name}={value:?}"),
        });

        let line = one_line(&line);
        match *event.metadata().level() {
            Level::ERROR => slog::error!(self.log, "{}", line),
            Level::WARN => slog::warn!(self.log, "{}", line),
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
        forward(&Logger::root(Lines(sender), slog::o!()), "trace");

        let task = std::thread::Builder::new().name("task a-0".to_owned()).spawn(|| {
            tracing::debug!("a request");
            tracing::warn!(table = "t", "skipped a row");
        });
        task.unwrap().join().unwrap();
        assert_eq!(Vec::from_iter(lines.try_iter()), [r#"task a-0: skipped a row table="t""#]);
    }
}
