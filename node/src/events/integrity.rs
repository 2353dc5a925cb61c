//! The log lines about corruption in a replica.

use highwater_core::event::IntegrityEvent;
use slog::{Logger, error, info, warn};

/// Logs one event. `log` names the partition.
pub(super) fn log(log: &Logger, event: &IntegrityEvent) {
    match event {
        IntegrityEvent::Damaged { offsets, reason, has_others } => {
            let outlook = match (has_others, offsets) {
                (true, _) => "it is fetched again from an intact replica",
                (false, Some(_)) => {
                    "there is no other replica: restore the file from a backup and restart, or delete the records \
                     before end_offset"
                }
                (false, None) => "there is no other replica",
            };
            match offsets {
                Some(offsets) => error!(log, "log is damaged; {}", outlook; "reason" => reason,
                    "first_offset" => offsets.start.0, "end_offset" => offsets.end.0),
                None => error!(log, "log is damaged; {}", outlook; "reason" => reason),
            }
        }
        IntegrityEvent::Offline => error!(log, "replica is offline because a consumer needs its damaged records"),
        IntegrityEvent::Intact => info!(log, "log is no longer damaged"),
        IntegrityEvent::SnapshotUnusable { file } => {
            warn!(log, "producer snapshot is missing or corrupt; the state was rebuilt from the log"; "file" => %file);
        }
    }
}
