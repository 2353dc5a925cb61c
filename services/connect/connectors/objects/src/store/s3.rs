//! A bucket of S3, or of a store that speaks its protocol.
//!
//! A configuration is *restricted* if the operator limits the files or hosts that it may name.
//!
//! Invariants:
//! * The client is always given credentials: without any, `object_store` would ask the cloud's metadata service.
//! * That service is asked only if the operator has enabled instance credentials.
//! * A restricted configuration never uses the access key in the worker's environment, nor sends the token of the
//!   worker's role to a host of its own choice.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_api::{Access, Config, Error, Problem, Properties, Result, with_prefix};
use highwater_connect_net::http::{Client, parse_url};
use highwater_s3::role::{self, RoleError};
use highwater_s3::{ErrorResponse, KEY_VARIABLES, access_key, find_cause, is_printable, is_url_part};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredentialProvider};
use object_store::client::HttpClient;
use object_store::path::Path;
use object_store::{
    BackoffConfig, ObjectStore, ObjectStoreExt, PutMode, RetryConfig, StaticCredentialProvider, UpdateVersion,
};

use super::transport::Transport;
use super::{Store, Version};
use crate::keys::nonempty;

const KEYS_REMEDY: &str = "Set aws.access.key.id and aws.secret.access.key.";

/// The address of a bucket.
pub(crate) struct Bucket {
    name: String,
    region: String,
    /// `None` for AWS.
    endpoint: Option<String>,
    is_path_style: bool,
}

type ReadVariable = Box<dyn Fn(&str) -> Option<String>>;

/// Where the worker's own credentials come from.
pub(super) struct Environment {
    variable: ReadVariable,
    /// The hosts that may be asked.
    services: Access,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        Self { variable: Box::new(|name| std::env::var(name).ok()), services: Access::OPERATOR }
    }

    /// The value of a variable, unless it is empty.
    fn variable(&self, name: &str) -> Option<String> {
        (self.variable)(name).filter(|value| !value.is_empty())
    }
}

impl Bucket {
    pub(super) fn new(config: &Config, access: &Access) -> std::result::Result<Self, Problem> {
        let name = url_part(config, "s3.bucket.name", "-._")?;
        let region = url_part(config, "s3.region", "-_")?;

        let is_path_style = config.boolean("s3.path.style.access.enabled");
        let prefix = if is_path_style { String::new() } else { format!("{name}.") };
        let endpoint = nonempty(config, "store.url").map(|url| endpoint(url, &prefix, access)).transpose();
        let endpoint = endpoint.map_err(|error| Problem::new("store.url", error))?;

        if nonempty(config, "aws.access.key.id").is_some() != nonempty(config, "aws.secret.access.key").is_some() {
            return Err(Problem::new("aws.access.key.id", "must be set together with aws.secret.access.key"));
        }

        // A malformed key must not fall back to the worker's own credentials.
        for key in ["aws.access.key.id", "aws.session.token"] {
            if nonempty(config, key).is_some_and(|value| !is_printable(value.trim())) {
                return Err(Problem::new(key, "must have only printable ASCII characters and no spaces"));
            }
        }
        Ok(Self { name, region, endpoint, is_path_style })
    }

    /// Creates the client of this bucket, without sending a request.
    pub(super) fn client(self, config: &Config, access: &Arc<Access>, environment: Environment) -> Result<S3> {
        let ssl_keys = with_prefix(config.properties(), "s3.ssl.").into_iter();
        let ssl_keys = ssl_keys.map(|(key, value)| (format!("ssl.{key}"), value)).collect();
        let client = Client::new(Arc::clone(access), &ssl_keys)?;

        let mut builder = self
            .builder(client)
            .with_credentials(self.credentials(config, access, environment)?)
            .with_virtual_hosted_style_request(!self.is_path_style)
            .with_disable_bulk_delete(true)
            .with_retry(retry_config(config));

        if let Some(endpoint) = &self.endpoint {
            builder = builder.with_endpoint(endpoint).with_allow_http(true);
        }
        if let Some(algorithm) = config.optional("s3.ssea.name") {
            builder = builder.with_config("aws_server_side_encryption".parse().map_err(Error::config)?, algorithm);
        }
        if let Some(key) = nonempty(config, "s3.sse.kms.key.id") {
            builder = builder.with_sse_kms_encryption(key);
        }

        let is_conditional = config.boolean("s3.conditional.writes");
        Ok(S3 { client: builder.build().map_err(Error::config)?, bucket: self.name, is_conditional })
    }

