//! Requests to the registry, and what their failures mean for a task.

mod permissions;
mod servers;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_connect_api::{
    Access, AclOperation, Config, Error, ErrorKind, Permit, Result, Setup, WarningKind, Warnings, with_prefix,
};
use highwater_connect_net::http::{self, Client, HeaderMap, HeaderValue, Limits, Request, StatusCode, Uri, header};
use highwater_connect_net::{Authorization, Grant};
use highwater_formats::CLOSURE_BYTES_MAX;
use highwater_formats::framing::SchemaRef;
use highwater_formats::registry_client::{
    Call, Closure, Definition, ErrorCode, MEDIA_TYPE, RegistryError, Resolver, RulesSearch,
};
use highwater_http::Method;
use serde::de::DeserializeOwned;

use self::servers::Servers;

/// The subject's or the registry's mode allows no registration.
const OPERATION_NOT_PERMITTED: ErrorCode = ErrorCode(42205);
/// After this long, a wait for the registry is reported.
const WARNING_DELAY: Duration = Duration::from_secs(5);
/// The longest wait for a repeated look at encryption rules, and the time without any after one has failed.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(30);
const WARNING_SUBJECT: &str = "schema registry";

pub(super) struct Registry {
    client: Client,
    servers: Arc<Servers>,
    headers: HeaderMap,
    authorization: Authorization,
    limits: Limits,
    permit: Permit,
    warnings: Warnings,
    /// When a repeated look at encryption rules has last failed.
    failed_at: Option<Instant>,
}

impl Registry {
    pub(super) fn new(Setup { config, access, permit, warnings, .. }: &Setup) -> Result<Self> {
        let urls = config.list("schema.registry.url").into_iter().map(|url| http::parse_url(access, url));
        let urls = urls.collect::<Result<Vec<_>>>().map_err(|error| error.about("schema.registry.url"))?;
        let first = urls.first().ok_or_else(|| Error::config("schema.registry.url: is required"))?;

        let mut ssl_keys = with_prefix(config.properties(), "schema.registry.");
        ssl_keys.retain(|key, _| key.starts_with("ssl."));
        let timeout = Duration::from_millis(config.integer("http.read.timeout.ms"));
        Ok(Self {
            client: Client::new(access.clone(), &ssl_keys)?,
            headers: headers(config)?,
            authorization: authorization(config, access, first)?,
            servers: Servers::shared(urls.iter().map(base).collect()),
            limits: Limits { timeout, response_bytes_max: CLOSURE_BYTES_MAX },
            permit: permit.clone(),
            warnings: warnings.clone(),
            failed_at: None,
        })
    }

    pub(super) async fn send<R: DeserializeOwned>(&mut self, call: &Call<R>) -> Result<R> {
        let response = self.request(call.method, &call.target, call.body.as_deref().unwrap_or_default()).await?;
        let (head, body) = response.into_parts();
        let response = highwater_http::Response::new(head.status.as_u16(), MEDIA_TYPE, body);
        call.read(&response).map_err(|error| classify(head.status, &error))
    }

    /// Runs a [`RulesSearch`]. A topic need not have a subject that may be read.
    pub(super) async fn has_encryption_rules(&mut self, subject: &str, id: Option<i32>) -> Result<bool> {
        let mut search = RulesSearch::new(subject, id);
        while let Some(call) = search.next_call() {
            match self.send(&call).await {
                Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
                response => search.handle_response(&response.unwrap_or_default()),
            }
        }
        Ok(search.has_found())
    }

    /// The same for a writer that has its schema, and that an outage must hardly delay.
    pub(super) async fn has_gained_encryption_rules(&mut self, subject: &str, id: Option<i32>) -> bool {
        if self.failed_at.is_some_and(|failed_at| failed_at.elapsed() < PAUSE_AFTER_FAILURE) {
            return false;
        }
        if let Ok(Ok(has_rules)) = tokio::time::timeout(RECHECK_TIMEOUT, self.has_encryption_rules(subject, id)).await {
            return has_rules;
        }

        self.failed_at = Some(Instant::now());
        self.warnings.clear(WarningKind::StalledInput, WARNING_SUBJECT);
        false
    }

    /// Shows `stalled_input` during a long wait. After a failure it stays, since the worker may retry for long.
    async fn request(&mut self, method: Method, target: &str, body: &[u8]) -> Result<http::Response<Bytes>> {
        let warnings = self.warnings.clone();
        let warn = |message: &str| warnings.raise(WarningKind::StalledInput, WARNING_SUBJECT, message);

        let mut pending = pin!(self.exchange_with_valid_token(method, target, body));
        let outcome = match tokio::time::timeout(WARNING_DELAY, &mut pending).await {
            Ok(outcome) => outcome,
            Err(_) => {
                warn(&format!("the schema registry has not responded for more than {WARNING_DELAY:?}"));
                pending.await
            }
        };

        match &outcome {
            Err(error) if error.kind == ErrorKind::Unavailable => warn(&error.cause),
            Ok(response) if http::is_transient(response.status()) => {
                warn(&format!("the schema registry responded with {}", response.status()));
            }
            Ok(_) | Err(_) => warnings.clear(WarningKind::StalledInput, WARNING_SUBJECT),
        }
        outcome
    }

    async fn exchange_with_valid_token(
        &mut self,
        method: Method,
        target: &str,
        body: &[u8],
    ) -> Result<http::Response<Bytes>> {
        let mut response = self.exchange(method, target, body).await;
        if response.as_ref().is_ok_and(|response| response.status() == StatusCode::UNAUTHORIZED)
            && self.authorization.discard_token()
        {
            response = self.exchange(method, target, body).await;
        }

        response.map_err(|error| error.about("the schema registry"))
    }

