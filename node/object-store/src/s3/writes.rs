//! Writes that do not rely on the store to check what it is asked to.

use bytes::Bytes;
use highwater_remote::store::StoreError;
use md5::{Digest as _, Md5};
use object_store::{ObjectStore as _, PutMode, PutResult, UpdateVersion};

use super::Bucket;
use super::transport::ChecksumConfirmed;

/// An ETag that no object has.
const WRONG_E_TAG: &str = "\"00000000000000000000000000000000\"";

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

    /// Replaces an object that has the expected contents. Returns whether the store has enforced that.
    pub(super) async fn swap(&self, name: &str, expected: Option<Bytes>, body: Bytes) -> Result<bool, StoreError> {
        let put = |mode| self.put(name, vec![body.clone()], mode);
        let condition = self.condition(name, expected.as_ref()).await?;

        // A store that ignores conditions accepts a wrong one.
        if expected.is_some() && self.has_conditions.get().is_none() {
            match put(if_match(WRONG_E_TAG.to_owned())).await {
                Ok(()) => return Ok(*self.has_conditions.get_or_init(|| false)),
                Err(StoreError::Conflict) => _ = self.has_conditions.set(true),
                Err(StoreError::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
        }

        match put(condition).await {
            Ok(()) => Ok(self.has_conditions.get() != Some(&false)),
            // Other stores refuse every condition, also one that holds.
            Err(StoreError::Conflict | StoreError::Rejected(_)) => {
                self.condition(name, expected.as_ref()).await?;
                put(PutMode::Overwrite).await.map(|()| false)
            }
            Err(error) => Err(error),
        }
    }

    /// The condition that an object has the expected contents. Fails unless it holds now.
    async fn condition(&self, name: &str, expected: Option<&Bytes>) -> Result<PutMode, StoreError> {
        match self.get(name, None).await.map_err(|error| self.explain(&error)) {
            Ok((found, e_tag)) if Some(&found) == expected => Ok(if_match(e_tag.unwrap_or_default())),
            Err(StoreError::NotFound) if expected.is_none() => Ok(PutMode::Create),
            Ok(_) | Err(StoreError::NotFound) => Err(StoreError::Conflict),
            Err(error) => Err(error),
        }
    }
}

fn if_match(e_tag: String) -> PutMode {
    PutMode::Update(UpdateVersion { e_tag: Some(e_tag), version: None })
}

async fn has_md5(response: &PutResult, parts: Vec<Bytes>) -> bool {
    let e_tag = response.e_tag.as_deref().unwrap_or_default().trim_matches('"');
    let Ok(e_tag) = u128::from_str_radix(e_tag, 16) else { return false };

    let digest = tokio::task::spawn_blocking(move || parts.iter().fold(Md5::new(), Md5::chain_update).finalize());
    digest.await.expect("the runtime outlives its requests")[..] == e_tag.to_be_bytes()
}
