//! The share consumer's background task, which carries operations to the session and events back.
//!
//! The channels need no limit: there is one result for each poll, and the task takes operations without waiting.

use highwater_base::ids::CommandId;
use highwater_client_machine::{AcquiredRecord, ClientConfig, Event, Operation, ShareEvent, ShareOperation, Target};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

use super::commit::Outcomes;
use super::share_error;
use crate::typed::shutdown;
use crate::{Clock, Connector, Error, Session, SessionError};

type Polled = Result<Vec<AcquiredRecord>, Error>;

/// The application's end of the task. Dropping it closes the consumer.
#[derive(Debug)]
pub(super) struct Handle {
    pub operations: UnboundedSender<ShareOperation>,
    pub polled: UnboundedReceiver<Polled>,
    pub progress: watch::Receiver<Progress>,
    pub outcomes: Outcomes,
    pub clock: Clock,
}

/// The last operation that has ended, apart from polls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Started,
    Committed(CommandId),
    Closed,
}

pub(super) struct Driver {
    session: Session,
    config: ClientConfig,
    operations: UnboundedReceiver<ShareOperation>,
    polled: UnboundedSender<Polled>,
    progress: watch::Sender<Progress>,
    outcomes: Outcomes,
    is_polling: bool,
    /// Only the first of a run of failed acknowledgements is logged.
    is_failing: bool,
}

impl Driver {
    pub fn spawn(config: ClientConfig, connector: Connector) -> Handle {
        let session = Session::with_connector(&config, connector);
        let (operation_sender, operations) = unbounded_channel();
        let (polled, polled_receiver) = unbounded_channel();
        let progress = watch::Sender::new(Progress::Started);
        let outcomes = Outcomes::default();

        let handle = Handle {
            operations: operation_sender,
            polled: polled_receiver,
            progress: progress.subscribe(),
            outcomes: outcomes.clone(),
            clock: session.clock,
        };
        let driver =
            Self { session, config, operations, polled, progress, outcomes, is_polling: false, is_failing: false };
        tokio::spawn(driver.run());
        handle
    }

    async fn run(mut self) {
        let mut is_dropped = false;
        while *self.progress.borrow() != Progress::Closed {
            tokio::select! {
                event = self.session.next_event() => self.handle_event(event),
                operation = self.operations.recv(), if !is_dropped => {
                    is_dropped = operation.is_none();
                    self.operate(operation.unwrap_or(ShareOperation::Close));
                }
            }
            while let Some(event) = self.session.try_next_event() {
                self.handle_event(event);
            }
        }
    }

    /// Submits the waiting operations together, so that acknowledgements share a request. It stops after a poll, which
    /// must start its fetches even if it is cancelled at once.
    fn operate(&mut self, first: ShareOperation) {
        let mut operations = Vec::new();
        let mut next = Some(first);
        while let Some(operation) = next {
            self.is_polling = matches!(operation, ShareOperation::Poll { .. });
            operations.push(Operation::Share(operation));
            next = if self.is_polling { None } else { self.operations.try_recv().ok() };
        }
        self.session.operate(operations);
    }

    fn handle_event(&mut self, event: Result<Event, SessionError>) {
        match event {
            Ok(Event::Share(ShareEvent::Polled(polled))) => self.end_poll(polled.map_err(share_error)),
            Ok(Event::Share(ShareEvent::Acknowledged(range, outcome))) => {
                if let (Err(error), false) = (&outcome, self.is_failing) {
                    log::warn!("cannot acknowledge records of {}-{}: {error}", range.topic, range.partition);
                }
                self.is_failing = outcome.is_err();
                self.outcomes.add(range, outcome.map_err(share_error));
            }
            Ok(Event::Share(ShareEvent::Committed(id))) => _ = self.progress.send(Progress::Committed(id)),
            Ok(Event::Share(ShareEvent::Closed)) => _ = self.progress.send(Progress::Closed),
            Err(error) if self.is_polling => self.end_poll(Err(error.into())),
            // The session repeats its error at each attempt to connect.
            Ok(_) | Err(_) => {}
        }
    }

    fn end_poll(&mut self, polled: Polled) {
        self.is_polling = false;
        _ = self.polled.send(polled);
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Some((coordinator, request)) = self.session.client.share_leave_request() {
            shutdown::send_leave(&self.config, &self.session.connector, Target::Broker(coordinator), request);
        }
    }
}
