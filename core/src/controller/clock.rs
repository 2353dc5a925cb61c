//! Detects the [`Leaps`] of a single broker's wall clock, also those between two starts.
//!
//! The file has the last reading of the clock on its first line, and then the leaps. A single broker's heartbeats
//! take them to the metadata log. Once there is a second one, every broker applies those of the image and changes none,
//! since it compares its clock with those of other nodes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::disk::{Disk, LogPath, is_resource_exhausted, read_file};
use crate::event::Event;
use crate::leaps::Leaps;
use crate::metadata::Image;
use crate::time::{Instant, Now, WallMs};

/// The name of the file with the clock's last reading and its leaps.
pub const CLOCK_FILE: &str = "clock";

/// The maximum size of the file.
const BYTES_MAX: u64 = 4096;

/// How often the clock is read and stored. A start takes up to this much of the previous run for a part of its leap.
const INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The last reading of this node's wall clock, and its leaps.
#[derive(Debug)]
pub(super) struct ClockWatch {
    last: Now,
    leaps: Arc<Leaps>,
    /// The leaps that the data shards know.
    announced: Arc<Leaps>,
    /// Absent until the first review.
    due: Option<Instant>,
    ignores_leaps: bool,
}

impl ClockWatch {
    /// Continues from the stored reading, or from `now` if the file is missing or invalid.
    pub fn open(disk: &mut dyn Disk, now: Now) -> io::Result<Self> {
        let bytes = read_file(disk, &LogPath::root().join(CLOCK_FILE), BYTES_MAX)?;
        let (wall, leaps) = bytes.as_deref().and_then(parse).unwrap_or((now.wall, Leaps::default()));
        Ok(Self {
            last: Now { wall, ..now },
            leaps: Arc::new(leaps),
            announced: Arc::default(),
            due: None,
            ignores_leaps: true,
        })
    }

    /// When [`Self::review`] is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Adopts a cluster's leaps, and reads and stores the clock if that is due. Returns whether the data directory
    /// needs a sync.
    pub fn review(
        &mut self,
        now: Now,
        image: &Image,
        disk: &mut dyn Disk,
        events: &mut Vec<Event>,
    ) -> io::Result<bool> {
        let ignores_leaps = image.broker_config().log_retention_ignores_clock_leaps;
        let is_alone = image.brokers().nth(1).is_none();
        if ignores_leaps && !is_alone && !image.leaps().is_empty() {
            self.leaps = Arc::clone(image.leaps());
        }

        if ignores_leaps == self.ignores_leaps && self.due.is_some_and(|due| now.mono < due) {
            return Ok(false);
        }
        self.ignores_leaps = ignores_leaps;
        self.due = Some(now.mono + INTERVAL);

        let passed_ms = i64::try_from(now.mono.since(self.last.mono).as_millis()).unwrap_or(i64::MAX);
        let expected = WallMs(self.last.wall.0.saturating_add(passed_ms));
        self.last = now;
        if !ignores_leaps {
            self.leaps = Arc::default();
        } else if is_alone && let Some(leap_ms) = Arc::make_mut(&mut self.leaps).observe(expected, now.wall) {
            events.push(Event::ClockLeaped { by: Duration::from_millis(leap_ms) });
        }

        match write(disk, now.wall, &self.leaps) {
            // With the older reading, the next start only finds a longer leap.
            Err(error) if is_resource_exhausted(&error) => Ok(false),
            written => written.map(|()| true),
        }
    }

    /// The leaps, if they have changed since the last call.
    pub fn take_changed(&mut self) -> Option<Arc<Leaps>> {
        if self.announced == self.leaps {
            return None;
        }
        self.announced = Arc::clone(&self.leaps);
        Some(Arc::clone(&self.leaps))
    }

    /// The longest time by which the leaps delay the retention of a topic.
    pub fn delay_max(&self, image: &Image) -> Duration {
        let deleting = image.topics().filter(|topic| topic.config.cleanup_policy.delete);
        let retention_ms = deleting.filter_map(|topic| topic.config.retention_ms).max();
        Duration::from_millis(retention_ms.map_or(0, |retention_ms| self.leaps.delay_ms(self.last.wall, retention_ms)))
    }
}

/// Makes the next start of a restored node count the time since its backup as a leap. Durable after the next sync of
/// the data directory.
///
/// # Errors
/// An I/O error.
pub fn note_backup_time(disk: &mut dyn Disk, taken_at: WallMs) -> io::Result<()> {
    let watch = ClockWatch::open(disk, Now::default())?;
    write(disk, taken_at, &watch.leaps)
}

fn write(disk: &mut dyn Disk, wall: WallMs, leaps: &Leaps) -> io::Result<()> {
    disk.replace(&LogPath::root().join(CLOCK_FILE), format!("{}\n{leaps}", wall.0).as_bytes())
}

fn parse(bytes: &[u8]) -> Option<(WallMs, Leaps)> {
    let (wall_ms, leaps) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
    Some((WallMs(wall_ms.parse().ok()?), leaps.parse().ok()?))
}
