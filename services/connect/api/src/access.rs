//! What the operator allows a connector's configuration to name.
//!
//! `highwater-connect-net` resolves paths and addresses, and applies these rules to them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::{Error, Result};

/// Instance metadata services outside the link-local ranges: those of AWS on IPv6, and of Alibaba Cloud.
const METADATA_ADDRESSES: [IpAddr; 2] =
    [IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)), IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200))];

/// The files and hosts that a configuration may name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// The folders whose contents may be read and written, as paths with symbolic links resolved. `None` allows all.
    pub folders: Option<Vec<PathBuf>>,
    /// Files and folders that are excluded from `folders`: the worker's own configuration, keys and programs. Any other
    /// path to the same inode is excluded too.
    pub protected: Vec<PathBuf>,
    /// The hosts that may be connected to.
    pub hosts: Hosts,
    /// Whether a connector without keys may use the cloud instance's credentials.
    pub has_instance_credentials: bool,
}

/// The hosts that may be connected to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hosts {
    /// All.
    Any,
    /// All but link-local addresses, where clouds serve credentials.
    NotLinkLocal,
    /// These names and addresses. `*.example.com` stands for all names that end so.
    Only(Vec<String>),
}

impl Access {
    /// For a configuration that the operator has written: any file and any host.
    pub const OPERATOR: Self =
        Self { folders: None, protected: Vec::new(), hosts: Hosts::Any, has_instance_credentials: false };

    /// Whether files or hosts are limited, as for a configuration that the operator has not written. Such a
    /// configuration must not use the worker's environment or standard streams.
    pub fn is_restricted(&self) -> bool {
        self.folders.is_some() || self.hosts != Hosts::Any
    }

    /// Checks an absolute path without symbolic links or `..`.
    pub fn check_path(&self, path: &Path) -> Result<()> {
        let Some(folders) = &self.folders else { return Ok(()) };

        let is_below = |roots: &[PathBuf]| roots.iter().any(|root| path.starts_with(root));
        if is_below(folders) && !is_below(&self.protected) && !self.is_alias_of_protected(path) {
            return Ok(());
        }

        let allowed: Vec<_> = folders.iter().map(|folder| folder.to_string_lossy()).collect();
        let remedy = if allowed.is_empty() {
            "The worker's connect.allowed.paths has no folder for this connector.".to_owned()
        } else {
            format!("Choose another path below {}, or change the worker's connect.allowed.paths.", allowed.join(" or "))
        };
        Err(Error::config(format_args!("{} is outside the folders that this worker allows", path.display()))
            .with_remedy(remedy))
    }

    /// Checks a host's name before it is resolved.
    pub fn check_host(&self, host: &str) -> Result<()> {
        let Hosts::Only(allowed) = &self.hosts else { return Ok(()) };

        let name = host.to_ascii_lowercase();
        let covers = |entry: &String| {
            let entry = entry.to_ascii_lowercase();
            match entry.strip_prefix('*') {
                Some(suffix) => name.ends_with(suffix),
                None => entry == name,
            }
        };
        if allowed.iter().any(covers) { Ok(()) } else { Err(denied(format_args!("the host {host}"))) }
    }

    /// Checks an address that `host` has resolved to. A link-local one must be listed as an address.
    pub fn check_address(&self, host: &str, address: IpAddr) -> Result<()> {
        let address = address.to_canonical();
        let is_link_local = match address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        };
        let is_listed = match &self.hosts {
            Hosts::Any => true,
            Hosts::NotLinkLocal => false,
            Hosts::Only(allowed) => allowed.iter().any(|entry| entry.parse() == Ok(address)),
        };

        if is_listed || !(is_link_local || METADATA_ADDRESSES.contains(&address)) {
            return self.check_host(host);
        }
        Err(denied(format_args!("the link-local address {address} of {host}")))
    }

    /// Whether the path or a folder above it has the inode of a protected one.
    ///
    /// A hard link or a bind mount gives a file a second name. The inodes are read at every check, because rotating a
    /// mounted secret points its symbolic link at a new file.
    fn is_alias_of_protected(&self, path: &Path) -> bool {
        let identity = |path: &Path| path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
        let protected: Vec<_> = self.protected.iter().filter_map(|path| identity(path)).collect();
        path.ancestors().filter_map(identity).any(|found| protected.contains(&found))
    }
}

fn denied(what: std::fmt::Arguments<'_>) -> Error {
    Error::config(format_args!("this worker does not allow {what}"))
        .with_remedy("Add it to the worker's connect.allowed.hosts.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_must_be_below_an_allowed_folder_and_not_protected() {
        let folders = Some(vec!["/srv/data".into()]);
        let protected = vec!["/srv/data/plugins".into()];
        let access = Access { folders, protected, ..Access::OPERATOR };
        let allows = |path| access.check_path(Path::new(path)).is_ok();
        assert!(allows("/srv/data/a.txt"));
        assert!(!allows("/srv/database") && !allows("/srv/data/plugins/x") && !allows("/etc/passwd"));
    }

    #[test]
    fn a_link_local_address_must_be_listed_itself() {
        let allows = |hosts: &Hosts, host, address: &str| {
            Access { hosts: hosts.clone(), ..Access::OPERATOR }.check_address(host, address.parse().unwrap()).is_ok()
        };
        for address in ["169.254.0.7", "::ffff:169.254.0.7", "fe80::7"] {
            assert!(!allows(&Hosts::NotLinkLocal, "db", address), "{address}");
        }
        assert!(allows(&Hosts::NotLinkLocal, "db", "10.0.0.7"));
        let only = Hosts::Only(vec!["*.example.com".to_owned(), "169.254.0.7".to_owned()]);
        assert!(allows(&only, "DB.example.com", "10.0.0.7") && allows(&only, "169.254.0.7", "169.254.0.7"));
        assert!(!allows(&only, "example.org", "10.0.0.7") && !allows(&only, "db.example.com", "169.254.0.8"));
    }
}
