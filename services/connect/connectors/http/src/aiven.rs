//! The configuration keys of Aiven's HTTP sink connector, and their translation into this sink's settings.

use std::time::Duration;

use highwater_connect_api::KeyType::{Boolean, Choice, Password};
use highwater_connect_api::{Access, Config, Description, Key, KeyType, Problem, with_prefix};
use highwater_connect_converters::json::DecimalFormat;
use highwater_connect_net::Authorization;
use highwater_connect_net::http::{Method, header};

use crate::body::{Format, Layout};
use crate::settings::{self, Checked, OAuthKeys, Rejected, Settings, Tombstones, Transport, given, required};
use crate::url::UrlTemplate;

const TEXT: KeyType = KeyType::String;

const KEYS: &[Key] = &[
    Key::new("http.url", TEXT, "The URL to post to. Its path and query may have `${topic}`, `${key}` and `${FIELD}`.")
        .required(),
    Key::new("http.authorization.type", Choice(&["none", "static", "oauth2"]), "How requests are authorized.")
        .default("none"),
    Key::new("http.headers.authorization", Password, "The `Authorization` header, for `static`."),
    Key::new("http.headers.content.type", TEXT, "The `Content-Type` header."),
    Key::new("http.headers.additional", Password, "More headers, as `name:value` with commas between them."),
    Key::new("http.timeout", settings::POSITIVE, "Seconds that one request may take.").default("30"),
    Key::new("http.ssl.truststore.password", Password, "The password of the truststore."),
    Key::new("http.ssl.keystore.password", Password, "The password of the keystore."),
    Key::new("http.ssl.key.password", Password, "The password of the private key."),
    Key::new("http.ssl.keystore.key", Password, "The private key in PEM."),
    Key::ignored("http.ssl.trust.all.certs", "Certificates are always verified. Put a private CA in the truststore."),
    Key::new("http.ssl.*", TEXT, "Kafka's other `ssl.*` keys, such as `http.ssl.truststore.location`."),
    Key::new("oauth2.access.token.url", TEXT, "The token endpoint, for `oauth2`."),
    Key::new("oauth2.client.id", TEXT, "The client's id at the token endpoint."),
    Key::new("oauth2.client.secret", Password, "The client's secret at the token endpoint."),
    Key::new("oauth2.client.scope", TEXT, "The scope to request."),
    Key::new(
        "oauth2.client.authorization.mode",
        Choice(&["header", "url"]),
        "Whether the id and the secret are sent by basic authentication or as parameters of the form.",
    )
    .default("header"),
    Key::new("oauth2.grant.type", TEXT, "The grant type.").default("client_credentials"),
    Key::new("oauth2.request.grant.type.property", TEXT, "The parameter for the grant type.").default("grant_type"),
    Key::new("oauth2.request.client.id.property", TEXT, "The parameter for the id.").default("client_id"),
    Key::new("oauth2.request.client.secret.property", TEXT, "The parameter for the secret.").default("client_secret"),
    Key::new("oauth2.response.token.property", TEXT, "The field of the response that has the token.")
        .default("access_token"),
    Key::new("batching.enabled", Boolean, "Whether a request may have several records of a partition.")
        .default("false"),
    Key::new("batch.max.size", settings::BATCH_SIZE, "The most records in one request.").default("500"),
    settings::BATCH_MAX_BYTES,
    Key::new("batch.prefix", TEXT, r"The text before a batch. In these three keys, `\n`, `\r` and `\t` are escapes."),
    Key::new("batch.separator", TEXT, "The text between the records of a batch.").default(r"\n"),
    Key::new("batch.suffix", TEXT, "The text after a batch.").default(r"\n"),
    Key::new("decimal.format", Choice(&["BASE64", "NUMERIC"]), "How a decimal is written in JSON.").default("BASE64"),
    settings::MAX_RETRIES.default("1"),
    settings::RETRY_BACKOFF,
    Key::ignored("kafka.retry.backoff.ms", "The worker restarts a failed task with its own backoff."),
    settings::PROXY,
];

pub(crate) const DESCRIPTION: Description = Description {
    classes: &["io.aiven.kafka.connect.http.HttpSinkConnector"],
    summary: "Posts the values of records to an HTTP endpoint, at least once and with an idempotency key.",
    keys: KEYS,
};

pub(crate) fn settings(config: &Config, access: &Access) -> Checked<Settings> {
    let is_numeric = config.string("decimal.format") == "NUMERIC";
    Ok(Settings {
        url: UrlTemplate::new(config, "http.url", access)?,
        method: Method::POST,
        format: Format::Plain(if is_numeric { DecimalFormat::Numeric } else { DecimalFormat::Base64 }),
        layout: layout(config),
        tombstones: Tombstones::Reject,
        rejected: Rejected::Report,
        transport: transport(config, access)?,
    })
}

fn layout(config: &Config) -> Layout {
    let is_batching = config.boolean("batching.enabled");
    let text = |key| {
        let text = if is_batching { settings::untrimmed(config, key) } else { "" };
        text.replace(r"\n", "\n").replace(r"\r", "\r").replace(r"\t", "\t")
    };
    Layout {
        records_max: if is_batching { config.integer("batch.max.size") } else { 1 },
        bytes_max: config.integer("batch.max.bytes"),
        prefix: text("batch.prefix"),
        separator: text("batch.separator"),
        suffix: text("batch.suffix"),
    }
}

fn transport(config: &Config, access: &Access) -> Checked<Transport> {
    let mut headers = settings::headers("http.headers.additional", config.list("http.headers.additional").into_iter())?;
    if let Some(content_type) = given(config, "http.headers.content.type") {
        let value = content_type.parse().map_err(|error| Problem::new("http.headers.content.type", error))?;
        headers.insert(header::CONTENT_TYPE, value);
    }
    let mut ssl_keys = with_prefix(config.properties(), "http.");
    ssl_keys.retain(|key, _| key.starts_with("ssl.") && key != "ssl.trust.all.certs");
    Ok(Transport {
        headers,
        authorization: authorization(config, access)?,
        ssl_keys,
        timeout: Duration::from_secs(config.integer("http.timeout")),
        retries_max: config.integer("max.retries"),
        backoff: Duration::from_millis(config.integer("retry.backoff.ms")),
        also_retried: Vec::new(),
    })
}

fn authorization(config: &Config, access: &Access) -> Checked<Authorization> {
    const STATIC: &str = "http.headers.authorization";
    match config.string("http.authorization.type") {
        "static" => Authorization::fixed(required(config, STATIC)?).map_err(|error| Problem::new(STATIC, error)),
        _ if given(config, STATIC).is_some() => Err(Problem::new(STATIC, "needs http.authorization.type=static")),
        "oauth2" => {
            let keys = OAuthKeys {
                url_key: "oauth2.access.token.url",
                mode_key: "oauth2.client.authorization.mode",
                token_field_key: "oauth2.response.token.property",
                grant: (config.string("oauth2.request.grant.type.property"), config.string("oauth2.grant.type")),
                id_parameter: config.string("oauth2.request.client.id.property"),
                secret_parameter: config.string("oauth2.request.client.secret.property"),
            };
            keys.authorization(config, access)
        }
        _ => Ok(Authorization::default()),
    }
}
