//! Requests of commands that must keep working while brokers and controllers fail.

mod samples;
mod state;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_base::limits::CLIENT_CALLS_MAX;
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::{CallError, Event, Operation, Target};
use highwater_client_session::Retry;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};

pub use self::samples::Samples;
pub use self::state::{Broker, Partition, Reassignment, Storage, describe_cluster, partition_sizes, topics_of};
use crate::error::{CliError, error_of};
use crate::options::ClientOptions;

/// The pause before a request is retried.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// A session for idempotent requests.
pub struct Admin {
    session: Session,
    timeout: Duration,
    /// Until a broker has responded, a lost connection more likely means wrong settings than a failover.
    has_response: bool,
}

impl Admin {
    /// A session with the timeout of the command line.
    pub fn new(options: &ClientOptions) -> Self {
        Self::with_timeout(options, Duration::from_secs(options.timeout))
    }

    /// A session whose requests give up after `timeout`.
    pub fn with_timeout(options: &ClientOptions, timeout: Duration) -> Self {
        let mut config = options.config();
        // Leaves time for another bootstrap server if one does not accept the connection.
        config.connect_timeout = config.connect_timeout.min(timeout / 2);
        (config.request_timeout, config.call_timeout) = (timeout, timeout);
        Self { session: options.session_with(&config), timeout, has_response: false }
    }

    /// The session, for requests that are sent once.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// The timeout in the form that requests carry.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Sends a request. Until the timeout, it is retried if it is lost or its `error_code` reports a failover.
    pub async fn call<R: RequestMessage + Clone + Into<AnyRequest>>(
        &mut self,
        target: Target,
        request: R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, SessionError> {
        let retry = Retry::within(self.timeout, RETRY_BACKOFF);
        let attempt = async move || {
            let outcome = self.session.call(target.clone(), request.clone()).await;
            self.discard_events();
            self.has_response |= outcome.is_ok();
            let is_retriable = match &outcome {
                Ok(response) => {
                    matches!(
                        error_of(error_code(response)),
                        Some(ErrorCode::NotController | ErrorCode::RequestTimedOut)
                    )
                }
                Err(error) => self.has_response && matches!(error, SessionError::Call(CallError::Unanswered(_))),
            };
            (outcome, is_retriable)
        };

        let (outcome, _) = retry.run(&Clock::start(), attempt, |(_, is_retriable)| *is_retriable).await;
        outcome
    }

    /// Sends requests to several brokers at once, without retries. Returns each broker's response, or why it has none.
    pub async fn call_each<R: RequestMessage + Clone + Into<AnyRequest>>(
        &mut self,
        requests: &[(&Broker, R)],
    ) -> Result<BTreeMap<i32, Result<R::Response, String>>, CliError> {
        let mut outcomes = BTreeMap::new();
        // Half the limit, because calls to unreachable brokers stay pending until they time out.
        for requests in requests.chunks(CLIENT_CALLS_MAX / 2) {
            let mut pending = BTreeMap::new();
            for (broker, request) in requests {
                let (id, target) = (self.session.next_id(), Target::Broker(BrokerId(broker.id)));
                self.session.operate([Operation::Call { id, target, request: Box::new(request.clone().into()) }]);
                pending.insert(id, *broker);
            }
            while !pending.is_empty() {
                let event = self.session.next_event().await?;
                if let Event::Answered { id, outcome } = event {
                    let Some(broker) = pending.remove(&id) else { continue };
                    let response = outcome.map_err(SessionError::from).and_then(|answer| Ok(answer.decode::<R>()?));
                    outcomes.insert(broker.id, response.map_err(|error| error.to_string()));
                } else if let Event::Unreachable { address, reason, .. } = event {
                    let is_there =
                        |broker: &Broker| broker.host == address.host && broker.port == i32::from(address.port);
                    let failed = pending.extract_if(.., |_, broker| is_there(broker));
                    outcomes.extend(failed.map(|(_, broker)| (broker.id, Err(reason.clone()))));
                }
            }
        }
        Ok(outcomes)
    }

    /// Drops reports of lost connections, which would otherwise pile up during a long command.
    fn discard_events(&mut self) {
        while self.session.take_event().is_some() {}
    }
}
