//! The parsed configuration of the HTTP sink.
//!
//! The sink accepts the configuration keys of Aiven's connector and those of Confluent's. The modules `aiven` and
//! `confluent` each turn their keys into [`Settings`], with the shared keys and parsing functions that are here.

use std::ops::RangeInclusive;
use std::time::Duration;

use highwater_connect_api::{Access, Config, Key, KeyType, Problem, Properties};
use highwater_connect_net::http::{self, HeaderMap, HeaderName, HeaderValue, Method, header};
use highwater_connect_net::{Authorization, Grant};

use crate::body::{Format, Layout};
use crate::url::UrlTemplate;

/// A parsed value, or what is wrong with a configuration key.
pub(crate) type Checked<T> = Result<T, Problem>;

// The types of integer keys, with their lowest and highest values.
pub(crate) const BATCH_SIZE: KeyType = KeyType::Integer(1, 1_000_000);
pub(crate) const COUNT: KeyType = KeyType::Integer(0, i32::MAX as i64);
pub(crate) const POSITIVE: KeyType = KeyType::Integer(1, i32::MAX as i64);

pub(crate) const BATCH_MAX_BYTES: Key =
    Key::new("batch.max.bytes", POSITIVE, "The most bytes of records in one request. A larger record is sent alone.")
        .default("4194304");
pub(crate) const RETRY_BACKOFF: Key = Key::new(
    "retry.backoff.ms",
    COUNT,
    "The time before the first retry. It doubles up to a minute, and a longer `Retry-After` takes precedence.",
)
.default("3000");
pub(crate) const MAX_RETRIES: Key = Key::new(
    "max.retries",
    COUNT,
    "How often a request is repeated after a timeout or a status of 408, 425, 429 or 5xx. Then the task restarts.",
);
pub(crate) const PROXY: Key = Key::ignored("http.proxy.host", "Let the worker reach the endpoint directly.");

pub(crate) struct Settings {
    pub url: UrlTemplate,
    pub method: Method,
    /// How the value of one record is written.
    pub format: Format,
    /// How records are batched into the body of a request.
    pub layout: Layout,
    pub tombstones: Tombstones,
    pub rejected: Rejected,
    pub transport: Transport,
}

/// How a request is sent.
pub(crate) struct Transport {
    pub headers: HeaderMap,
    pub authorization: Authorization,
    /// Kafka's `ssl.*` keys.
    pub ssl_keys: Properties,
    pub timeout: Duration,
    pub retries_max: u32,
    pub backoff: Duration,
    /// The statuses that are retried although they are not transient.
    pub also_retried: Vec<RangeInclusive<u16>>,
}

/// What becomes of a record whose value is null.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tombstones {
    /// It counts as a record that cannot be sent: see [`Rejected`].
    Reject,
    Ignore,
    /// It is skipped and logged.
    Log,
    /// It becomes a `DELETE` request without a body.
    Delete,
}

/// What becomes of a record that cannot be sent, or that the endpoint rejects.
#[derive(Clone, Copy)]
pub(crate) enum Rejected {
    /// `errors.tolerance` decides.
    Report,
    Log,
    Ignore,
}

/// The value of a key, unless it is empty.
pub(crate) fn given<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

/// The value of a key that the kind of authorization needs.
pub(crate) fn required<'a>(config: &'a Config, key: &str) -> Checked<&'a str> {
    given(config, key).ok_or_else(|| Problem::new(key, "is required for this kind of authorization"))
}

/// Headers from `name:value` items. Errors leave the values out, since they may be secrets.
pub(crate) fn headers<'a>(key: &str, items: impl Iterator<Item = &'a str>) -> Checked<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (item, number) in items.filter(|item| !item.trim().is_empty()).zip(1..) {
        let Some((name, mut value)) = parse_header(item) else {
            return Err(Problem::new(key, format_args!("item {number} is not a valid name:value")));
        };

        let is_reserved =
            [header::CONTENT_LENGTH, header::TRANSFER_ENCODING, crate::sink::IDEMPOTENCY_KEY].contains(&name);
        if is_reserved {
            return Err(Problem::new(key, format_args!("the connector sets {name} itself")));
        }
        value.set_sensitive(true);
        headers.try_append(name, value).map_err(|error| Problem::new(key, error))?;
    }
    Ok(headers)
}

fn parse_header(item: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = item.split_once(':')?;
    Some((name.trim().parse().ok()?, value.trim().parse().ok()?))
}

/// The names in which Aiven's and Confluent's connectors differ for OAuth 2.0's client credentials grant.
pub(crate) struct OAuthKeys<'a> {
    /// The configuration key for the URL of the token endpoint.
    pub url_key: &'static str,
    /// The configuration key that says whether the client's id and secret go into a header or into the form.
    pub mode_key: &'static str,
    /// The configuration key that names the field of the response with the token.
    pub token_field_key: &'static str,
    /// The name and the value of the form parameter for the grant type.
    pub grant: (&'a str, &'a str),
    /// The name of the form parameter for the client's id.
    pub id_parameter: &'a str,
    /// The name of the form parameter for the client's secret.
    pub secret_parameter: &'a str,
}

impl OAuthKeys<'_> {
    pub(crate) fn authorization(&self, config: &Config, access: &Access) -> Checked<Authorization> {
        let url = http::parse_url(access, required(config, self.url_key)?)
            .map_err(|error| Problem::new(self.url_key, error))?;
        let id = required(config, "oauth2.client.id")?;
        let secret = required(config, "oauth2.client.secret")?;

        let is_in_header = config.string(self.mode_key) == "header";
        let mut form = vec![self.grant];
        if let Some(scope) = given(config, "oauth2.client.scope") {
            form.push(("scope", scope));
        }
        if !is_in_header {
            form.extend([(self.id_parameter, id), (self.secret_parameter, secret)]);
        }

        Ok(Authorization::oauth(Grant {
            url,
            client: is_in_header.then(|| (id.to_owned(), secret.to_owned())),
            form: form.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            token_field: config.string(self.token_field_key).to_owned(),
        }))
    }
}

/// The value of a key as it was written, or its default. [`Config`] trims values, which would change a separator.
pub(crate) fn untrimmed<'a>(config: &'a Config, key: &str) -> &'a str {
    config.properties().get(key).map(String::as_str).or_else(|| config.optional(key)).unwrap_or_default()
}
