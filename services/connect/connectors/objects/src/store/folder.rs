//! A local folder as a store. It must be on one file system, and on a shared one if there are several workers.
//!
//! The local store of `object_store` has no compare-and-swap, and follows links out of the folder.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connect_api::{Access, Error, Result};
use highwater_connect_net::allowed_path;

use super::{READ_BYTES_MAX, Store, Version};
use crate::{names, unblock};

/// How often, and how far apart, a compare-and-swap tries a lock that another process holds.
const LOCK_ATTEMPTS_MAX: usize = 1000;
const LOCK_INTERVAL: Duration = Duration::from_millis(10);
/// The subfolder for the lock and the next content of a file that is swapped.
const SWAP_FOLDER: &str = ".swap";

#[derive(Clone)]
pub(super) struct Folder {
    root: Arc<Path>,
    access: Arc<Access>,
}

impl Folder {
    pub(super) async fn create(root: PathBuf, access: Arc<Access>) -> Result<Self> {
        let folder = Self { root: root.into(), access };
        let create = |folder: &Self| {
            let missing_count = folder.root.ancestors().position(Path::exists).unwrap_or_default();
            fs::create_dir_all(&folder.root)?;

            // The first ancestor that existed has a new entry too.
            for ancestor in folder.root.ancestors().take(missing_count + 1) {
                sync(ancestor)?;
            }
            Ok(())
        };
        folder.run("", create).await?;
        Ok(folder)
    }

    async fn run<T, F>(&self, path: &str, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(&Self) -> io::Result<T> + Send + 'static,
    {
        let folder = self.clone();
        let result = unblock(move || work(&folder).map_err(explain)).await;
        result.map_err(|error| error.about(self.root.join(path).display()))
    }

    /// Resolves links, and refuses what `access` does not allow, or is neither a file nor a folder.
    fn resolve(&self, path: &str) -> io::Result<PathBuf> {
        let resolved = names::check(path).and_then(|()| allowed_path(&self.access, self.root.join(path)));
        let resolved = resolved.map_err(io::Error::other)?;
        if resolved.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        Ok(resolved)
    }

    /// Like [`resolve`](Self::resolve), and creates the folders above the file.
    fn prepare(&self, path: &str) -> io::Result<PathBuf> {
        let resolved = self.resolve(path)?;
        if let Some(parent) = resolved.parent() {
            fs::create_dir_all(parent)?;
        }
        Ok(resolved)
    }

    /// Makes the name of a file durable. Whoever has created a folder above it may not have fsynced that yet.
    fn sync_name(&self, file: &Path) -> io::Result<()> {
        for (height, folder) in file.ancestors().skip(1).enumerate() {
            // A link may have led out of the root, so the file's own folder is always fsynced.
            if height == 0 || folder.starts_with(&self.root) {
                sync(folder)?;
            }
        }
        Ok(())
    }

    fn read(&self, path: &str) -> io::Result<Option<(Bytes, Version)>> {
        let path = self.resolve(path)?;
        let Some(file) = if_found(File::open(&path))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(READ_BYTES_MAX as u64).read_to_end(&mut bytes)?;

        // Its writer may have been killed between the rename and the fsync.
        self.sync_name(&path)?;
        let version = version(&bytes);
        Ok(Some((bytes.into(), version)))
    }

    fn write(&self, path: &str, bytes: &[u8]) -> io::Result<PathBuf> {
        let path = self.prepare(path)?;
        let mut file = File::create(&path)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        Ok(path)
    }

    fn replace(&self, path: &str, bytes: &[u8], expected: Option<&Version>) -> io::Result<Option<Version>> {
        let (folder, name) = path.rsplit_once('/').expect("a state is in a folder");
        let _lock = lock(&self.prepare(&format!("{folder}/{SWAP_FOLDER}/{name}.lock"))?)?;
        if self.read(path)?.map(|(_, version)| version).as_ref() != expected {
            return Ok(None);
        }

        let target = self.resolve(path)?;
        let next = self.write(&format!("{folder}/{SWAP_FOLDER}/{name}.next"), bytes)?;
        fs::rename(next, &target)?;
        self.sync_name(&target)?;
        Ok(Some(version(bytes)))
    }

    fn publish(&self, from: &str, to: &str) -> io::Result<()> {
        let source = self.resolve(from)?;
        let target = self.resolve(to)?;
        if source.try_exists()? {
            let renamed = fs::rename(&source, self.prepare(to)?);
            // If the source is gone, another process has published it first.
            if renamed.is_err() && source.try_exists()? {
                return renamed;
            }
        }

        // Another process may have renamed it, and not fsynced yet.
        if_found(self.sync_name(&target)).map(drop)
    }

    fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        let Some(entries) = if_found(self.resolve(folder)?.read_dir())? else { return Ok(names) };
        for entry in entries {
            if let Ok(name) = entry?.file_name().into_string()
                && name != SWAP_FOLDER
            {
                names.push(name);
            }
        }
        Ok(names)
    }
}

