//! `consume --share-group`: a record is acknowledged only after it has left this process.

use std::io::Write;

use highwater_client::Session;
use highwater_client_machine::{
    Acknowledgement, AcquiredRecord, Event, Operation, ShareConfig, ShareError, ShareEvent, ShareOperation,
};
use highwater_program::signals::Signals;

use super::Printer;
use crate::error::CliError;
use crate::progress::{Progress, Warnings, rate};
use crate::topic::{metadata, select_partitions};

/// Kafka's default of `max.poll.records`.
const POLL_RECORDS_MAX: u64 = 500;

struct Member<'a> {
    session: Session,
    group: &'a str,
    printer: Printer<'a>,
    printed: u64,
    confirmed: u64,
    /// Why the last unconfirmed acknowledgement has failed.
    failure: Option<ShareError>,
    warnings: Warnings,
}

/// Prints records until the count is reached or a signal arrives. It leaves the group after an error too.
pub(super) async fn run(
    session: Session,
    group: &str,
    printer: Printer<'_>,
    mut signals: Signals,
) -> Result<(), CliError> {
    let warnings = Warnings::default();
    let mut member = Member { session, group, printer, printed: 0, confirmed: 0, failure: None, warnings };
    let consumed = tokio::select! {
        consumed = member.consume() => consumed,
        () = signals.next() => Ok(()),
    };
    tokio::select! {
        closed = member.close() => consumed.and(closed),
        () = signals.next() => consumed,
    }
}

impl Member<'_> {
    async fn consume(&mut self) -> Result<(), CliError> {
        let topics = self.printer.args.topics.clone();
        select_partitions(&metadata(&mut self.session, Some(topics.clone())).await?, &[])?;
        self.operate(ShareOperation::Subscribe { config: ShareConfig::new(self.group), topics });

        let mut progress = Progress::beside_output();
        let count = self.printer.args.count.unwrap_or(u64::MAX);
        while self.printed < count {
            // A record that is acquired in vain is kept from other members.
            let left = count - self.printed;
            let mut records = self.poll(left.min(POLL_RECORDS_MAX) as usize).await?;
            records.truncate(usize::try_from(left).unwrap_or(usize::MAX));
            self.print(records)?;
            progress.show(|elapsed| rate(self.printed, "records read", elapsed));
        }
        Ok(())
    }

    async fn poll(&mut self, records_max: usize) -> Result<Vec<AcquiredRecord>, CliError> {
        self.operate(ShareOperation::Poll { records_max });
        let polled = loop {
            if let ShareEvent::Polled(polled) = self.next_event().await? {
                break polled;
            }
        };
        polled.map_err(|error| {
            let what = format!("read in share group {}", self.group);
            match error {
                ShareError::Rejected(code, message) => CliError::rejected(&what, code, message.as_deref()),
                ShareError::Damaged { .. } => CliError::Damaged(format!("cannot {what}: {error}")),
                error => CliError::Failed(format!("cannot {what}: {error}")),
            }
        })
    }

    /// Prints and acknowledges the records. One that cannot be decoded fails the command after the others are printed,
    /// so that it does not use up their deliveries.
    fn print(&mut self, records: Vec<AcquiredRecord>) -> Result<(), CliError> {
        let acknowledgement = match (self.printer.args.release, self.printer.args.reject) {
            (true, _) => Acknowledgement::Release,
            (false, true) => Acknowledgement::Reject,
            (false, false) => Acknowledgement::Accept,
        };

        let mut operations = Vec::new();
        let mut outcome = Ok(());
        for AcquiredRecord { record, delivery_count, lock, .. } in records {
            match self.printer.print(lock.partition(), &record, Some(delivery_count)) {
                Ok(()) => operations.push(Operation::Share(ShareOperation::Acknowledge(lock, acknowledgement))),
                Err(error @ (CliError::Damaged(_) | CliError::NotFound(_))) => outcome = outcome.and(Err(error)),
                Err(error) => return Err(error),
            }
        }

        self.printer.out.flush()?;
        self.printed += operations.len() as u64;
        self.session.operate(operations);
        outcome
    }

    async fn close(&mut self) -> Result<(), CliError> {
        self.operate(ShareOperation::Close);
        while self.next_event().await? != ShareEvent::Closed {}

        let Some(error) = &self.failure else { return Ok(()) };
        Err(CliError::Failed(format!(
            "share group {} has confirmed {} of {} printed records, and may deliver the others again: {error}",
            self.group, self.confirmed, self.printed
        )))
    }

    async fn next_event(&mut self) -> Result<ShareEvent, CliError> {
        loop {
            match self.session.next_event().await? {
                Event::Share(ShareEvent::Acknowledged(range, Ok(()))) => {
                    self.confirmed += range.offsets.end.abs_diff(range.offsets.start);
                }
                Event::Share(ShareEvent::Acknowledged(_, Err(error))) => self.failure = Some(error),
                Event::Share(event) => return Ok(event),
                Event::Unreachable { address, reason, .. } => {
                    self.warnings.unreachable(&address, reason);
                }
                _ => {}
            }
        }
    }

    fn operate(&mut self, operation: ShareOperation) {
        self.session.operate([Operation::Share(operation)]);
    }
}
