//! How long a reader retries records that have a wrong checksum.
//!
//! A broker trusts a batch for a minute after it has written or verified it. Only then does it find the damage, and hand
//! the partition over to an intact replica.

use std::fmt::Display;
use std::time::Duration;

use highwater_base::time::Instant;

use crate::Result;
use crate::error::fail;

const TIMEOUT: Duration = Duration::from_secs(90);

/// The times of the first and the last of a series of damaged responses.
#[derive(Default)]
pub(super) struct DamagedReads(Option<(Instant, Instant)>);

impl DamagedReads {
    /// Fails with `problem` if the series has lasted for too long.
    pub fn note(&mut self, now: Instant, problem: impl Display) -> Result<()> {
        // Failures that are far apart have different causes.
        let first = self.0.filter(|(_, last)| now <= *last + TIMEOUT / 2).map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        if first + TIMEOUT <= now {
            fail!(Topic, "{problem}");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_damage_that_keeps_coming_is_an_error() {
        for (seconds, is_error) in [(&[0, 40, 80][..], false), (&[0, 40, 80, 100], true), (&[0, 40, 100], false)] {
            let mut reads = DamagedReads::default();
            let mut outcomes = seconds.iter().map(|at| reads.note(Instant(0) + Duration::from_secs(*at), "damaged"));
            assert_eq!(outcomes.any(|outcome| outcome.is_err()), is_error, "{seconds:?}");
        }
    }
}
