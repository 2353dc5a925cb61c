//! Decides which files and hosts a connector from the REST API may name.
//!
//! A *protected* path is denied even inside an allowed folder. The operator's configuration files, the secrets that
//! they refer to, and the installation are protected. `providers` resolve references such as `${file:PATH:KEY}`.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use highwater_client::keys::TOKEN_URL;
use highwater_connect_api::{Access, Config, Error, Hosts, Properties, Result};
use highwater_connect_net::allowed_path;
use highwater_http_client::path_of;
use highwater_security::sasl::jaas_options;

use super::standalone;
use crate::providers::{Providers, real_paths};

/// The worker's environment, and the default folders of a broker and of services that were started in the same folder.
const ALWAYS_PROTECTED: [&str; 4] = ["/proc", "highwater-data", "connect-identity", "sql-identity"];
/// The variables that name the files with which a pod proves its role.
const TOKEN_FILE_VARIABLES: [&str; 2] = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"];

/// The limits of connectors from the REST API, which are also applied to `providers`. `worker` and `connectors` are
/// the unresolved contents of the operator's `files`.
pub(super) fn restrict(
    keys: &Config,
    providers: &mut Providers,
    worker: &Properties,
    connectors: &[&Properties],
    files: &[PathBuf],
) -> Result<Access> {
    let folders = match keys.optional("connect.allowed.paths") {
        Some(list) => real_paths(list).map_err(|error| error.about("connect.allowed.paths"))?,
        None => Vec::from_iter(default_folder(std::env::current_dir().map_err(Error::config)?, std::env::home_dir())),
    };

    // Not even a provider's `allowed.paths` makes these readable.
    let mut own_files = files.to_vec();
    own_files.extend(connectors.iter().copied().flat_map(stores));
    own_files.extend(stores(keys.properties()));
    own_files.extend(providers.files_of(worker));
    own_files.extend(installation(keys));
    let own_files = spellings(own_files);

    let mut protected = spellings(connectors.iter().flat_map(|config| providers.files_of(config)));
    for provider_folder in providers.folders() {
        // Protecting a folder that contains an allowed one would leave connectors nothing.
        if !folders.iter().any(|allowed| allowed.starts_with(provider_folder)) {
            protected.push(provider_folder.clone());
        }
    }
    protected.extend(own_files.clone());

    let hosts = match keys.optional("connect.allowed.hosts") {
        Some(_) => listed_hosts(&keys.list("connect.allowed.hosts"))?,
        None => Hosts::NotLinkLocal,
    };
    let has_instance_credentials = keys.boolean("connect.allow.instance.credentials");
    let access = Access { folders: Some(folders), protected, hosts, has_instance_credentials };

    providers.restrict(access.clone(), own_files);
    Ok(access)
}

/// Fails at an entry that no host can match.
fn listed_hosts(entries: &[&str]) -> Result<Hosts> {
    let is_host = |entry: &str| entry.parse::<IpAddr>().is_ok() || !entry.contains([':', '/', '[']);
    match entries.iter().find(|entry| !is_host(entry)) {
        Some(entry) => Err(Error::config(format_args!("connect.allowed.hosts: {entry} is not a host"))
            .with_remedy("List names, `*.` with a domain, or addresses, without a port or a scheme.")),
        None => Ok(Hosts::Only(entries.iter().map(ToString::to_string).collect())),
    }
}

/// The working directory, unless it is `/` or contains the home directory.
///
/// Service managers and containers start a program in `/` or in a home directory, where writing a file runs code.
fn default_folder(current: PathBuf, home: Option<PathBuf>) -> Option<PathBuf> {
    let home = home.map_or_else(|| "/".into(), |home| home.canonicalize().unwrap_or(home));
    (!home.starts_with(&current) && current.parent().is_some()).then_some(current)
}

