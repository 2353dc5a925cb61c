//! Keeps a node from losing its security because a flag or a configuration key was left out.
//!
//! The file `protections` in the data directory lists the protections of the last start, one per line. A start with
//! fewer is refused unless `unsafe.allow.security.downgrade` is set.
//!
//! Deliberately absent: defence against someone who can write to the data directory or to the configuration.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

use highwater_core::config::{BrokerConfig, ClientAuth, Listener, SecurityProtocol};
use highwater_core::controller::METADATA_LOG;
use highwater_text::Comments;
use highwater_text::text_file::{self, TextError};
use slog::{Logger, warn};

use crate::disk::SCRATCH_DIRECTORY;

/// The file in the data directory.
const FILE: &str = "protections";

/// The maximum size of the file.
const BYTES_MAX: u64 = 4096;

/// The key that allows fewer protections.
const KEY: &str = "unsafe.allow.security.downgrade";

/// The mode of a directory that only its owner can enter.
const PRIVATE: u32 = 0o700;

/// Something that a configuration guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Protection {
    Authorization,
    ClientAuthentication,
    ClientEncryption,
    NodeAuthentication,
    NodeEncryption,
}

/// Why a broker refuses to start.
#[derive(Debug, thiserror::Error)]
pub enum DowngradeError {
    /// It has fewer protections than at its last start.
    #[error(
        "this node last ran with {0}, which this configuration turns off. Start it with the same flags and \
         configuration as before, such as --secure. To lower its security on purpose, start it once with --set \
         {KEY}=true"
    )]
    Lowered(String),
    /// It is unknown what it had.
    #[error("cannot read the file {FILE} in the data directory: {0}; delete it to accept the current configuration")]
    Unreadable(#[from] TextError),
}

/// The protections of the last start and of this one.
#[derive(Debug)]
pub struct Protections {
    before: BTreeSet<Protection>,
    now: BTreeSet<Protection>,
}

impl Protections {
    /// Compares a configuration with that of the last start. `may_open_nodes` is the operator's own setting of
    /// `unsafe.allow.unauthenticated.nodes`, which is explicit enough for the inter-node listener.
    ///
    /// # Errors
    /// The broker must not start.
    pub fn check(
        config: &BrokerConfig,
        may_open_nodes: bool,
        directory: &Path,
        log: &Logger,
    ) -> Result<Self, DowngradeError> {
        let text = match text_file::read(&directory.join(FILE), BYTES_MAX, Comments::None) {
            Err(TextError::Io(error)) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text?,
        };
        let was_recorded = |protection: &Protection| text.split_whitespace().any(|word| word == protection.name());
        let before: BTreeSet<_> = Protection::ALL.into_iter().filter(was_recorded).collect();
        let lost: Vec<_> = before.iter().filter(|it| it.holds(config) == Some(false)).collect();
        let described = lost.iter().map(|it| it.description()).collect::<Vec<_>>().join(", ");
        let is_allowed = config.access.allows_downgrade;
        match lost.is_empty() {
            true if is_allowed => {
                warn!(log, "remove {} again: it lets any later start lower this node's security", KEY)
            }
            true => {}
            false if is_allowed || may_open_nodes && lost.iter().all(|it| it.is_about_nodes()) => {
                warn!(log, "security is lowered: this node no longer has {}", described);
            }
            false => return Err(DowngradeError::Lowered(described)),
        }
        Ok(Self { before, now: Protection::ALL.into_iter().filter(|it| it.holds(config) == Some(true)).collect() })
    }

    /// Records the protections of this start, and restricts the directories that hold secrets. A failure is only a
    /// warning: a node must start on a full disk, and on a volume that it does not own.
    pub fn record(&self, directory: &Path, log: &Logger) {
        // Users can be created at any time, and snapshots of the metadata pass through the scratch directory.
        let mut private = vec![directory.join(METADATA_LOG), directory.join(SCRATCH_DIRECTORY)];
        // Only when protections are added, so that an operator can open the records to a backup job.
        private.extend((!self.now.is_subset(&self.before)).then(|| directory.to_owned()));
        for path in private {
            if let Err(error) = restrict(&path) {
                warn!(log, "cannot restrict {} to its owner, so other users may read it: {}", path.display(), error);
            }
        }
        if self.now != self.before
            && let Err(error) = self.write(directory)
        {
            warn!(log, "cannot write the file {} in the data directory: {}", FILE, error);
        }
    }

    fn write(&self, directory: &Path) -> io::Result<()> {
        let unfinished = directory.join(SCRATCH_DIRECTORY).join(FILE);
        let mut file = File::create(&unfinished)?;
        self.now.iter().try_for_each(|protection| writeln!(file, "{}", protection.name()))?;
        file.sync_all()?;
        fs::rename(unfinished, directory.join(FILE))?;
        File::open(directory)?.sync_all()
    }
}

