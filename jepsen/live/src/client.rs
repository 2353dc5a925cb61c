//! A blocking client, for a workload that runs on its own thread.

use std::time::{Duration, Instant};

use highwater_base::ids::CommandId;
use highwater_client::Session;
use highwater_client_machine::{ClientConfig, Event, Operation, ShareOperation, Target};
use highwater_wire::{AnyRequest, RequestMessage};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout_at};

/// The backoff after no broker was reachable.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A blocking Kafka client with its own runtime.
pub struct Client {
    runtime: Runtime,
    session: Session,
}

impl Client {
    /// Creates a client that connects on first use.
    pub fn new(config: &ClientConfig) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a thread may wait for sockets");
        Self { runtime, session: Session::new(config) }
    }

    /// Submits an operation under a new id.
    pub fn operate(&mut self, make: impl FnOnce(CommandId) -> Operation) -> CommandId {
        let _inside = self.runtime.enter();
        let id = self.session.next_id();
        self.session.operate([make(id)]);
        id
    }

    /// Submits operations of the share consumer.
    pub fn share(&mut self, operations: impl IntoIterator<Item = ShareOperation>) {
        let _inside = self.runtime.enter();
        self.session.operate(operations.into_iter().map(Operation::Share));
    }

    /// Returns the next event, or `None` if the deadline passes first.
    pub fn next_event(&mut self, until: Instant) -> Option<Event> {
        let session = &mut self.session;
        self.runtime.block_on(async {
            loop {
                match timeout_at(until.into(), session.next_event()).await {
                    Ok(Ok(event)) => return Some(event),
                    // All brokers are down; retry until the deadline.
                    Ok(Err(_)) => sleep(RETRY_BACKOFF).await,
                    Err(_) => return None,
                }
            }
        })
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// The reason why there is no response.
    pub fn call<R: RequestMessage + Into<AnyRequest>>(
        &mut self,
        target: Target,
        request: R,
    ) -> Result<R::Response, String> {
        self.runtime.block_on(self.session.call(target, request)).map_err(|error| error.to_string())
    }
}
