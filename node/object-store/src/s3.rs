//! A bucket of S3, or of a store that speaks its protocol.
//!
//! Deliberately absent: multipart uploads, since objects are small; bulk deletion, which some stores lack.

mod credentials;
mod errors;
mod proxy;
mod socket;
#[cfg(test)]
mod tests;
mod transport;
mod writes;

use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use highwater_http_client::Origin;
use highwater_metadata::config::{REMOTE_URL, S3Config};
use highwater_remote::store::{NAMES_MAX, Operation, StoreError, StoreResponse, StoreResult};
use highwater_s3::is_url_part;
use highwater_s3::role::ReadVariable;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore as _, ObjectStoreExt as _, PutMode, Result, RetryConfig};

use self::proxy::Proxy;
use self::transport::{Route, Transport};
use crate::OpenError;

const ENDPOINT: &str = "remote.storage.s3.endpoint";
const SSE_ALGORITHM: &str = "remote.storage.s3.sse.algorithm";

/// The objects that one operation deletes at a time.
const CONCURRENT_DELETES_MAX: usize = 32;

#[derive(Debug)]
pub(crate) struct Bucket {
    client: AmazonS3,
    name: String,
    prefix: String,
    /// Whether the store enforces `If-Match`, once that is known.
    has_conditions: OnceLock<bool>,
}

impl Bucket {
    pub(crate) fn new(
        name: String,
        prefix: String,
        config: &S3Config,
        silence_max: Duration,
        variable: ReadVariable<'_>,
    ) -> Result<Self, OpenError> {
        let setting =
            |value: &Option<String>, names: &[&str]| value.clone().or_else(|| names.iter().copied().find_map(variable));
        let region = setting(&config.region, &["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or("us-east-1".to_owned());
        if !is_url_part(&region, "-_") {
            return Err(OpenError::invalid("remote.storage.s3.region", "it must consist of letters, digits and -_"));
        }

        let proxy = config.proxy_url.as_ref().map(|url| Proxy::parse(url.expose())).transpose()?;
        let route = Route { silence_max, https_proxy: proxy.clone(), http_proxy: proxy };

        let no_retries = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let builder = AmazonS3Builder::new().with_bucket_name(&name).with_retry(no_retries);
        let credentials = credentials::provider(config, builder.clone(), &route, variable)?;
        let mut builder = builder
            .with_credentials(credentials)
            .with_region(region)
            .with_http_connector(Transport::new(setting(&config.ca_file, &["AWS_CA_BUNDLE"]), route)?)
            .with_disable_bulk_delete(true);

        builder = match setting(&config.endpoint, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]) {
            Some(url) if config.is_virtual_hosted => {
                let url = check_endpoint(&url)?.replacen("://", &format!("://{name}."), 1);
                builder.with_endpoint(url).with_allow_http(true).with_virtual_hosted_style_request(true)
            }
            Some(url) => builder.with_endpoint(check_endpoint(&url)?).with_allow_http(true),
            // Amazon's wildcard certificate does not cover a bucket with a dot.
            None => builder.with_virtual_hosted_style_request(!name.contains('.')),
        };
        if !config.signs_payloads {
            builder = builder.with_unsigned_payload(true).with_checksum_algorithm(Checksum::CRC64NVME);
        }

        let algorithm = setting(&config.sse_algorithm, &["AWS_SERVER_SIDE_ENCRYPTION"]);
        let builder = with_encryption(builder, algorithm, setting(&config.sse_kms_key_id, &["AWS_SSE_KMS_KEY_ID"]))?;
        let client = builder.build().map_err(|error| OpenError::invalid(REMOTE_URL, error))?;
        Ok(Self { client, name, prefix, has_conditions: OnceLock::new() })
    }

    pub(crate) async fn perform(&self, operation: Operation) -> StoreResult {
        let empty = StoreResponse::default();
        match operation {
            Operation::Put { name, parts } => self.put(&name, parts, PutMode::Overwrite).await.map(|()| empty),
            Operation::Swap { name, expected, body } => {
                let is_conditional = self.swap(&name, expected, body).await?;
                Ok(StoreResponse { is_unconditional: !is_conditional, ..empty })
            }
            Operation::Get { name, range } => {
                let (body, _) = self.get(&name, range).await.map_err(|error| self.explain(&error))?;
                Ok(StoreResponse { body, ..empty })
            }
            Operation::Delete(names) => {
                let names = stream::iter(names.into_iter().map(Ok).collect::<Vec<_>>());
                names.try_for_each_concurrent(CONCURRENT_DELETES_MAX, |name| self.delete(name)).await.map(|()| empty)
            }
            Operation::List { prefix, after } => {
                let names = self.list(&prefix, after).await.map_err(|error| self.explain(&error))?;
                Ok(StoreResponse { names, ..empty })
            }
        }
    }

    /// Returns the bytes, and the object's ETag.
    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<(Bytes, Option<String>)> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let mut found = self.client.get_opts(&self.path_of(name)?, options).await?;
        let e_tag = found.meta.e_tag.take();
        Ok((found.bytes().await?, e_tag))
    }