impl Protection {
    const ALL: [Self; 5] = [
        Self::Authorization,
        Self::ClientAuthentication,
        Self::ClientEncryption,
        Self::NodeAuthentication,
        Self::NodeEncryption,
    ];

    /// Its word in the file.
    fn name(self) -> &'static str {
        match self {
            Self::Authorization => "authorization",
            Self::ClientAuthentication => "client-authentication",
            Self::ClientEncryption => "client-encryption",
            Self::NodeAuthentication => "node-authentication",
            Self::NodeEncryption => "node-encryption",
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Authorization => "an authorizer for ACLs",
            Self::ClientAuthentication => "authentication on every client listener",
            Self::ClientEncryption => "TLS on every client listener",
            Self::NodeAuthentication => "authentication between nodes",
            Self::NodeEncryption => "TLS between nodes",
        }
    }

    fn is_about_nodes(self) -> bool {
        matches!(self, Self::NodeAuthentication | Self::NodeEncryption)
    }

    /// Whether a configuration guarantees it; `None` if it has no listener of that kind.
    fn holds(self, config: &BrokerConfig) -> Option<bool> {
        let on_all = |has: &dyn Fn(&Listener) -> bool| {
            let listeners = config.listeners.iter().enumerate();
            let listeners = listeners.filter(|(index, _)| config.is_internal(*index) == self.is_about_nodes());
            listeners.map(|(_, listener)| has(listener)).reduce(|all, one| all && one)
        };
        let requires_certificate =
            |it: &Listener| config.tls.get(&it.name).is_some_and(|tls| tls.client_auth == ClientAuth::Required);
        match self {
            Self::Authorization => Some(config.access.policy.is_some()),
            Self::ClientAuthentication => on_all(&|it| it.protocol.has_sasl() || requires_certificate(it)),
            Self::NodeAuthentication => on_all(&|it| it.protocol != SecurityProtocol::Plaintext),
            Self::ClientEncryption | Self::NodeEncryption => on_all(&|it| it.protocol.is_encrypted()),
        }
    }
}

/// Lets only its owner enter a directory, which is created if it is missing.
fn restrict(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(PRIVATE).create(directory)?;
    let mode = fs::metadata(directory)?.permissions().mode();
    match mode & 0o077 {
        0 => Ok(()),
        open => fs::set_permissions(directory, Permissions::from_mode(mode & !open)),
    }
}

#[cfg(test)]
mod tests {
    use highwater_core::config::AUTHORIZER;

    use super::*;

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    /// Starts a node with each configuration in turn, and returns the refusal of the last.
    fn refusal(starts: &[Pairs<'_>]) -> Option<String> {
        let (directory, log) = (tempfile::tempdir().unwrap(), Logger::root(slog::Discard, slog::o!()));
        let start = |pairs: &Pairs<'_>| {
            let config = BrokerConfig::from_pairs(pairs.iter().map(|(key, value)| (*key, *value, "test"))).unwrap();
            Protections::check(&config, false, directory.path(), &log).map(|it| it.record(directory.path(), &log))
        };
        let (last, earlier) = starts.split_last().unwrap();
        earlier.iter().for_each(|pairs| start(pairs).unwrap());
        start(last).err().map(|error| error.to_string())
    }

    #[test]
    fn losing_any_protection_takes_the_key_once() {
        let (sasl, tls) = (("listeners", "SASL_PLAINTEXT://a:1"), ("listeners", "SSL://a:1"));
        let nodes = ("listeners", "PLAINTEXT://a:1,INTERNAL://a:2");
        let node_tls = ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INTERNAL:SSL");
        let rows: [(Pairs<'_>, Pairs<'_>, &str); 5] = [
            (&[("authorizer.class.name", AUTHORIZER)], &[], "with an authorizer for ACLs, which"),
            (&[sasl], &[("listeners", "SASL_PLAINTEXT://a:1,PLAINTEXT://a:2")], "with authentication on every"),
            (&[("listeners", "SASL_SSL://a:1")], &[tls], "with authentication on every client listener, which"),
            (&[("listeners", "SASL_SSL://a:1")], &[sasl], "with TLS on every client listener, which"),
            (&[nodes, node_tls], &[nodes], "with authentication between nodes, TLS between nodes, which"),
        ];
        for (high, low, expected) in rows {
            assert!(refusal(&[low, high, high, low]).is_some_and(|error| error.contains(expected)), "{expected}");
            assert_eq!(refusal(&[high, &[low, &[(KEY, "true")]].concat(), low]), None, "{expected}");
        }
    }

    #[test]
    fn a_node_without_an_inter_node_listener_may_get_any() {
        assert_eq!(refusal(&[&[], &[("listeners", "PLAINTEXT://a:1,INTERNAL://a:2")]]), None);
    }
}
