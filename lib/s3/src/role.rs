//! The temporary credentials of the process's own role: by web identity, of its container, or of its instance.
//!
//! Invariants:
//! * Only the environment decides which service is asked. No configuration key does, not even the bucket's region.
//! * A pod's role that is incomplete or fails never falls back to the role of the instance.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use chrono::{DateTime, TimeDelta, Utc};
use highwater_http_client::{Credentials, Origin, is_transient};
use http::{Request, Uri, header};
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpRequestBody};
use tokio::sync::Mutex;

use crate::access_key;

/// The agent of ECS, to which `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI` is relative.
const ECS_AGENT: &str = "http://169.254.170.2";
const AGENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long before their expiry a container's credentials are renewed.
const RENEWAL_MARGIN: TimeDelta = TimeDelta::minutes(5);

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

/// Returns the value of an environment variable, unless it is empty.
pub type ReadVariable<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Why a role has no credentials. The texts contain no secret.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RoleError {
    /// An operator must act.
    #[error("{0}")]
    Rejected(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

type Result<T> = std::result::Result<T, RoleError>;

/// The provider that the environment selects. It sends no request yet.
///
/// `builder` has a bucket and a transport, but no credentials. That transport or `client` reaches the service.
///
/// # Errors
/// The variables are incomplete or malformed, or they disable the instance's role.
pub fn provider(
    builder: AmazonS3Builder,
    client: HttpClient,
    variable: ReadVariable<'_>,
) -> Result<AwsCredentialProvider> {
    let identity = WEB_IDENTITY.map(|name| variable(name).is_some());
    if identity == [true, true] {
        return library_provider(builder, variable);
    }
    if let Some(container) = Container::new(client, variable)? {
        return Ok(Arc::new(container));
    }

    if identity.contains(&true) {
        let names = WEB_IDENTITY.join(" and ");
        return Err(RoleError::Rejected(format!("only one of {names} is set; a web identity needs both")));
    }
    let is_disabled = variable("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if is_disabled && variable(METADATA_ENDPOINT).is_none() {
        return Err(RoleError::Rejected("the process has no role, and AWS_EC2_METADATA_DISABLED is set".to_owned()));
    }
    library_provider(builder, variable)
}

/// The provider of `object_store` for a web identity if there is one, and otherwise for the instance.
fn library_provider(builder: AmazonS3Builder, variable: ReadVariable<'_>) -> Result<AwsCredentialProvider> {
    // The region becomes part of the host that gets the identity token, so the configured one is replaced.
    let mut builder = builder.with_region("us-east-1");
    for (name, key) in VARIABLES {
        if let Some(value) = variable(name) {
            builder = builder.with_config(key, value);
        }
    }
    let client = builder.build().map_err(|error| RoleError::Rejected(error.to_string()))?;
    Ok(Arc::clone(client.credentials()))
}

/// The credentials from the agent of ECS or of EKS Pod Identity. `object_store` ignores a full URI without a token file.
struct Container {
    client: HttpClient,
    url: Uri,
    token_file: Option<String>,
    token: Option<String>,
    /// The last credentials and their expiry.
    cached: Mutex<Option<(Arc<AwsCredential>, DateTime<Utc>)>>,
}

impl Container {
    /// `None` if the environment names no agent.
    fn new(client: HttpClient, variable: ReadVariable<'_>) -> Result<Option<Self>> {
        let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let full = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
        let Some(url) = relative.map(|path| format!("{ECS_AGENT}{path}")).or(full) else { return Ok(None) };
        let url = url.parse().map_err(agent_rejected)?;
        Origin::of(&url).map_err(agent_rejected)?;

        Ok(Some(Self {
            client,
            url,
            token_file: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
            token: variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            cached: Mutex::default(),
        }))
    }

    async fn fetch(&self) -> Result<(Arc<AwsCredential>, DateTime<Utc>)> {
        let mut request = Request::get(&self.url).body(HttpRequestBody::empty()).map_err(agent_rejected)?;
        if let Some(token) = self.token().await? {
            let value = Credentials::verbatim(&token).header_value().map_err(agent_rejected)?;
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }

        let response = tokio::time::timeout(AGENT_TIMEOUT, self.client.execute(request)).await;
        let response = response.map_err(agent_unavailable)?.map_err(agent_unavailable)?;
        let status = response.status();
        let body = response.into_body().bytes().await.map_err(agent_unavailable)?;

        let cause = format!("it responded with {status} and no credentials");
        match parse_credentials(&body) {
            Some(credentials) if status.is_success() => Ok(credentials),
            _ if is_transient(status) => Err(agent_unavailable(cause)),
            _ => Err(agent_rejected(cause)),
        }
    }

    /// The file is read for each request, since Kubernetes rotates it.
    async fn token(&self) -> Result<Option<String>> {
        let Some(path) = &self.token_file else { return Ok(self.token.clone()) };
        tokio::fs::read_to_string(path).await.map(Some).map_err(|error| agent_rejected(format_args!("{path}: {error}")))
    }
}

#[async_trait]
impl CredentialProvider for Container {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((credential, expiry)) = &*cached
            && *expiry - Utc::now() > RENEWAL_MARGIN
        {
            return Ok(Arc::clone(credential));
        }

        match self.fetch().await {
            Ok(fetched) => Ok(Arc::clone(&cached.insert(fetched).0)),
            Err(error) => Err(object_store::Error::Generic { store: "S3", source: Box::new(error) }),
        }
    }
}

/// Without the fields, which hold secrets.
impl fmt::Debug for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Container").finish_non_exhaustive()
    }
}

fn parse_credentials(body: &[u8]) -> Option<(Arc<AwsCredential>, DateTime<Utc>)> {
    let body: serde_json::Value = serde_json::from_slice(body).ok()?;
    let fields = ["AccessKeyId", "SecretAccessKey", "Token"].map(|name| body[name].as_str().map(str::to_owned));
    Some((Arc::new(access_key(fields)?), body["Expiration"].as_str()?.parse().ok()?))
}

fn agent_rejected(cause: impl fmt::Display) -> RoleError {
    RoleError::Rejected(format!("the container's credentials agent: {cause}"))
}

fn agent_unavailable(cause: impl fmt::Display) -> RoleError {
    RoleError::Unavailable(format!("the container's credentials agent: {cause}"))
}
