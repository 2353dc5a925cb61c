//! The outcomes of acknowledgements, collected until the application commits.

use std::sync::{Arc, Mutex, PoisonError};

use highwater_client_machine::AcknowledgedRange;

use crate::Error;

/// The limit of each list, for an application that never commits.
const RANGES_MAX: usize = 1 << 16;

/// The outcomes of a [`ShareConsumer`](super::ShareConsumer)'s acknowledgements since its last commit.
///
/// # Examples
/// ```no_run
/// # async fn example(consumer: &mut highwater_client::ShareConsumer) -> Result<(), highwater_client::Error> {
/// for (range, error) in consumer.commit().await?.failed {
///     eprintln!("{:?} of {}-{} may be delivered again: {error}", range.offsets, range.topic, range.partition);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareCommit {
    /// What the brokers have confirmed. An accepted or rejected record is not delivered again.
    pub confirmed: Vec<AcknowledgedRange>,
    /// What they have not confirmed. These records may or may not be delivered again.
    pub failed: Vec<(AcknowledgedRange, Error)>,
    /// How many later ranges are missing because their list had 65,536 entries.
    pub omitted: u64,
}

/// The next [`ShareCommit`], which the consumer shares with its task.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes(Arc<Mutex<ShareCommit>>);

impl ShareCommit {
    /// The confirmed ranges, if no acknowledgement has failed.
    ///
    /// # Errors
    /// The first failure.
    pub fn into_result(self) -> Result<Vec<AcknowledgedRange>, Error> {
        self.failed.into_iter().next().map_or(Ok(self.confirmed), |(_, error)| Err(error))
    }
}

impl Outcomes {
    pub fn add(&self, range: AcknowledgedRange, outcome: Result<(), Error>) {
        let mut commit = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match outcome {
            Ok(()) if commit.confirmed.len() < RANGES_MAX => commit.confirmed.push(range),
            Err(error) if commit.failed.len() < RANGES_MAX => commit.failed.push((range, error)),
            Ok(()) | Err(_) => commit.omitted += 1,
        }
    }

    pub fn take(&self) -> ShareCommit {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