#[async_trait(?Send)]
impl Store for Folder {
    async fn get(&self, path: &str) -> Result<Option<(Bytes, Version)>> {
        let owned = path.to_owned();
        self.run(path, move |folder| folder.read(&owned)).await
    }

    async fn swap(&self, path: &str, bytes: Bytes, expected: Option<&Version>) -> Result<Option<Version>> {
        let owned = path.to_owned();
        let expected = expected.cloned();
        self.run(path, move |folder| folder.replace(&owned, &bytes, expected.as_ref())).await
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<()> {
        let owned = path.to_owned();
        self.run(path, move |folder| folder.sync_name(&folder.write(&owned, &bytes)?)).await
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        let source = from.to_owned();
        let target = to.to_owned();
        self.run(to, move |folder| folder.publish(&source, &target)).await
    }

    async fn list(&self, path: &str) -> Result<Vec<String>> {
        let owned = path.to_owned();
        self.run(path, move |folder| folder.names(&owned)).await
    }

    async fn delete(&self, path: &str) -> Result<()> {
        let owned = path.to_owned();
        self.run(path, move |folder| if_found(fs::remove_file(folder.resolve(&owned)?)).map(drop)).await
    }
}

/// The lock lasts as long as the file is open.
fn lock(path: &Path) -> io::Result<File> {
    let file = File::options().append(true).create(true).open(path)?;
    for _ in 0..LOCK_ATTEMPTS_MAX {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_INTERVAL),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    let error = Error::unavailable("another process holds its lock").with_remedy("End the worker that hangs.");
    Err(io::Error::other(error))
}

fn version(bytes: &[u8]) -> Version {
    Version(bytes.escape_ascii().to_string())
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn explain(error: io::Error) -> Error {
    error.downcast().unwrap_or_else(|error: io::Error| match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            Error::config(error).with_remedy("Let the worker's user write to the folder.")
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Error::unavailable(error).with_remedy("Free some space on this file system.")
        }
        _ => Error::failed(error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_swap_needs_the_current_version_and_a_rename_can_be_repeated() {
        let root = tempfile::tempdir().unwrap();
        let store = Folder::create(root.path().join("new/lake"), Arc::new(Access::OPERATOR)).await.unwrap();
        let first = store.swap("a/state", "1".into(), None).await.unwrap().unwrap();
        assert_eq!(store.swap("a/state", "2".into(), None).await, Ok(None));
        let second = store.swap("a/state", "2".into(), Some(&first)).await.unwrap().unwrap();
        assert_eq!(store.swap("a/state", "3".into(), Some(&first)).await, Ok(None));
        assert_eq!(store.get("a/state").await, Ok(Some(("2".into(), second))));

        store.put("a/staged", "data".into()).await.unwrap();
        for _ in 0..2 {
            store.rename("a/staged", "t/p=1/object").await.unwrap();
            assert_eq!(store.get("t/p=1/object").await.unwrap().unwrap().0, "data");
            assert_eq!(store.list("a").await.unwrap(), ["state"]);
        }
    }

    #[tokio::test]
    async fn a_link_does_not_lead_out_of_the_allowed_folders() {
        let (root, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = root.path().canonicalize().unwrap();
        std::os::unix::fs::symlink(outside.path(), path.join("link")).unwrap();
        let access = Access { folders: Some(vec![path.clone()]), ..Access::OPERATOR };
        let store = Folder::create(path, Arc::new(access)).await.unwrap();
        store.put("staged", "data".into()).await.unwrap();
        assert!(store.rename("staged", "link/t/object").await.unwrap_err().cause.contains("outside the folders"));
        assert_eq!(outside.path().read_dir().unwrap().count(), 0);
    }
}
