//! Confluent's Schema Registry API as functions from a [`State`] to records and a response.
//!
//! A decision never changes the state. Its records must be appended atomically, and only if the log still ends where
//! the state does; its response is sent once they are committed.
//!
//! Deliberately absent: exporters, key management for field-level encryption, and running rules, which clients do.

mod access;
mod audit;
mod body;
mod changes;
mod compatibility;
mod deletion;
mod failure;
pub mod limits;
mod loader;
mod registration;
mod routes;
mod schemas;
mod settings;
mod shapes;
mod spelling;
mod subjects;
mod view;

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_formats::SchemaType;
use highwater_http::{Arguments, Caller, Request, Response, percent};
use highwater_security::acl::Authorizer;
use serde::Serialize;
use serde_json::json;

pub(crate) use self::audit::Attempt;
use self::body::Body;
use self::changes::Changes;
use self::failure::Failure;
pub use self::loader::Cache;
pub(crate) use self::loader::Loader;
use self::routes::{API, MEDIA_TYPES, Op};
pub use crate::state::Compatibility;
use crate::state::{ContextName, State, Subject};

/// What a call needs to know besides the state.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The cluster's ACLs. `None` allows everything.
    pub authorizer: Option<Authorizer<'a>>,
    /// The id of the cluster.
    pub cluster_id: &'a str,
    /// The timestamp of a version that is registered.
    pub now: WallMs,
    /// The level where no configuration sets one.
    pub default_compatibility: Compatibility,
    /// The lowest new schema id. A lost cluster may have assigned those below.
    pub id_floor: i32,
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The keys and values to append to the topic in one batch. Empty for a read and for every error.
    pub records: Vec<(Bytes, Option<Bytes>)>,
    /// The response, once the records are committed.
    pub response: Response,
}

/// A request that fits the API.
#[derive(Clone, Debug)]
pub struct Call {
    operation: Op,
    arguments: Arguments,
    /// The scope that names are relative to: the context in a path that starts with `/contexts/NAME/`.
    base: Subject,
    /// Whether the path starts so, which it may also do for the default context.
    has_context: bool,
    body: Body,
    caller: Caller,
    media_type: &'static str,
}

impl Call {
    /// Checks a request's route, media types, parameters and body.
    ///
    /// # Errors
    /// The response for a request that does not fit.
    pub fn parse(mut request: Request) -> Result<Self, Response> {
        let context = strip_context(&mut request.path).map_err(|failure| failure.response(MEDIA_TYPES[0]))?;
        let has_context = context.is_some();
        let base = context.unwrap_or_default().scope();
        let resolved = API
            .resolve(&request)
            .map_err(|failure| failure.response(|status, message| error(status, status.into(), message)))?;
        let operation = resolved.operation;
        let media_type = resolved.media_type;
        let body = Body::parse(operation, &request.body).map_err(|failure| failure.response(media_type))?;
        Ok(Self {
            operation,
            arguments: resolved.arguments,
            base,
            has_context,
            body,
            caller: request.caller,
            media_type,
        })
    }

    /// Whether a decision on this call can have records.
    pub fn is_write(&self) -> bool {
        self.operation.is_write()
    }

    /// Whether the response does not depend on the state being up to date: for a static route, a denial, and a lookup
    /// by id or GUID that finds its schema.
    pub fn is_answered_early(&self, state: &State, context: &Context<'_>) -> bool {
        let handler = Handler { call: self, state, context };
        handler.authorize_named_subject().is_err() || handler.is_answered_early()
    }

    /// Whether a stale state may answer while the topic is unavailable: for a lookup by id that finds its schema under
    /// another subject, in a registry without contexts.
    pub(crate) fn is_answered_in_outage(&self, state: &State, context: &Context<'_>) -> bool {
        let handler = Handler { call: self, state, context };
        matches!(self.operation, Op::SchemaById | Op::TextById)
            && handler.find_by_id().is_ok()
            && state.contexts().len() == 1
    }

    /// Decides the call on a state that is up to date.
    pub fn decide(&self, state: &State, cache: &mut Cache, context: &Context<'_>) -> Decision {
        self.try_decide(state, cache, context, &|_| true).expect("nothing interrupts it")
    }

    /// As [`Self::decide`], but gives up once `may_continue` returns false. That is asked before each schema is parsed
    /// or compared, with the bytes of text up to and including that schema.
    pub(crate) fn try_decide(
        &self,
        state: &State,
        cache: &mut Cache,
        context: &Context<'_>,
        may_continue: &dyn Fn(usize) -> bool,
    ) -> Option<Decision> {
        let handler = Handler { call: self, state, context };
        let mut loader = Loader::interruptible(state, cache, may_continue);
        let mut changes = Changes::new(state);
        let decision = handler
            .handle(&mut loader, &mut changes)
            .and_then(|response| Ok(Decision { records: changes.finish()?, response }))
            .unwrap_or_else(|failure| Decision { records: Vec::new(), response: failure.response(self.media_type) });
        (!loader.is_interrupted()).then_some(decision)
    }
}

