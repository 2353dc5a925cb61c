//! Schemas from the broker's registry.
//!
//! Parsed schemas are cached by their text and not by their id. So a caller gets one only after the registry has sent
//! it that text and the text of every reference, and the cache cannot bypass an ACL.

use std::cell::RefCell;
use std::rc::Rc;

use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{Call, Closure, Definition, MEDIA_TYPE, RegistryError, Resolver, SchemaCache};
use highwater_formats::transcoder::{JsonForm, Transcoder};
use highwater_http::{Caller, Request};
use serde::de::DeserializeOwned;

use super::INVALID_SCHEMA;
use crate::Proxy;
use crate::failure::Failure;
use crate::workers::Lane;

/// The most bytes of schema text in the cache.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// The parsed schemas of all callers.
pub(crate) struct Schemas(RefCell<SchemaCache<Rc<RefCell<Transcoder>>, Closure>>);

impl Schemas {
    pub(crate) fn new() -> Self {
        Self(RefCell::new(SchemaCache::new(CACHE_BYTES_MAX)))
    }
}

/// The registry as one caller sees it.
#[derive(Clone, Copy)]
pub(super) struct Registry<'a> {
    pub(super) proxy: &'a Proxy,
    pub(super) caller: &'a Caller,
}

impl Registry<'_> {
    pub(super) async fn send<R: DeserializeOwned>(self, mut call: Call<R>) -> Result<R, RegistryError> {
        let mut request = Request { caller: self.caller.clone(), ..Request::new(call.method, &call.target) };
        if let Some(body) = call.body.take() {
            request = request.with_body(MEDIA_TYPE, body);
        }
        call.read(&self.proxy.host.registry(request).await)
    }

    /// The transcoder of the schema that a record of `subject` names.
    pub(super) async fn find(self, schema: SchemaRef, subject: &str) -> Result<Rc<RefCell<Transcoder>>, RegistryError> {
        self.load(self.definition(schema, subject).await?).await
    }

    /// The schema that a record of `subject` names.
    pub(super) async fn definition(self, schema: SchemaRef, subject: &str) -> Result<Definition, RegistryError> {
        let definition = self.send(Call::schema_in(schema, subject)).await?;
        if !definition.has_relative_references() {
            return Ok(definition);
        }
        Ok(definition.located(&self.send(Call::locations(schema, subject)).await?))
    }

    /// Fetches the references of a schema, and parses it unless it is cached.
    pub(super) async fn load(self, definition: Definition) -> Result<Rc<RefCell<Transcoder>>, RegistryError> {
        let mut resolver = Resolver::new(definition);
        while let Some(call) = resolver.next_call()? {
            resolver.handle_response(self.send(call).await?)?;
        }
        self.parse(resolver.finish()).await
    }

    async fn parse(self, closure: Closure) -> Result<Rc<RefCell<Transcoder>>, RegistryError> {
        let cache = &self.proxy.schemas.0;
        // A builder that always fails makes this a plain lookup.
        let cached = || cache.borrow_mut().get_or_build(closure.clone(), |_| Err(())).ok().cloned();
        if let Some(transcoder) = cached() {
            return Ok(transcoder);
        }

        let unavailable = |failure: Failure| RegistryError::Transport(failure.message);
        let turn = self.proxy.workers.turn(Lane::for_slow(closure.bytes())).await.map_err(unavailable)?;
        // Another request may have parsed it during the wait.
        if let Some(transcoder) = cached() {
            return Ok(transcoder);
        }

        let (parsed, closure) = turn.run(move || (closure.parse(), closure)).await.map_err(unavailable)?;
        let transcoder = Rc::new(RefCell::new(Transcoder::new(parsed?, JsonForm::Standard)));
        cache.borrow_mut().get_or_build(closure, |closure| Ok((transcoder, closure.bytes()))).cloned()
    }
}

/// The registry's codes mean other things in this API: its 40401, for one, would be a missing topic.
pub(super) fn failure(error: &RegistryError, not_found: u32) -> Failure {
    let error_code = match error {
        RegistryError::Rejected { code, .. } => match code.status() {
            403 => 40301,
            404 => not_found,
            409 => 409,
            400 | 413 | 422 => INVALID_SCHEMA,
            _ => 503,
        },
        RegistryError::References(_) | RegistryError::Schema(_) => INVALID_SCHEMA,
        RegistryError::Transport(_) | RegistryError::Status(_) => 503,
        RegistryError::Malformed(_) => 500,
    };
    Failure::new(error_code, format_args!("Schema registry: {error}"))
}
