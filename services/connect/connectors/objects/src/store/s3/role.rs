//! The temporary credentials of the worker's own role: by web identity, of its container, or of its instance.
//!
//! Invariants:
//! * Only the worker's environment decides which service is asked. No key of a connector does, not even `s3.region`.
//! * A pod's role that is incomplete or fails never falls back to the role of the instance.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_api::{Error, Properties, Result};
use highwater_connect_net::Authorization;
use highwater_connect_net::http::{Client, Limits, Request, Uri, is_transient, parse_url};
use jiff::{SignedDuration, Timestamp};
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use tokio::sync::Mutex;

use super::{Bucket, Environment, KEYS_REMEDY, access_key};
use crate::unblock;

/// The agent of ECS, to which `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI` is relative.
const ECS_AGENT: &str = "http://169.254.170.2";
const AGENT_LIMITS: Limits = Limits { timeout: Duration::from_secs(10), response_bytes_max: 64 << 10 };
/// How long before their expiry a container's credentials are renewed.
const RENEWAL_MARGIN: SignedDuration = SignedDuration::from_mins(5);

/// The variables that a web identity needs.
const WEB_IDENTITY: [&str; 2] = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"];
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
/// The variables that `object_store` gets. Of two for one key, the later takes precedence.
const VARIABLES: [(&str, AmazonS3ConfigKey); 8] = [
    (WEB_IDENTITY[0], AmazonS3ConfigKey::WebIdentityTokenFile),
    (WEB_IDENTITY[1], AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_DEFAULT_REGION", AmazonS3ConfigKey::Region),
    ("AWS_REGION", AmazonS3ConfigKey::Region),
    ("AWS_ENDPOINT_URL", AmazonS3ConfigKey::StsEndpoint),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    (METADATA_ENDPOINT, AmazonS3ConfigKey::MetadataEndpoint),
];

/// The provider that the environment selects. It sends no request yet.
pub(super) fn provider(bucket: &Bucket, environment: &Environment) -> Result<AwsCredentialProvider> {
    // The provider has its own HTTP client, since the connector's must not reach the credential services.
    let client = Client::new(Arc::new(environment.services.clone()), &Properties::new())?;
    let identity = WEB_IDENTITY.map(|name| environment.variable(name).is_some());
    if identity == [true, true] {
        return library_provider(bucket.builder(client), environment);
    }
    if let Some(container) = Container::new(&client, environment)? {
        return Ok(Arc::new(container));
    }

    if identity.contains(&true) {
        return Err(Error::config(format_args!("the worker has only one of {}", WEB_IDENTITY.join(" and ")))
            .with_remedy("Set both variables, or neither to use the role of the instance."));
    }
    let is_disabled =
        environment.variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_disabled && environment.variable(METADATA_ENDPOINT).is_none() {
        return Err(
            Error::config("the worker has no role, and AWS_EC2_METADATA_DISABLED is set").with_remedy(KEYS_REMEDY)
        );
    }
    library_provider(bucket.builder(client), environment)
}

/// The provider of `object_store` for a web identity if there is one, and otherwise for the instance.
fn library_provider(builder: AmazonS3Builder, environment: &Environment) -> Result<AwsCredentialProvider> {
    // The region becomes part of the host that gets the identity token, so the connector's is replaced.
    let mut builder = builder.with_region("us-east-1");
    for (name, key) in VARIABLES {
        if let Some(value) = environment.variable(name) {
            builder = builder.with_config(key, value);
        }
    }
    Ok(Arc::clone(builder.build().map_err(Error::config)?.credentials()))
}

/// The credentials from the agent of ECS or of EKS Pod Identity. `object_store` ignores a full URI without a token file.
struct Container {
    client: Client,
    url: Uri,
    token_file: Option<String>,
    token: Option<String>,
    /// The last credentials and their expiry.
    cached: Mutex<Option<(Arc<AwsCredential>, Timestamp)>>,
}

impl Container {
    /// `None` if the environment names no agent.
    fn new(client: &Client, environment: &Environment) -> Result<Option<Self>> {
        let relative = environment.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let full = environment.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
        let Some(url) = relative.map(|path| format!("{ECS_AGENT}{path}")).or(full) else { return Ok(None) };

        Ok(Some(Self {
            client: client.clone(),
            url: parse_url(&environment.services, &url).map_err(about_agent)?,
            token_file: environment.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
            token: environment.variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            cached: Mutex::default(),
        }))
    }

    async fn fetch(&self) -> Result<(Arc<AwsCredential>, Timestamp)> {
        let mut request = Request::get(&self.url).body(Bytes::new()).map_err(Error::config)?;
        if let Some(token) = self.token().await? {
            Authorization::fixed(&token)?.apply(&self.client, request.headers_mut()).await?;
        }

        let response = self.client.send(request, AGENT_LIMITS).await?;
        let cause = format!("it responded with {} and no credentials", response.status());
        match parse_credentials(response.body()) {
            Some(credentials) if response.status().is_success() => Ok(credentials),
            _ if is_transient(response.status()) => Err(Error::unavailable(cause)),
            _ => Err(Error::config(cause).with_remedy("Check the role of the worker's pod or container.")),
        }
    }

    /// The file is read for each request, since Kubernetes rotates it.
    async fn token(&self) -> Result<Option<String>> {
        let Some(path) = self.token_file.clone() else { return Ok(self.token.clone()) };
        unblock(move || std::fs::read_to_string(&path).map(Some).map_err(|error| Error::config(error).about(path)))
            .await
    }
}

#[async_trait]
impl CredentialProvider for Container {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((credential, expiry)) = &*cached
            && Timestamp::now().duration_until(*expiry) > RENEWAL_MARGIN
        {
            return Ok(Arc::clone(credential));
        }

        match self.fetch().await {
            Ok(fetched) => Ok(Arc::clone(&cached.insert(fetched).0)),
            Err(error) => Err(object_store::Error::Generic { store: "S3", source: Box::new(about_agent(error)) }),
        }
    }
}

/// Without the fields, which hold secrets.
impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container").finish_non_exhaustive()
    }
}

fn parse_credentials(body: &[u8]) -> Option<(Arc<AwsCredential>, Timestamp)> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    let fields = ["AccessKeyId", "SecretAccessKey", "Token"].map(|name| body[name].as_str().map(str::to_owned));
    Some((Arc::new(access_key(fields)?), body["Expiration"].as_str()?.parse().ok()?))
}

fn about_agent(error: Error) -> Error {
    error.about("the container's credentials agent")
}
