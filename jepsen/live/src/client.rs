//! A client whose user has a thread of its own, and waits there.

use std::time::{Duration, Instant};

use highwater_client::Session;
use highwater_core::client::{ClientConfig, Command, Completion, Target};
use highwater_core::ids::CommandId;
use highwater_wire::{AnyRequest, RequestMessage};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout_at};

/// How long a client waits after it has reached no broker at all.
const RESTS: Duration = Duration::from_millis(100);

/// See the [module](self).
pub struct Client {
    runtime: Runtime,
    session: Session,
}

impl Client {
    /// A client that connects when it is given something to do.
    pub fn new(config: &ClientConfig) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a thread may wait for sockets");
        Self { runtime, session: Session::new(config) }
    }

    /// Gives a command, which gets an id of its own.
    pub fn command(&mut self, make: impl FnOnce(CommandId) -> Command) -> CommandId {
        let _inside = self.runtime.enter();
        let id = self.session.next_id();
        self.session.command(make(id));
        id
    }

    /// The next completion, if there is one before this moment.
    pub fn next(&mut self, until: Instant) -> Option<Completion> {
        let session = &mut self.session;
        self.runtime.block_on(async {
            loop {
                match timeout_at(until.into(), session.next()).await {
                    Ok(Ok(completion)) => return Some(completion),
                    // All brokers are down. They come back.
                    Ok(Err(_)) => sleep(RESTS).await,
                    Err(_) => return None,
                }
            }
        })
    }

    /// Sends a request and waits for its answer.
    ///
    /// # Errors
    /// Why there is no answer.
    pub fn call<R: RequestMessage + Into<AnyRequest>>(
        &mut self,
        target: Target,
        request: R,
    ) -> Result<R::Response, String> {
        self.runtime.block_on(self.session.call(target, request)).map_err(|error| error.to_string())
    }
}