    fn builder(&self, client: Client) -> AmazonS3Builder {
        AmazonS3Builder::new()
            .with_bucket_name(&self.name)
            .with_region(&self.region)
            .with_http_connector(Transport(client))
    }

    fn credentials(&self, config: &Config, access: &Access, environment: Environment) -> Result<AwsCredentialProvider> {
        let variable = |name: &str| (!access.is_restricted()).then(|| environment.variable(name)).flatten();
        let configured = ["aws.access.key.id", "aws.secret.access.key", "aws.session.token"];
        let keys = access_key(configured.map(|key| nonempty(config, key).map(str::to_owned)))
            .or_else(|| access_key(KEY_VARIABLES.map(variable)));
        if let Some(keys) = keys {
            return Ok(Arc::new(StaticCredentialProvider::new(keys)));
        }
        if !access.has_instance_credentials {
            let remedy = format!("{KEYS_REMEDY} Or enable instance credentials in the worker's configuration.");
            return Err(Error::config("there are no credentials for S3").with_remedy(remedy));
        }

        let trusted = environment.variable("AWS_ENDPOINT_URL_S3");
        let trusted = trusted.as_deref().map(|url| url.trim_end_matches('/'));
        if access.is_restricted() && self.endpoint.is_some() && self.endpoint.as_deref() != trusted {
            let remedy = format!("{KEYS_REMEDY} Or name this store in the worker's variable AWS_ENDPOINT_URL_S3.");
            return Err(Error::config("the instance's credentials are not sent to a store.url").with_remedy(remedy));
        }

        // The provider has its own HTTP client, since the connector's must not reach the credential services.
        let client = Client::new(Arc::new(environment.services.clone()), &Properties::new())?;
        let agent = HttpClient::new(Transport(client.clone()));
        role::provider(self.builder(client), agent, &|name| environment.variable(name)).map_err(explain_role)
    }
}

/// The value of a required key that becomes part of a URL. It may have letters, digits and `punctuation`.
fn url_part(config: &Config, key: &str, punctuation: &str) -> std::result::Result<String, Problem> {
    let value = nonempty(config, key).ok_or_else(|| Problem::new(key, "is required"))?;
    if !is_url_part(value, punctuation) {
        return Err(Problem::new(key, format_args!("must have only letters, digits and {punctuation}")));
    }
    Ok(value.to_owned())
}

fn retry_config(config: &Config) -> RetryConfig {
    let init_backoff = Duration::from_millis(config.integer("s3.retry.backoff.ms"));
    let backoff = BackoffConfig { init_backoff, max_backoff: init_backoff * 64, ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: config.integer("s3.part.retries"), ..RetryConfig::default() }
}

fn endpoint(url: &str, host_prefix: &str, access: &Access) -> Result<String> {
    let uri = parse_url(access, &url.replacen("://", &format!("://{host_prefix}"), 1))?;
    if uri.query().is_some() || url.contains(['@', '#']) {
        return Err(Error::config("the URL must have no user, query or fragment"));
    }
    Ok(uri.to_string().trim_end_matches('/').to_owned())
}

/// The client of one bucket.
pub(super) struct S3 {
    client: AmazonS3,
    bucket: String,
    is_conditional: bool,
}

impl S3 {
    /// Writes an object, and checks that conditions protect it: some stores ignore them silently.
    pub(super) async fn probe(&self, path: &str) -> Result<()> {
        self.put(path, Bytes::from_static(b"probe")).await?;
        if !self.is_conditional {
            return Ok(());
        }

        // The object exists with another version, so both conditions are false.
        for expected in [None, Some(Version("\"0\"".to_owned()))] {
            if self.swap(path, Bytes::from_static(b"probe"), expected.as_ref()).await?.is_some() {
                return Err(without_conditions());
            }
        }
        Ok(())
    }

    fn explain(&self, error: &object_store::Error) -> Error {
        let own = find_cause::<Error>(error).cloned().or_else(|| find_cause(error).cloned().map(explain_role));
        let text = error.to_string();

        let explained = match (own, ErrorResponse::find(&text)) {
            (Some(own), _) => own,
            (None, Some(response)) => explain_code(response.code, response.message),
            (None, None) => Error::failed(format_args!("{text:.500}")).with_remedy("Check store.url and s3.region."),
        };
        explained.about(format_args!("bucket {}", self.bucket))
    }

