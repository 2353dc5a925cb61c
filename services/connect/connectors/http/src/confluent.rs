//! The documented keys of Confluent's HTTP sink connector, and their translation into this sink's settings.

use std::ops::RangeInclusive;
use std::time::Duration;

use highwater_connect_api::KeyType::{Boolean, Choice, List, Password};
use highwater_connect_api::{Access, Config, Description, Key, KeyType, Problem, with_prefix};
use highwater_connect_net::Authorization;
use highwater_connect_net::http::{HeaderValue, header};

use crate::body::{Format, Layout};
use crate::settings::{self, Checked, OAuthKeys, Rejected, Settings, Tombstones, Transport, given, required};
use crate::url::UrlTemplate;

const TEXT: KeyType = KeyType::String;

const KEYS: &[Key] = &[
    Key::new(
        "http.api.url",
        TEXT,
        "The URL to send to. Its path and query may have `${topic}`, `${key}` and `${FIELD}`.",
    )
    .required(),
    Key::new("request.method", Choice(&["POST", "PUT", "PATCH"]), "The HTTP method.").default("POST"),
    Key::new(
        "request.body.format",
        Choice(&["string", "json"]),
        "Whether a value is written as Java's `toString` prints it, or as JSON without a schema.",
    )
    .default("string"),
    Key::new("headers", Password, "Headers, as `name:value` with `header.separator` between them."),
    Key::new("sensitive.headers", Password, "More headers in the same form. They replace `headers` of the same name."),
    Key::new("header.separator", TEXT, "The text between two headers.").default("|"),
    Key::new(
        "behavior.on.null.values",
        Choice(&["ignore", "log", "delete", "fail"]),
        "Whether a tombstone is skipped, skipped and logged, sent as a DELETE request, or rejected.",
    )
    .default("ignore"),
    Key::new(
        "behavior.on.error",
        Choice(&["fail", "log", "ignore"]),
        "With `fail`, a rejected record follows `errors.tolerance`. Otherwise it is skipped, and is no dead letter.",
    )
    .default("fail"),
    Key::new("batch.max.size", settings::BATCH_SIZE, "The most records in one request.").default("1"),
    settings::BATCH_MAX_BYTES,
    Key::new("batch.prefix", TEXT, "The text before the records of a request."),
    Key::new("batch.separator", TEXT, "The text between the records of a request.").default(","),
    Key::new("batch.suffix", TEXT, "The text after the records of a request."),
    Key::new(
        "batch.json.as.array",
        Boolean,
        "With `json`, whether the records of a request are an array, even if it is one.",
    )
    .default("true"),
    Key::new("auth.type", Choice(&["NONE", "BASIC", "OAUTH2"]), "How requests are authorized.").default("NONE"),
    Key::new("connection.user", TEXT, "The user, for `BASIC`."),
    Key::new("connection.password", Password, "The password, for `BASIC`."),
    Key::new("oauth2.token.url", TEXT, "The token endpoint, for `OAUTH2`."),
    Key::new("oauth2.client.id", TEXT, "The client's id at the token endpoint."),
    Key::new("oauth2.client.secret", Password, "The client's secret at the token endpoint."),
    Key::new("oauth2.client.scope", TEXT, "The scope to request.").default("any"),
    Key::new(
        "oauth2.client.auth.mode",
        Choice(&["header", "url"]),
        "Whether the id and the secret are sent by basic authentication or as parameters of the form.",
    )
    .default("header"),
    Key::new("oauth2.token.property", TEXT, "The field of the response that has the token.").default("access_token"),
    Key::new("oauth2.jwt.enabled", Choice(&["false"]), "The grant with a signed JWT is not supported."),
    Key::new("ssl.enabled", Boolean, "Whether the URL must start with `https://`.").default("false"),
    Key::new("https.ssl.truststore.password", Password, "The password of the truststore."),
    Key::new("https.ssl.keystore.password", Password, "The password of the keystore."),
    Key::new("https.ssl.key.password", Password, "The password of the private key."),
    Key::new("https.ssl.keystore.key", Password, "The private key in PEM."),
    Key::new("https.ssl.*", TEXT, "Kafka's other `ssl.*` keys, such as `https.ssl.truststore.location`."),
    Key::new(
        "https.host.verifier.enabled",
        Boolean,
        "With `true`, no other key turns off the check of the host's name.",
    ),
    Key::new("http.request.timeout.ms", settings::POSITIVE, "How long one request may take.").default("30000"),
    settings::MAX_RETRIES.default("10"),
    settings::RETRY_BACKOFF,
    Key::new("retry.on.status.codes", List, "More statuses to retry, such as `404,409-412` or `400-`."),
    Key::ignored("http.connect.timeout.ms", "Connecting may take 10 seconds."),
    Key::ignored("retry.backoff.policy", "The backoff is always exponential."),
    Key::ignored("batch.key.pattern", "A batch is always of one partition and one URL."),
    Key::ignored("reporter.*", "Responses are not written to topics. Rejected records go to the dead-letter topic.")
        .aliases(&["report.errors.as"]),
    Key::ignored("confluent.*", "No licence is needed."),
    Key::unsupported("regex.patterns", "Mask fields with the transform `MaskField`."),
    Key::ignored("oauth2.client.headers", "The token endpoint gets only the client's id, secret and scope."),
    Key::ignored("ssl.*", "Put `https.` in front of the key."),
    Key::unsupported("csfle.enabled", "Fields are neither encrypted nor decrypted.").accepting(&["false"]),
    settings::PROXY,
];

