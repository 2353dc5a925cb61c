//! The operations that the sink needs from an object store, and the choice between a local folder and an S3 bucket.

mod folder;
mod s3;
mod transport;

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_api::{Access, Config, Context, Problem, Result};
use highwater_connect_net::allowed_path;

use self::folder::Folder;
use self::s3::{Bucket, Environment};
use crate::keys::nonempty;

/// The largest object or listing that is read.
const READ_BYTES_MAX: usize = 16 << 20;

/// Identifies the content of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version(pub(crate) String);

/// A store with read-after-write consistency. What an operation has done or seen is durable when it returns. One that
/// fails or is dropped may still take effect, at any later time.
#[async_trait(?Send)]
pub(crate) trait Store {
    async fn get(&self, path: &str) -> Result<Option<(Bytes, Version)>>;

    /// Atomically replaces the version `expected`, or creates the object for `None`. Returns `None` on a conflict.
    async fn swap(&self, path: &str, bytes: Bytes, expected: Option<&Version>) -> Result<Option<Version>>;

    /// Writes an object that nobody reads before this has returned.
    async fn put(&self, path: &str, bytes: Bytes) -> Result<()>;

    /// Makes all of `from` appear at `to` at once, and then deletes `from`. Does nothing if there is no `from`.
    async fn rename(&self, from: &str, to: &str) -> Result<()>;

    /// The names of the objects in a folder.
    async fn list(&self, folder: &str) -> Result<Vec<String>>;

    /// Does nothing if there is no such object.
    async fn delete(&self, path: &str) -> Result<()>;
}

/// The store that a configuration names.
pub(crate) enum Location {
    Folder(PathBuf),
    Bucket(Bucket),
}

impl Location {
    pub(crate) fn new(config: &Config, access: &Access) -> std::result::Result<Self, Problem> {
        let Some(path) = nonempty(config, "store.url").and_then(|url| url.strip_prefix("file:")) else {
            return Bucket::new(config, access).map(Self::Bucket);
        };
        if let Some(key) = ["s3.ssea.name", "s3.sse.kms.key.id"].into_iter().find(|key| nonempty(config, key).is_some())
        {
            return Err(Problem::new(key, "is not supported for a folder. Encrypt its file system instead."));
        }

        let path = allowed_path(access, path.strip_prefix("//").unwrap_or(path));
        path.map(Self::Folder).map_err(|error| Problem::new("store.url", error))
    }

    /// Checks that the store can be written to, for which it may leave an object at `probe`.
    pub(crate) async fn open(self, context: &Context, probe: &str) -> Result<Box<dyn Store>> {
        match self {
            Self::Folder(root) => Ok(Box::new(Folder::create(root, Arc::clone(&context.access)).await?)),
            Self::Bucket(bucket) => {
                let store = bucket.client(&context.config, &context.access, Environment::of_process())?;
                store.probe(probe).await?;
                Ok(Box::new(store))
            }
        }
    }
}