    fn if_found<T>(&self, result: object_store::Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error @ object_store::Error::NotFound { .. }) if !error.to_string().contains("NoSuchBucket") => {
                Ok(None)
            }
            Err(error) => Err(self.explain(&error)),
        }
    }
}

#[async_trait(?Send)]
impl Store for S3 {
    async fn get(&self, path: &str) -> Result<Option<(Bytes, Version)>> {
        let Some(found) = self.if_found(self.client.get(&parse(path)?).await)? else { return Ok(None) };
        let version = Version(found.meta.e_tag.clone().unwrap_or_default());
        Ok(Some((found.bytes().await.map_err(|error| self.explain(&error))?, version)))
    }

    async fn swap(&self, path: &str, bytes: Bytes, expected: Option<&Version>) -> Result<Option<Version>> {
        let mode = match expected {
            _ if !self.is_conditional => PutMode::Overwrite,
            Some(Version(tag)) => PutMode::Update(UpdateVersion { e_tag: Some(tag.clone()), version: None }),
            None => PutMode::Create,
        };
        match self.client.put_opts(&parse(path)?, bytes.into(), mode.into()).await {
            Ok(result) => Ok(Some(Version(result.e_tag.unwrap_or_default()))),
            Err(object_store::Error::AlreadyExists { .. } | object_store::Error::Precondition { .. }) => Ok(None),
            Err(error) => Err(self.explain(&error)),
        }
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.client.put(&parse(path)?, bytes.into()).await.map(drop).map_err(|error| self.explain(&error))
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        match self.if_found(self.client.copy(&parse(from)?, &parse(to)?).await)? {
            Some(()) => self.delete(from).await,
            None => Ok(()),
        }
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let listing = self.client.list_with_delimiter(Some(&parse(folder)?)).await;
        let objects = listing.map_err(|error| self.explain(&error))?.objects;
        Ok(objects.iter().filter_map(|object| object.location.filename().map(str::to_owned)).collect())
    }

    async fn delete(&self, path: &str) -> Result<()> {
        self.if_found(self.client.delete(&parse(path)?).await).map(drop)
    }
}

fn parse(path: &str) -> Result<Path> {
    Path::parse(path).map_err(Error::failed)
}

fn without_conditions() -> Error {
    Error::config("the store does not support conditional writes")
        .with_remedy("Upgrade it, or set s3.conditional.writes=false for at-least-once delivery.")
}

fn explain_role(error: RoleError) -> Error {
    match error {
        RoleError::Rejected(cause) => {
            Error::config(cause).with_remedy(format_args!("{KEYS_REMEDY} Or correct the worker's role."))
        }
        RoleError::Unavailable(cause) => Error::unavailable(cause),
    }
}

/// Classifies S3's error code, and adds a remedy.
fn explain_code(code: &str, message: &str) -> Error {
    let cause = format!("{message:.300} ({code:.60})");
    let remedy = match code {
        "NotImplemented" => return without_conditions().about(cause),
        "SlowDown" | "ServiceUnavailable" | "InternalError" | "RequestTimeout" => return Error::unavailable(cause),
        "NoSuchBucket" | "InvalidBucketName" => "Create the bucket, or correct s3.bucket.name.",
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => "Check aws.access.key.id and aws.secret.access.key.",
        "ExpiredToken" | "InvalidToken" | "InvalidTokenId" => "Renew aws.session.token and its keys.",
        "InvalidIdentityToken" | "ExpiredTokenException" => "Check the worker's AWS_WEB_IDENTITY_TOKEN_FILE.",
        "AccessDenied" if message.contains("sts:") => "Let the role in AWS_ROLE_ARN trust the worker's identity.",
        "AccessDenied" => "Allow s3:ListBucket, and s3:GetObject, s3:PutObject and s3:DeleteObject below topics.dir.",
        "PermanentRedirect" | "AuthorizationHeaderMalformed" => "Set s3.region to the region of the bucket.",
        "RequestTimeTooSkewed" => "Correct the worker's clock.",
        _ => return Error::failed(cause),
    };
    Error::config(cause).with_remedy(remedy)
}
