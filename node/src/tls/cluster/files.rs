//! The directory `tls` of a data directory, which only the broker's user may enter.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use super::ManagedCertError;

/// The CA certificate, which clients need.
pub(super) const AUTHORITY: &str = "ca.pem";
/// The CA key.
pub(super) const AUTHORITY_KEY: &str = "ca.key";
/// The node's key and certificate, followed by those of the nodes that admitted it.
pub(super) const NODE: &str = "node.pem";
/// The newest roster that the node has seen.
pub(super) const ROSTER: &str = "roster";
/// The node's key while its join is in progress.
pub(super) const APPLICANT_KEY: &str = "joining.key";
/// The hashes of the tokens that the node has used.
pub(super) const USED_TOKENS: &str = "used-tokens";

/// The files of the cluster-managed certificates.
#[derive(Clone, Debug)]
pub struct Files(PathBuf);

impl Files {
    /// Those of a data directory. There may be none.
    pub fn of(data: &Path) -> Self {
        Self(data.join("tls"))
    }

    /// Whether the node has a key.
    pub fn has_node(&self) -> bool {
        self.path(NODE).exists()
    }

    /// The certificate that clients must trust, as PEM, if the cluster has a CA.
    ///
    /// # Errors
    /// The file is there and cannot be read.
    pub fn authority_certificate(&self) -> Result<Option<String>, ManagedCertError> {
        self.read(AUTHORITY)
    }

    /// The paths of the CA's files.
    pub fn authority_paths(&self) -> [PathBuf; 2] {
        [AUTHORITY, AUTHORITY_KEY].map(|name| self.path(name))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<String>, ManagedCertError> {
        match fs::read_to_string(self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| self.failed("read", name, error)),
        }
    }

    /// Reads a file that must be there.
    pub(super) fn require(&self, name: &str) -> Result<String, ManagedCertError> {
        self.read(name)?.ok_or_else(|| ManagedCertError::Lost(self.path(name)))
    }

    /// Replaces a file atomically and durably.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), ManagedCertError> {
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let new = self.path(&format!("{name}.new"));
            let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(new, self.path(name))?;
            self.0.ancestors().take(2).try_for_each(|directory| File::open(directory)?.sync_all())
        };
        write().map_err(|error| self.failed("write", name, error))
    }

    /// Restricts the whole data directory to the broker's user.
    pub(super) fn close_data_directory(&self) -> Result<(), ManagedCertError> {
        let data = self.0.parent().expect("it lies in a data directory");
        let closed = fs::set_permissions(data, Permissions::from_mode(0o700));
        closed.map_err(|error| ManagedCertError::Io { action: "set the permissions of", path: data.to_owned(), error })
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), ManagedCertError> {
        fs::remove_file(self.path(name)).map_err(|error| self.failed("remove", name, error))
    }

    fn failed(&self, action: &'static str, name: &str, error: io::Error) -> ManagedCertError {
        ManagedCertError::Io { action, path: self.path(name), error }
    }
}
