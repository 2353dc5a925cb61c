//! Writes that do not rely on the store to check what it is asked to.

use bytes::Bytes;
use highwater_remote::store::StoreError;
use md5::{Digest as _, Md5};
use object_store::{ObjectStore as _, PutMode, PutResult};

use super::Bucket;
use super::transport::ChecksumConfirmed;

impl Bucket {
    /// Stores an object, and verifies it: its local copy may be deleted afterwards.
    pub(super) async fn put(&self, name: &str, parts: Vec<Bytes>, mode: PutMode) -> Result<(), StoreError> {
        let explain = |error| self.explain(&error);
        let path = self.path_of(name).map_err(explain)?;
        let response =
            self.client.put_opts(&path, parts.iter().cloned().collect(), mode.into()).await.map_err(explain)?;
        if response.extensions.get::<ChecksumConfirmed>().is_some() || has_md5(&response, parts.clone()).await {
            return Ok(());
        }

        // Another ETag proves no damage: under SSE-KMS it is no MD5.
        let (stored, _) = self.get(name, None).await.map_err(explain)?;
        match parts.iter().try_fold(&stored[..], |rest, part| rest.strip_prefix(&part[..])) {
            Some([]) => Ok(()),
            Some(_) | None => {
                Err(StoreError::Unavailable(format!("bucket {}: the upload of {name} was damaged", self.name)))
            }
        }
    }
}

async fn has_md5(response: &PutResult, parts: Vec<Bytes>) -> bool {
    let e_tag = response.e_tag.as_deref().unwrap_or_default().trim_matches('"');
    let Ok(e_tag) = u128::from_str_radix(e_tag, 16) else { return false };

    let digest = tokio::task::spawn_blocking(move || parts.iter().fold(Md5::new(), Md5::chain_update).finalize());
    digest.await.expect("the runtime outlives its requests")[..] == e_tag.to_be_bytes()
}