    pub(super) async fn resolve(&mut self, definition: Definition) -> Result<Closure> {
        let mut resolver = Resolver::new(definition);
        while let Some(call) = resolver.next_call().map_err(Error::data)? {
            let version = self.send(&call).await?;
            self.authorize(AclOperation::Describe, &version.subject).await?;
            resolver.handle_response(version).map_err(Error::data)?;
        }
        Ok(resolver.finish())
    }

    /// The schema that a record of `subject` names.
    pub(super) async fn schema(&mut self, schema: SchemaRef, subject: &str) -> Result<Definition> {
        let definition = self.send(&Call::schema_in(schema, subject)).await?;
        self.authorize_schema(schema, subject).await?;
        if !definition.has_relative_references() {
            return Ok(definition);
        }
        Ok(definition.located(&self.send(&Call::locations(schema, subject)).await?))
    }

    async fn exchange(&mut self, method: Method, target: &str, body: &[u8]) -> Result<http::Response<Bytes>> {
        let mut headers = self.headers.clone();
        self.authorization.apply(&self.client, &mut headers).await?;

        let send = async |url: &str, method: Method, target: &str, body: &[u8]| -> Result<http::Response<Bytes>> {
            let request = Request::builder().method(method.name()).uri(format!("{url}{target}"));
            let mut request = request.body(body.to_vec().into()).map_err(Error::data)?;
            request.headers_mut().clone_from(&headers);
            self.client.send(request, self.limits).await
        };
        if method == Method::Get || self.servers.is_single() {
            return self.servers.hedge(async |url| send(url, method, target, body).await).await;
        }

        self.servers.hedge(async |url| send(url, Method::Get, "/", &[]).await).await?;
        self.servers.try_in_turn(async |url| send(url, method, target, body).await).await
    }
}

fn classify(status: StatusCode, error: &RegistryError) -> Error {
    let cause = format!("the schema registry: {error}");
    match (status, error.code()) {
        _ if http::is_transient(status) => Error::unavailable(cause),
        (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => {
            Error::config(format_args!("the schema registry responded with {status}"))
                .with_remedy("Check the converter's credentials, and their permissions for the subject.")
        }
        (_, Some(ErrorCode::SUBJECT_NOT_FOUND)) => {
            Error::data(cause).with_remedy("Register the schema, or set auto.register.schemas to true.")
        }
        (_, Some(ErrorCode::SCHEMA_NOT_FOUND | ErrorCode::VERSION_NOT_FOUND)) => Error::data(cause)
            .with_remedy("Check that schema.registry.url is the registry that has the topic's schemas."),
        (_, Some(OPERATION_NOT_PERMITTED)) => {
            Error::config(cause).with_remedy("Change the registry's mode, or set auto.register.schemas to false.")
        }
        (StatusCode::CONFLICT, Some(_)) => {
            Error::data(cause).with_remedy("Undo the schema change, or relax the subject's compatibility level.")
        }
        (StatusCode::UNPROCESSABLE_ENTITY, Some(_)) => Error::data(cause),
        _ => Error::config(cause).with_remedy("Check schema.registry.url."),
    }
}

fn base(url: &Uri) -> String {
    let server = url.authority().and_then(|authority| authority.as_str().rsplit('@').next()).unwrap_or_default();
    format!("{}://{server}{}", url.scheme_str().unwrap_or_default(), url.path().trim_end_matches('/'))
}

fn headers(config: &Config) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
    for (key, name) in [
        ("bearer.auth.logical.cluster", "target-sr-cluster"),
        ("bearer.auth.identity.pool.id", "confluent-identity-pool-id"),
    ] {
        if let Some(value) = config.optional(key).filter(|value| !value.is_empty()) {
            headers.insert(name, value.parse().map_err(|error| Error::config(error).about(key))?);
        }
    }
    Ok(headers)
}

fn authorization(config: &Config, access: &Access, url: &Uri) -> Result<Authorization> {
    let given = |key| config.optional(key).filter(|value| !value.is_empty());
    let required =
        |key| given(key).ok_or_else(|| Error::config(format_args!("{key}: is required for these credentials")));

    if config.string("bearer.auth.credentials.source") == "OAUTHBEARER" {
        let scope = given("bearer.auth.scope").map(|scope| ("scope", scope));
        let form = [("grant_type", "client_credentials")].into_iter().chain(scope);
        return Ok(Authorization::oauth(Grant {
            url: http::parse_url(access, required("bearer.auth.issuer.endpoint.url")?)?,
            client: Some((required("bearer.auth.client.id")?.into(), required("bearer.auth.client.secret")?.into())),
            form: form.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            token_field: "access_token".to_owned(),
        }));
    }
    if let Some(token) = given("bearer.auth.token") {
        return Authorization::bearer(token);
    }

    if config.string("basic.auth.credentials.source") == "USER_INFO" {
        return required("basic.auth.user.info").map(Authorization::basic);
    }

    let Some((user_info, _)) = url.authority().and_then(|authority| authority.as_str().rsplit_once('@')) else {
        return Ok(Authorization::default());
    };
    let user_info = highwater_http::percent::decode(user_info)
        .map_err(|error| Error::config(format_args!("schema.registry.url: the user information {error}")))?;
    Ok(Authorization::basic(&user_info))
}
