//! How a node reaches the bucket of tiered storage. Only the driver uses these settings.

use highwater_keys::Reader;
use highwater_security::Secret;

use super::{Refusal, Value};

const KEY_ID: &str = "remote.storage.s3.access.key.id";
const SECRET: &str = "remote.storage.s3.secret.access.key";
const FILE: &str = "remote.storage.s3.credentials.file";

/// The keys that begin with `remote.storage.s3.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Config {
    /// `access.key.id` and `secret.access.key`.
    pub access_key: Option<(Secret, Secret)>,
    /// `credentials.file`.
    pub credentials_file: Option<String>,
    /// `instance.credentials.enable`.
    pub has_instance_credentials: bool,
    /// `endpoint`.
    pub endpoint: Option<String>,
    /// `region`.
    pub region: Option<String>,
    /// `ca.file`.
    pub ca_file: Option<String>,
    /// Whether `checksum` is `sha256`.
    pub signs_payloads: bool,
    /// `virtual.hosted.enable`.
    pub is_virtual_hosted: bool,
    /// `proxy.url`.
    pub proxy_url: Option<Secret>,
    /// `sse.algorithm`.
    pub sse_algorithm: Option<String>,
    /// `sse.kms.key.id`.
    pub sse_kms_key_id: Option<String>,
}

impl S3Config {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<Self, Refusal> {
        let text = |name| read.maybe_text(name).filter(|value| !value.is_empty());
        if text(KEY_ID).is_some() != text(SECRET).is_some() {
            return Err(Refusal::contradiction(KEY_ID, SECRET, "set both or neither"));
        }
        if text(KEY_ID).is_some() && text(FILE).is_some() {
            return Err(Refusal::contradiction(KEY_ID, FILE, "set only one of them"));
        }

        Ok(Self {
            access_key: text(KEY_ID).map(Secret::from).zip(text(SECRET).map(Secret::from)),
            credentials_file: text(FILE),
            has_instance_credentials: read.boolean("remote.storage.s3.instance.credentials.enable"),
            endpoint: text("remote.storage.s3.endpoint"),
            region: text("remote.storage.s3.region"),
            ca_file: text("remote.storage.s3.ca.file"),
            signs_payloads: read.text("remote.storage.s3.checksum") == "sha256",
            is_virtual_hosted: read.boolean("remote.storage.s3.virtual.hosted.enable"),
            proxy_url: text("remote.storage.s3.proxy.url").map(Secret::from),
            sse_algorithm: text("remote.storage.s3.sse.algorithm"),
            sse_kms_key_id: text("remote.storage.s3.sse.kms.key.id"),
        })
    }
}
