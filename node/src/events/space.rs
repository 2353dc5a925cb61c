//! Changes of the free disk space as log lines.

use highwater_core::disk::space::{SpaceLevel, SpaceReport};
use slog::{Logger, error, info, warn};

pub(super) fn log_change(log: &Logger, before: SpaceLevel, report: &SpaceReport) {
    let free = report.space.usable;
    let free_inodes = report.space.inodes.map(|inodes| inodes.usable);
    match (before, report.level) {
        (_, SpaceLevel::Full) if report.is_bound_by_inodes() => error!(log,
            "disk is full: it has too few free inodes, so this broker rejects records. Delete a topic or other files, \
             lower retention.ms or raise segment.bytes";
            "free_inodes" => free_inodes),
        (SpaceLevel::Ample, SpaceLevel::Low) if report.is_bound_by_inodes() => warn!(log,
            "disk space is low: the file system is running out of inodes"; "free_inodes" => free_inodes),
        (_, SpaceLevel::Full) => error!(log,
            "disk is full; this broker rejects records, and consumer groups stop too if it fills up completely. \
             Delete a topic, lower retention.ms or enlarge the disk";
            "free_bytes" => free, "resumes_at_free_bytes" => SpaceLevel::Full.exit(report.threshold)),
        (SpaceLevel::Full, _) => info!(log, "disk has free space again"; "free_bytes" => free),
        (_, SpaceLevel::Low) => warn!(log,
            "disk space is low; releasing the WAL, spare files and preallocated space";
            "free_bytes" => free, "rejects_below_free_bytes" => report.threshold),
        (_, SpaceLevel::Ample) => info!(log, "disk space is no longer low"; "free_bytes" => free),
    }
}