/// An error in the API's shape.
pub fn error(status: u16, error_code: u32, message: &str) -> Response {
    Failure::new(status, error_code, message).response(MEDIA_TYPES[0])
}

/// Removes `/contexts/NAME` from the start of a longer path. Clients select a context with such a base URL.
fn strip_context(path: &mut String) -> Result<Option<ContextName>, Failure> {
    let parts = path.strip_prefix("/contexts/").and_then(|rest| rest.split_once('/'));
    let Some((name, rest)) = parts.filter(|(_, rest)| !rest.is_empty()) else { return Ok(None) };
    let name = percent::decode(name).map_err(|error| Failure::new(400, 400, format_args!("the context {error}")))?;
    *path = format!("/{rest}");
    parse_context(&name).map(Some)
}

fn parse_context(name: &str) -> Result<ContextName, Failure> {
    ContextName::parse(name).ok_or_else(|| Failure::invalid_subject(format_args!("the context '{name}' has a colon")))
}

type Outcome = Result<Response, Failure>;

/// One call on one state. The modules beside this one add the operations.
#[derive(Clone, Copy)]
struct Handler<'a> {
    call: &'a Call,
    state: &'a State,
    context: &'a Context<'a>,
}

impl Handler<'_> {
    fn handle(self, loader: &mut Loader<'_>, changes: &mut Changes<'_>) -> Outcome {
        self.authorize_named_subject()?;
        match self.call.operation {
            Op::Root | Op::PostRoot => self.ok(&json!({})),
            Op::OpenApi => self.ok(&API.openapi()),
            Op::ClusterId => self.cluster_id(),
            Op::ServerVersion => self.ok(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "unknown"})),
            Op::SchemaTypes => self.ok(&SchemaType::ALL.map(SchemaType::name)),
            Op::ListSchemas => self.list_schemas(),
            Op::SchemaById => self.schema_by_id(loader),
            Op::TextById => self.text(self.find_by_id()?, loader),
            Op::SubjectsById => self.subjects_by_id(),
            Op::VersionsById => self.versions_by_id(),
            Op::SchemaByGuid => self.schema_by_guid(loader),
            Op::IdsByGuid => self.ids_by_guid(),
            Op::ListSubjects => self.list_subjects(),
            Op::ListVersions => self.list_versions(),
            Op::GetVersion => self.version(self.find_version()?, loader),
            Op::GetVersionText => self.text(self.find_version()?, loader),
            Op::ReferencedBy => self.referenced_by(),
            Op::LatestWithMetadata => self.latest_with_metadata(loader),
            Op::LookUp => self.look_up(loader),
            Op::Register => self.register(loader, changes),
            Op::DeleteSubject => self.delete_subject(changes),
            Op::DeleteVersion => self.delete_version(changes),
            Op::CheckSubject | Op::CheckVersion => self.check_compatibility(loader),
            Op::GetGlobalConfig | Op::GetConfig => self.config(),
            Op::SetGlobalConfig | Op::SetConfig => self.set_config(changes),
            Op::DeleteGlobalConfig | Op::DeleteConfig => self.delete_config(changes),
            Op::GetGlobalMode | Op::GetMode => self.mode(),
            Op::SetGlobalMode | Op::SetMode => self.set_mode(changes),
            Op::DeleteGlobalMode | Op::DeleteMode => self.delete_mode(changes),
            Op::ListContexts => self.list_contexts(),
            Op::DeleteContext => self.delete_context(changes),
        }
    }

    fn is_answered_early(self) -> bool {
        let operation = self.call.operation;
        operation.is_static()
            || (matches!(operation, Op::SchemaById | Op::TextById) && self.has_id_where_named())
            || (operation == Op::SchemaByGuid && self.find_by_guid().is_ok())
    }

    fn cluster_id(self) -> Outcome {
        let id = self.context.cluster_id;
        let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
        self.ok(&json!({"id": id, "scope": {"path": [], "clusters": clusters}}))
    }

    /// The subject or scope as the request names it; without one, the context in its path, or the whole registry.
    fn named_subject(self) -> Subject {
        self.call.base.resolve(self.call.arguments.text("subject").unwrap_or_default())
    }

    fn flag(self, name: &str) -> bool {
        self.call.arguments.flag(name)
    }

    /// The items that `offset` and `limit` select. A negative limit is none.
    fn page<T>(self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        let count = |name| self.call.arguments.integer(name).and_then(|count| usize::try_from(count).ok());
        items.into_iter().skip(count("offset").unwrap_or(0)).take(count("limit").unwrap_or(usize::MAX))
    }

    fn ok_page<T: Serialize>(self, items: impl IntoIterator<Item = T>) -> Outcome {
        self.ok(&self.page(items).collect::<Vec<_>>())
    }

    fn ok(self, body: &impl Serialize) -> Outcome {
        Ok(Response::json(200, self.call.media_type, body))
    }
}

#[cfg(test)]
mod tests;