pub(crate) const DESCRIPTION: Description = Description {
    classes: &["io.confluent.connect.http.HttpSinkConnector"],
    summary: "Sends the values of records to an HTTP endpoint, at least once and with an idempotency key.",
    keys: KEYS,
};

pub(crate) fn settings(config: &Config, access: &Access) -> Checked<Settings> {
    let url = UrlTemplate::new(config, "http.api.url", access)?;
    if config.boolean("ssl.enabled") && !url.is_https() {
        return Err(Problem::new("ssl.enabled", "needs an http.api.url that starts with https://"));
    }

    let format = if config.string("request.body.format") == "json" { Format::Json } else { Format::Text };
    Ok(Settings {
        url,
        method: config.string("request.method").parse().expect("every choice is a method"),
        format,
        layout: layout(config, format),
        tombstones: match config.string("behavior.on.null.values") {
            "ignore" => Tombstones::Ignore,
            "log" => Tombstones::Log,
            "delete" => Tombstones::Delete,
            _ => Tombstones::Reject,
        },
        rejected: match config.string("behavior.on.error") {
            "ignore" => Rejected::Ignore,
            "log" => Rejected::Log,
            _ => Rejected::Report,
        },
        transport: transport(config, access, format)?,
    })
}

fn layout(config: &Config, format: Format) -> Layout {
    let text = |key| settings::untrimmed(config, key);
    let is_array = format == Format::Json && config.boolean("batch.json.as.array");
    let (open, separator, close) = if is_array { ("[", ",", "]") } else { ("", text("batch.separator"), "") };
    Layout {
        records_max: config.integer("batch.max.size"),
        bytes_max: config.integer("batch.max.bytes"),
        prefix: [text("batch.prefix"), open].concat(),
        separator: separator.to_owned(),
        suffix: [close, text("batch.suffix")].concat(),
    }
}

fn transport(config: &Config, access: &Access, format: Format) -> Checked<Transport> {
    let separator = given(config, "header.separator").unwrap_or("|");
    let headers_of = |key| settings::headers(key, config.optional(key).unwrap_or_default().split(separator));
    let mut headers = headers_of("headers")?;
    headers.extend(headers_of("sensitive.headers")?);
    let content_type = if format == Format::Json { "application/json" } else { "text/plain; charset=UTF-8" };
    headers.entry(header::CONTENT_TYPE).or_insert(HeaderValue::from_static(content_type));
    let mut ssl_keys = with_prefix(config.properties(), "https.");
    ssl_keys.retain(|key, _| key.starts_with("ssl."));
    if config.boolean("https.host.verifier.enabled") {
        ssl_keys.remove("ssl.endpoint.identification.algorithm");
    }

    let also_retried = config.list("retry.on.status.codes").into_iter().map(statuses).collect::<Option<_>>();
    Ok(Transport {
        headers,
        authorization: authorization(config, access)?,
        ssl_keys,
        timeout: Duration::from_millis(config.integer("http.request.timeout.ms")),
        retries_max: config.integer("max.retries"),
        backoff: Duration::from_millis(config.integer("retry.backoff.ms")),
        also_retried: also_retried
            .ok_or_else(|| Problem::new("retry.on.status.codes", "must be statuses or ranges, such as 404,409-412"))?,
    })
}

fn statuses(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.trim().parse().ok()?..=if last.is_empty() { u16::MAX } else { last.trim().parse().ok()? })
}

fn authorization(config: &Config, access: &Access) -> Checked<Authorization> {
    match config.string("auth.type") {
        "BASIC" => {
            let password = config.optional("connection.password").unwrap_or_default();
            Ok(Authorization::basic(&format!("{}:{password}", required(config, "connection.user")?)))
        }
        "OAUTH2" => {
            let keys = OAuthKeys {
                url_key: "oauth2.token.url",
                mode_key: "oauth2.client.auth.mode",
                token_field_key: "oauth2.token.property",
                grant: ("grant_type", "client_credentials"),
                id_parameter: "client_id",
                secret_parameter: "client_secret",
            };
            keys.authorization(config, access)
        }
        _ => Ok(Authorization::default()),
    }
}