/// The keystores, truststores and token files that client keys name, below any prefix.
fn stores(config: &Properties) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for (key, value) in config {
        if key.ends_with(".location") {
            paths.push(value.trim().into());
        } else if key.ends_with(TOKEN_URL) {
            paths.extend(path_of(value.trim()).map(Path::to_owned));
        } else if key.ends_with("sasl.jaas.config") {
            for (name, option) in jaas_options(value).unwrap_or_default() {
                if name.ends_with(".location") {
                    paths.push(option.expose().into());
                }
            }
        }
    }
    paths
}

/// The programs, the state and the tokens of this installation.
fn installation(keys: &Config) -> Vec<PathBuf> {
    let mut paths: Vec<_> = keys.list("plugin.path").into_iter().map(PathBuf::from).collect();
    paths.extend(ALWAYS_PROTECTED.map(PathBuf::from));

    if let Ok(program) = std::env::current_exe() {
        paths.extend([program.with_file_name("highwater"), program]);
    }
    if let Some(offsets_file) = standalone::offsets_file(keys) {
        paths.extend([standalone::id_file(offsets_file), offsets_file.into()]);
    }

    paths.extend(TOKEN_FILE_VARIABLES.iter().filter_map(std::env::var_os).map(PathBuf::from));
    paths
}

/// Each path as it is written, since its links may be redirected later, and as it resolves now.
fn spellings(paths: impl IntoIterator<Item = PathBuf>) -> Vec<PathBuf> {
    let mut spellings = Vec::new();
    for path in paths {
        spellings.extend(std::path::absolute(&path).ok());
        spellings.extend(allowed_path(&Access::OPERATOR, path).ok());
    }
    spellings
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use highwater_connect_worker::Scope;

    use super::*;
    use crate::config::tests::config;

    #[test]
    fn the_default_folder_never_contains_the_home_directory() {
        let is_default = |current: &str| default_folder(current.into(), Some("/users/me".into())).is_some();
        assert!(is_default("/srv/connect") && is_default("/users/me/connect"));
        assert!(!is_default("/") && !is_default("/users") && !is_default("/users/me"));
    }

    /// A connector's author got the worker's password by repeating its reference.
    #[test]
    fn no_provider_and_no_path_leads_to_the_workers_secret_even_after_its_rotation() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        let located = |text: &str| text.replace('@', folder.path().to_str().unwrap());
        for name in ["first", "second", "shared"] {
            fs::write(at(name), "k=v").unwrap();
        }
        symlink("first", at("own")).unwrap();
        let lines = "connect.allowed.paths=@ config.providers=file,dir config.providers.file.param.allowed.paths=@ \
                     config.providers.dir.param.allowed.paths=@ sasl.password=${file:@/own:k}";
        let worker = config(&located(lines)).unwrap();

        fs::remove_file(at("own")).unwrap();
        symlink("second", at("own")).unwrap();
        fs::hard_link(at("second"), at("hard")).unwrap();

        for name in ["own", "first", "second", "hard", "absent/../own", ".//own", "shared"] {
            assert_eq!(allowed_path(&worker.access, at(name)).is_ok(), name == "shared", "{name}");
            for reference in [format!("${{file:@/{name}:k}}"), format!("${{dir:@:{name}}}")] {
                let resolved =
                    worker.providers.resolve(&[("key".to_owned(), located(&reference))].into(), &Scope::Shared);
                assert_eq!(resolved.is_ok(), name == "shared", "{reference}");
            }
        }
    }

    #[test]
    fn the_workers_own_files_are_protected_inside_an_allowed_folder() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("secrets"), "k=v").unwrap();
        let lines = "connect.allowed.paths=@ plugin.path=@/plugins producer.ssl.keystore.location=@/own.p12 \
                     config.providers=file,dir config.providers.dir.param.allowed.paths=@/mounted \
                     sasl.password=${file:@/secrets:k} offset.storage.file.filename=@/offsets";
        let access = config(&lines.replace('@', folder.path().to_str().unwrap())).unwrap().access;
        let allows = |name| allowed_path(&access, folder.path().join(name)).is_ok();
        assert!(allows("data.txt"));
        for name in ["plugins/new", "own.p12", "mounted/password", "secrets", "offsets", "offsets.id"] {
            assert!(!allows(name), "{name}");
        }
    }
}
