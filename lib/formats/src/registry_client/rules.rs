//! Notices a subject's encryption rules, which no writer of Highwater applies, also if they are added while it runs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// For how long a subject counts as free of encryption rules.
const LIFETIME_S: u64 = 60;

/// When one writer has to look at its subject's rules again. `uptime` is the time since that writer's start.
#[derive(Debug, Default)]
pub struct RulesCheck {
    /// An uptime. 0 until a check has passed, and after one has found rules.
    due_after_s: AtomicU64,
}

impl RulesCheck {
    /// Whether the writer must ask the registry before its next record.
    pub fn is_due(&self, uptime: Duration) -> bool {
        uptime.as_secs() >= self.due_after_s.load(Ordering::Relaxed)
    }

    /// Takes the registry's response, and returns whether the subject has encryption rules.
    ///
    /// # Errors
    /// That of the response, unless the last check has passed: an outage stops no writer that has its schema.
    pub fn conclude<E>(&self, uptime: Duration, response: Result<bool, E>) -> Result<bool, E> {
        let has_passed = self.due_after_s.load(Ordering::Relaxed) > 0;
        let has_rules = if has_passed { response.unwrap_or(false) } else { response? };

        let due_after_s = if has_rules { 0 } else { uptime.as_secs() + LIFETIME_S };
        self.due_after_s.store(due_after_s, Ordering::Relaxed);
        Ok(has_rules)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_passes_only_after_a_check_that_has_passed() {
        let check = RulesCheck::default();
        for (response, expected, is_due) in [
            (Err(()), Err(()), true),
            (Ok(false), Ok(false), false),
            (Err(()), Ok(false), false),
            (Ok(true), Ok(true), true),
            (Err(()), Err(()), true),
        ] {
            assert_eq!(check.conclude(Duration::ZERO, response), expected);
            assert_eq!(check.is_due(Duration::from_secs(LIFETIME_S - 1)), is_due);
            assert!(check.is_due(Duration::from_secs(LIFETIME_S)));
        }
    }
}
