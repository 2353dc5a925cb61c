//! Chooses a bucket's credentials: from the broker's keys, then from the `AWS_*` variables, then from the node's role.
//!
//! Invariants:
//! * No credential service is contacted unless the operator has enabled instance credentials.
//! * A source that is incomplete or malformed is an error, and never falls back to the next.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_metadata::config::S3Config;
use highwater_remote::store::StoreError;
use highwater_s3::role::{self, ReadVariable};
use highwater_s3::{KEY_VARIABLES, access_key};
use highwater_text::{Comments, text_file};
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::client::HttpClient;
use object_store::{CredentialProvider, StaticCredentialProvider};
use tokio::sync::Mutex;

use super::transport::{Route, Transport};
use crate::OpenError;

const REMEDY: &str = "set remote.storage.s3.access.key.id and remote.storage.s3.secret.access.key, or \
    remote.storage.s3.credentials.file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. To use the role of the pod or \
    instance, set remote.storage.s3.instance.credentials.enable=true";

const FILE_BYTES_MAX: u64 = 1 << 20;
/// How long the contents of a credentials file are used.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// `builder` names the bucket, and has no credentials.
pub(super) fn provider(
    config: &S3Config,
    builder: AmazonS3Builder,
    route: &Route,
    variable: ReadVariable<'_>,
) -> Result<AwsCredentialProvider, OpenError> {
    if let Some((id, secret)) = &config.access_key {
        let fields = [Some(id.expose().to_owned()), Some(secret.expose().to_owned()), None];
        return fixed(fields, "remote.storage.s3.access.key.id is malformed");
    }
    if let Some(path) = &config.credentials_file {
        return from_file(path.clone(), variable);
    }

    let fields = KEY_VARIABLES.map(|name| Some(variable(name)?.trim().to_owned()));
    if fields.iter().any(Option::is_some) {
        return fixed(fields, "AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY is missing or malformed");
    }
    if let Some(path) = variable("AWS_SHARED_CREDENTIALS_FILE") {
        return from_file(path, variable);
    }

    if !config.has_instance_credentials {
        return Err(OpenError::Credentials(REMEDY.to_owned()));
    }
    // The services without TLS are local to the machine, and their keys must not pass a proxy in clear text.
    let transport = Transport::new(variable("AWS_CA_BUNDLE"), Route { http_proxy: None, ..route.clone() })?;
    role::provider(builder.with_http_connector(transport.clone()), HttpClient::new(transport), variable)
        .map_err(|error| OpenError::Credentials(error.to_string()))
}

fn fixed(fields: [Option<String>; 3], problem: &str) -> Result<AwsCredentialProvider, OpenError> {
    let credential = access_key(fields).ok_or_else(|| OpenError::Credentials(problem.to_owned()))?;
    Ok(Arc::new(StaticCredentialProvider::new(credential)))
}

fn from_file(path: String, variable: ReadVariable<'_>) -> Result<AwsCredentialProvider, OpenError> {
    let profile = Profile { path, name: variable("AWS_PROFILE").unwrap_or("default".to_owned()) };
    let credential = profile.read().map_err(OpenError::Credentials)?;
    Ok(Arc::new(FileProvider { profile, cached: Mutex::new((credential, Instant::now())) }))
}

#[derive(Debug)]
struct FileProvider {
    profile: Profile,
    /// The last credentials, and when they were read.
    cached: Mutex<(Arc<AwsCredential>, Instant)>,
}

#[async_trait]
impl CredentialProvider for FileProvider {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut cached = self.cached.lock().await;
        let (credential, read_at) = &mut *cached;
        if read_at.elapsed() >= REREAD_INTERVAL {
            // The file may be in the middle of a change, so the request is worth a retry.
            let unavailable =
                |cause| object_store::Error::Generic { store: "S3", source: StoreError::Unavailable(cause).into() };
            let profile = self.profile.clone();
            *credential = tokio::task::spawn_blocking(move || profile.read()).await?.map_err(unavailable)?;
            *read_at = Instant::now();
        }
        Ok(Arc::clone(credential))
    }
}

/// One section of a credentials file. Lines before the first section belong to `default`.
#[derive(Clone, Debug)]
struct Profile {
    path: String,
    name: String,
}

impl Profile {
    fn read(&self) -> Result<Arc<AwsCredential>, String> {
        let Self { path, name } = self;
        let text = text_file::read(path.as_ref(), FILE_BYTES_MAX, Comments::Ini)
            .map_err(|error| format!("cannot read the credentials file {path}: {error}"))?;

        let mut section = "default";
        let mut values = BTreeMap::new();
        for line in text.lines().map(str::trim) {
            if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                section = header.trim();
            } else if let Some((key, value)) = line.split_once('=').filter(|_| section == name) {
                values.insert(key.trim().to_ascii_uppercase(), value.trim().to_owned());
            }
        }

        let credential = access_key(KEY_VARIABLES.map(|key| values.remove(key))).map(Arc::new);
        credential
            .ok_or_else(|| format!("the profile {name} in {path} needs aws_access_key_id and aws_secret_access_key"))
    }
}
