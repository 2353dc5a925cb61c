//! Finds a worker's brokers and credentials as the other commands do, where the worker's own keys name none.

use std::path::{Path, PathBuf};

use highwater_connect_api::Properties;
use highwater_program::failure::Failure;
use highwater_text::{Comments, properties, text_file};

use super::keys::CLIENT_KEYS;
use crate::files::FILE_BYTES_MAX;

const BOOTSTRAP_KEY: &str = "bootstrap.servers";

/// What the environment says about the cluster.
#[derive(Default)]
pub(crate) struct Environment {
    bootstrap: Option<String>,
    pub(super) client_file: Option<PathBuf>,
}

impl Environment {
    pub fn read() -> Self {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        Self {
            bootstrap: variable("HIGHWATER_BOOTSTRAP"),
            client_file: variable("HIGHWATER_CLIENT_CONFIG").map(PathBuf::from),
        }
    }

    /// The keys that apply where `worker` does not set them. `flagged` is the file of `--config`.
    pub(super) fn defaults(&self, worker: &Properties, flagged: Option<&Path>) -> Result<Properties, Failure> {
        let mut defaults = match (flagged, &self.client_file) {
            (Some(file), _) => client_keys(file)?,
            // A worker with its own security settings must not get parts of a person's.
            (None, Some(file)) if !worker.contains_key("security.protocol") => client_keys(file)?,
            (None, _) => Properties::new(),
        };
        if let Some(servers) = &self.bootstrap {
            defaults.insert(BOOTSTRAP_KEY.to_owned(), servers.clone());
        }

        // The environment's credentials are for its own brokers, and must not be sent to another cluster.
        let both = worker.get(BOOTSTRAP_KEY).zip(defaults.get(BOOTSTRAP_KEY));
        let is_other_cluster = flagged.is_none() && both.is_some_and(|(own, default)| own.trim() != default.trim());
        Ok(if is_other_cluster { Properties::new() } else { defaults })
    }
}

/// The client keys in `file`. Others are left out, since a consumer's `group.id` means something else to a worker.
fn client_keys(file: &Path) -> Result<Properties, Failure> {
    let unreadable = |error| Failure::usage(format_args!("{}: {error}", file.display()));
    let text = text_file::read(file, FILE_BYTES_MAX, Comments::Properties).map_err(unreadable)?;
    Ok(properties::parse(&text)
        .into_iter()
        .filter(|(key, _)| key == BOOTSTRAP_KEY || key == highwater_platform::URL_KEY || CLIENT_KEYS.covers(key))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_environment_applies_unless_the_worker_has_its_own_cluster_or_credentials() {
        let keys = |pairs: &str| Properties::from_iter(properties::parse(&pairs.replace(' ', "\n")));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "bootstrap.servers=a\nsasl.password=p\ngroup.id=g").unwrap();

        for (worker, bootstrap, is_flagged, expected) in [
            ("", None, false, "bootstrap.servers=a sasl.password=p"),
            ("", Some("b"), false, "bootstrap.servers=b sasl.password=p"),
            ("security.protocol=SSL", Some("b"), false, "bootstrap.servers=b"),
            ("bootstrap.servers=c", None, false, ""),
            ("bootstrap.servers=c", None, true, "bootstrap.servers=a sasl.password=p"),
        ] {
            let environment =
                Environment { bootstrap: bootstrap.map(str::to_owned), client_file: Some(file.path().into()) };
            let defaults = environment.defaults(&keys(worker), is_flagged.then(|| file.path()));
            assert_eq!(defaults.unwrap(), keys(expected), "{worker}");
        }
    }
}
