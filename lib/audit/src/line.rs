//! A record as a log line. Users' texts are escaped, so that they cannot forge a line.

use slog::{Logger, info, o, warn};

use crate::{Interface, Outcome, Record};

pub(crate) fn write(log: &Logger, record: &Record) {
    let log = record.shard.map_or_else(|| log.clone(), |shard| log.new(o!("shard" => shard)));
    let left_out = record.count.saturating_sub(1);
    let caller = o!("principal" => escaped(&record.principal), "peer" => record.address.to_string());
    let interface = record.interface.name();
    let api = escaped(&record.operation);
    let resource = format!("{} {:?}", escaped(&record.resource_type), record.resource);
    let detail = format!("{:?}", record.detail);

    match record.outcome {
        Outcome::Unauthenticated => {
            let reason = record.detail.replace(is_line_control, " ");
            if record.interface == Interface::Kafka {
                warn!(log, "authentication failed"; "listener" => escaped(&record.resource), caller,
                    "reason" => reason, "left_out" => left_out, "audit" => interface);
            } else {
                warn!(log, "HTTP authentication failed"; caller, "reason" => reason, "left_out" => left_out,
                    "audit" => interface);
            }
        }
        Outcome::Denied => {
            info!(log, "access denied"; caller, "api" => api, "operation" => record.permission.as_deref().map(escaped),
                "resource" => resource, "left_out" => left_out, "audit" => interface, "detail" => detail);
        }
        Outcome::Succeeded | Outcome::Unknown | Outcome::Failed | Outcome::Throttled => {
            let message = if record.outcome == Outcome::Throttled { "request throttled" } else { "change" };
            info!(log, "{}", message; caller, "api" => api, "outcome" => record.outcome.name(), "resource" => resource,
                "left_out" => left_out, "audit" => interface, "detail" => detail);
        }
    }
}

fn escaped(text: &str) -> String {
    text.escape_debug().to_string()
}

/// Some readers also end a line at Unicode's line and paragraph separators.
fn is_line_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}' | '\u{2029}')
}