    /// It retries by itself: under throttling, one of an operation's many names would always fail.
    async fn delete(&self, name: String) -> Result<(), StoreError> {
        let path = self.path_of(&name).map_err(|error| self.explain(&error))?;
        let mut retry = 0;
        loop {
            match self.client.delete(&path).await.map_err(|error| self.explain(&error)) {
                Ok(()) | Err(StoreError::NotFound) => return Ok(()),
                Err(error) => tokio::time::sleep(error.pause_before(retry).ok_or(error)?).await,
            }
            retry += 1;
        }
    }

    /// A store may return a short page although more names follow. The request's timeout bounds the loop.
    async fn list(&self, prefix: &str, after: Option<String>) -> Result<Vec<String>> {
        let prefix = format!("{}{prefix}", self.prefix);
        let offset = after.map(|name| format!("{}{name}", self.prefix));
        let mut options = PaginatedListOptions { offset, max_keys: Some(NAMES_MAX), ..Default::default() };
        let mut names = Vec::new();
        loop {
            let page = self.client.list_paginated(Some(&prefix), options.clone()).await?;
            let keys = page.result.objects.iter().map(|object| object.location.as_ref());
            names.extend(keys.filter(|key| key.starts_with(&prefix)).map(|key| key[self.prefix.len()..].to_owned()));

            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() || names.len() >= NAMES_MAX {
                names.truncate(NAMES_MAX);
                return Ok(names);
            }
        }
    }

    fn explain(&self, error: &object_store::Error) -> StoreError {
        errors::explain(&self.name, error)
    }

    fn path_of(&self, name: &str) -> Result<Path> {
        Ok(Path::parse(format!("{}{name}", self.prefix))?)
    }
}

fn with_encryption(
    builder: AmazonS3Builder,
    algorithm: Option<String>,
    key_id: Option<String>,
) -> Result<AmazonS3Builder, OpenError> {
    match (algorithm.as_deref(), key_id) {
        (None, None) => Ok(builder),
        (None | Some("aws:kms"), Some(key_id)) => Ok(builder.with_sse_kms_encryption(key_id)),
        (Some("aws:kms:dsse"), Some(key_id)) => Ok(builder.with_dsse_kms_encryption(key_id)),
        (Some(algorithm @ ("AES256" | "aws:kms" | "aws:kms:dsse")), None) => {
            Ok(builder.with_config("aws_server_side_encryption".parse().expect("it is a key"), algorithm))
        }
        (Some(_), _) => {
            Err(OpenError::invalid(SSE_ALGORITHM, "it must be aws:kms, aws:kms:dsse, or AES256 without a KMS key"))
        }
    }
}

/// Returns the URL without a final slash.
fn check_endpoint(url: &str) -> Result<&str, OpenError> {
    if url.contains(['@', '?', '#']) {
        return Err(OpenError::invalid(ENDPOINT, "the URL must have no user, query or fragment"));
    }
    let uri = url.parse().map_err(|error| OpenError::invalid(ENDPOINT, error))?;
    Origin::of(&uri).map_err(|error| OpenError::invalid(ENDPOINT, error))?;
    Ok(url.trim_end_matches('/'))
}
