//! The loop over the messages of a connection that has authenticated, for both dialects.

use std::io;

use pgwire::messages::PgWireFrontendMessage as Frontend;
use pgwire::messages::extendedquery::{Bind, Close, Describe, Execute, Parse};

use super::Login;
use super::wire::{Wire, sqlstate};

/// Responds to the messages of simple and extended queries in one dialect.
pub(super) trait Handler {
    type Error;

    fn wire(&mut self) -> &mut Wire;
    fn login(&self) -> &Login;
    fn receive(&mut self) -> io::Result<Frontend> {
        self.wire().receive()
    }

    fn simple(&mut self, script: &str) -> Result<(), Self::Error>;
    fn parse(&mut self, parse: Parse) -> Result<(), Self::Error>;
    fn bind(&mut self, bind: Bind) -> Result<(), Self::Error>;
    fn describe(&mut self, describe: &Describe) -> Result<(), Self::Error>;
    fn execute(&mut self, execute: &Execute) -> Result<(), Self::Error>;
    fn close(&mut self, close: &Close) -> Result<(), Self::Error>;

    /// Sends the error of a message.
    fn report(&mut self, error: &Self::Error) -> io::Result<()>;
    /// Ends a query with `ReadyForQuery`.
    fn ready(&mut self) -> io::Result<()>;
}

/// Serves a connection until it ends.
pub(super) fn serve(mut handler: impl Handler) -> io::Result<()> {
    // After an error in an extended query, messages are skipped up to the next `Sync`.
    let mut is_failed = false;
    handler.ready()?;
    loop {
        let message = handler.receive()?;
        let ends_query = match message {
            Frontend::Sync(_) => true,
            Frontend::Query(_) => !is_failed,
            _ => false,
        };

        let outcome = match message {
            Frontend::Terminate(_) => return Ok(()),
            Frontend::Sync(_) => Ok(()),
            _ if is_failed => Ok(()),
            Frontend::Query(query) => handler.simple(&query.query),
            Frontend::Parse(parse) => handler.parse(parse),
            Frontend::Bind(bind) => handler.bind(bind),
            Frontend::Describe(describe) => handler.describe(&describe),
            Frontend::Execute(execute) => handler.execute(&execute),
            Frontend::Close(close) => handler.close(&close),
            Frontend::Flush(_) => handler.wire().flush().map(Ok)?,
            _ => return handler.wire().end(sqlstate::PROTOCOL_VIOLATION, "this server does not take that message"),
        };

        if let Some(reason) = handler.login().revocation.get().cloned() {
            return handler.wire().end(sqlstate::INVALID_AUTHORIZATION, &reason);
        }
        if let Err(error) = &outcome {
            handler.report(error)?;
            is_failed = true;
        }
        if ends_query {
            is_failed = false;
            handler.ready()?;
        }
    }
}
