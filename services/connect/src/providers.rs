//! Config providers: `${file:PATH:KEY}`, `${directory:FOLDER:FILE}` and `${env:NAME}` (KIP-297, KIP-632, KIP-887).
//!
//! Invariants:
//! * Only the names in `config.providers` are providers. Any other `${...}` stays as it is.
//! * What a provider returns is not searched for references.
//! * Unless the operator allows it (KIP-993), a configuration from the REST API reads no variable, and no file that a
//!   connector could not read.
//! * Whatever the operator allows, it reads neither the files nor the secret variables of the worker's own keys.
//! * A configuration of a user who is no administrator reads only that user's part of what is allowed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_connect_api::{Access, Error, Pattern, Properties, Result, with_prefix};
use highwater_connect_net::allowed_path;
use highwater_connect_worker::Scope;
use highwater_keys::list_items;
use highwater_text::{Comments, properties, text_file};

/// The largest file of a provider, and the largest resolved value.
const BYTES_MAX: usize = 1024 * 1024;
/// The suffixes of the worker's keys that hold no secret, so that connectors may read their variables.
const PUBLIC_ENDINGS: [&str; 6] =
    ["bootstrap.servers", "group.id", ".host.name", ".registry.url", ".replication.factor", ".storage.topic"];
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The providers that the worker's file declares.
#[derive(Debug, Default)]
pub(crate) struct Providers {
    by_name: BTreeMap<String, Provider>,
    /// The environment variables that may hold the worker's secrets.
    own_variables: Vec<String>,
    /// Set by [`restrict`](Self::restrict).
    limits: Option<Limits>,
}

#[derive(Debug)]
enum Provider {
    /// Reads a key of a `.properties` file. Holds the provider's `allowed.paths`.
    File(Option<Vec<PathBuf>>),
    /// Reads a whole file. Holds the provider's `allowed.paths`.
    Directory(Option<Vec<PathBuf>>),
    /// Reads an environment variable. Holds the provider's `allowlist.pattern`.
    Environment(Option<Pattern>),
}

/// What applies to configurations from the REST API.
#[derive(Debug)]
struct Limits {
    access: Access,
    own_files: Vec<PathBuf>,
}

/// `${provider:path:key}` or `${provider:key}`.
struct Reference<'a> {
    provider: &'a Provider,
    path: &'a str,
    key: &'a str,
    span: std::ops::Range<usize>,
}

impl Providers {
    /// The providers in the worker's `config.providers`. Until they are restricted, only the operator reads files.
    pub fn new(worker: &Properties) -> Result<Self> {
        let mut providers = Self::default();
        let names = worker.get("config.providers").map_or("", String::as_str);
        for name in list_items(names) {
            providers.by_name.insert(name.to_owned(), Provider::new(name, worker)?);
        }

        providers.own_variables = providers.secret_variables_of(worker);
        Ok(providers)
    }

    /// Lets configurations from the REST API read what `access` allows, or a provider's own folders except `own_files`.
    pub fn restrict(&mut self, access: Access, own_files: Vec<PathBuf>) {
        self.limits = Some(Limits { access, own_files });
    }

    /// The folders in the providers' `allowed.paths`.
    pub fn folders(&self) -> impl Iterator<Item = &PathBuf> {
        self.by_name.values().flat_map(|provider| match provider {
            Provider::File(folders) | Provider::Directory(folders) => folders.as_deref().unwrap_or_default(),
            Provider::Environment(_) => &[],
        })
    }

    /// The files that a configuration refers to.
    pub fn files_of(&self, config: &Properties) -> Vec<PathBuf> {
        config.values().flat_map(|value| self.references(value)).filter_map(|reference| reference.file()).collect()
    }

    /// Replaces all references. One that cannot be resolved is an error.
    pub fn resolve(&self, config: &Properties, scope: &Scope) -> Result<Properties> {
        config.iter().map(|(key, value)| Ok((key.clone(), self.expand(value, scope)?))).collect()
    }

    fn secret_variables_of(&self, worker: &Properties) -> Vec<String> {
        let mut variables = Vec::new();
        for (key, value) in worker {
            // A URL may have a password or a token in it.
            let is_public = PUBLIC_ENDINGS.iter().any(|ending| key.ends_with(ending))
                && self.expand(value, &Scope::Operator).is_ok_and(|resolved| !resolved.contains(['@', '?']));
            for reference in self.references(value) {
                if !is_public && matches!(reference.provider, Provider::Environment(_)) {
                    variables.push(reference.key.to_owned());
                }
            }
        }
        variables
    }

    fn expand(&self, value: &str, scope: &Scope) -> Result<String> {
        let mut expanded = String::new();
        let mut copied_end = 0;

        for reference in self.references(value) {
            let written = &value[reference.span.clone()];
            let resolved = self.read(&reference, scope).map_err(|error| error.about(written))?;

            expanded.push_str(&value[copied_end..reference.span.start]);
            expanded.push_str(&resolved);
            copied_end = reference.span.end;
            if expanded.len() > BYTES_MAX {
                return Err(Error::config(format_args!("the resolved value is over {BYTES_MAX} bytes")));
            }
        }
        Ok(expanded + &value[copied_end..])
    }

    /// The references to declared providers in a value, from left to right.
    fn references<'a>(&'a self, value: &'a str) -> impl Iterator<Item = Reference<'a>> {
        let mut end = 0;
        value.split_inclusive('}').filter_map(move |piece| {
            end += piece.len();
            let (_, inside) = piece.strip_suffix('}')?.rsplit_once("${")?;
            let start = end - inside.len() - "${}".len();

            let (name, rest) = inside.split_once(':')?;
            let (path, key) = rest.split_once(':').unwrap_or(("", rest));
            Some(Reference { provider: self.by_name.get(name)?, path, key, span: start..end })
        })
    }

    fn read(&self, reference: &Reference<'_>, scope: &Scope) -> Result<String> {
        let text = |folders, comments| {
            let file = reference.file().ok_or_else(|| Error::config("expected a path, a colon and a name"))?;
            read_file(&self.access(folders, scope), &file, Option::is_some(folders), scope, comments)
        };

        match reference.provider {
            Provider::Directory(folders) => text(folders, Comments::None),
            Provider::File(folders) => {
                let text = text(folders, Comments::Properties)?;
                let found = properties::parse(&text).into_iter().rfind(|(key, _)| key == reference.key);
                found.map(|(_, value)| value).ok_or_else(|| Error::config("the file has no such key"))
            }
            Provider::Environment(allowlist) => self.read_variable(reference.key, allowlist.as_ref(), scope),
        }
    }

    fn read_variable(&self, name: &str, allowlist: Option<&Pattern>, scope: &Scope) -> Result<String> {
        // The C library would take `NAME=start` for a name, and return what follows the next `=` in NAME's value.
        if name.contains('=') {
            return Err(Error::config("the name is invalid"));
        }

        let prefix = scope.variable_prefix().ok_or_else(|| Error::config("this connector may read no variable"))?;
        if !name.starts_with(&prefix) {
            return Err(Error::config("the variable is not the owner's")
                .with_remedy(format_args!("Choose one whose name starts with {prefix}.")));
        }

        let is_operators = *scope == Scope::Operator;
        if !is_operators && self.own_variables.iter().any(|own| own == name) {
            return Err(Error::config("the worker's own configuration uses the variable")
                .with_remedy("Give the connector a variable of its own."));
        }

        let is_allowed = allowlist.map_or(Ok(is_operators), |pattern| pattern.matches(name))?;
        if !is_allowed {
            return Err(Error::config("this worker does not allow the variable")
                .with_remedy("Add it to the provider's param.allowlist.pattern in the worker's file."));
        }

        std::env::var(name).map_err(|_| Error::config("the variable is not set, or is not UTF-8"))
    }

    /// The files that a provider may read, given the `folders` of its `allowed.paths`.
    fn access(&self, folders: &Option<Vec<PathBuf>>, scope: &Scope) -> Access {
        let within = |folders, protected| Access { folders, protected, ..Access::OPERATOR };
        scope.narrow(match &self.limits {
            _ if *scope == Scope::Operator => within(folders.clone(), Vec::new()),
            Some(limits) if folders.is_some() => within(folders.clone(), limits.own_files.clone()),
            Some(limits) => limits.access.clone(),
            None => within(Some(Vec::new()), Vec::new()),
        })
    }
}

impl Provider {
    fn new(name: &str, worker: &Properties) -> Result<Self> {
        let prefix = format!("config.providers.{name}.");
        let problem = |key: &str, why: &dyn std::fmt::Display| Error::config(format_args!("{prefix}{key}: {why}"));

        let mut keys = with_prefix(worker, &prefix);
        let class = keys.remove("class").unwrap_or_else(|| name.to_owned());
        let mut folders = || {
            let listed = keys.remove("param.allowed.paths").filter(|list| !list.trim().is_empty());
            listed.map(|list| real_paths(&list)).transpose().map_err(|error| problem("param.allowed.paths", &error))
        };

        let provider = match class.trim().trim_start_matches(PACKAGE) {
            "FileConfigProvider" | "file" => Self::File(folders()?),
            "DirectoryConfigProvider" | "directory" | "dir" => Self::Directory(folders()?),
            "EnvVarConfigProvider" | "env" => {
                let pattern = keys.remove("param.allowlist.pattern").map(|pattern| Pattern::new(&pattern));
                Self::Environment(pattern.transpose().map_err(|error| problem("param.allowlist.pattern", &error))?)
            }
            _ => {
                let why = "must be FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider";
                return Err(problem("class", &why));
            }
        };

        // A mistyped limit would be no limit.
        if let Some(unknown) = keys.keys().next() {
            return Err(problem(unknown, &"is not a key of this provider"));
        }
        Ok(provider)
    }
}

impl Reference<'_> {
    fn file(&self) -> Option<PathBuf> {
        match self.provider {
            _ if self.path.is_empty() => None,
            Provider::File(_) => Some(self.path.into()),
            Provider::Directory(_) => (!self.key.contains('/')).then(|| Path::new(self.path).join(self.key)),
            Provider::Environment(_) => None,
        }
    }
}

/// The paths in a list, absolute and without symbolic links.
pub(crate) fn real_paths(list: &str) -> Result<Vec<PathBuf>> {
    list_items(list).map(|path| allowed_path(&Access::OPERATOR, path)).collect()
}

fn read_file(access: &Access, path: &Path, has_own_folders: bool, scope: &Scope, comments: Comments) -> Result<String> {
    let remedy = if scope.is_confined() {
        "Choose a file below owners/USER in the provider's param.allowed.paths."
    } else {
        "Choose a file below the provider's param.allowed.paths that the worker itself does not use."
    };
    let path =
        allowed_path(access, path).map_err(|error| if has_own_folders { error.with_remedy(remedy) } else { error })?;

    // Opening a pipe would block the worker.
    if !path.metadata().map_err(Error::config)?.is_file() {
        return Err(Error::config("it is not a regular file"));
    }
    text_file::read(&path, BYTES_MAX as u64, comments).map_err(Error::config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn providers(lines: &str) -> Result<Providers> {
        Providers::new(&properties::parse(&format!("config.providers=file,dir,env\n{lines}")).into_iter().collect())
    }

    #[test]
    fn only_declared_providers_are_resolved_and_only_once() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("db"), "user = ${env:PATH}\r\n").unwrap();
        let providers = providers("").unwrap();
        let at = folder.path().display();
        let value = format!("${{topic}}-${{vault:a:b}}-${{file:{at}/db:user}}-${{dir:{at}:db}}${{");
        let expected = "${topic}-${vault:a:b}-${env:PATH}-user = ${env:PATH}\n${";
        assert_eq!(providers.expand(&value, &Scope::Operator).unwrap(), expected);
        for missing in [format!("file:{at}/db:other"), format!("dir:{at}:../db"), format!("file:{at}:a")] {
            assert!(providers.expand(&format!("${{{missing}}}"), &Scope::Operator).is_err(), "{missing}");
        }
    }

    #[test]
    fn the_rest_api_reads_only_what_the_operator_has_allowed() {
        let folder = tempfile::tempdir().unwrap();
        let at = folder.path().canonicalize().unwrap();
        for name in ["db", "own"] {
            std::fs::write(at.join(name), "k=v").unwrap();
        }

        let reads = |lines: &str, reference: &str| {
            let mut providers = providers(lines).unwrap();
            providers.restrict(Access { folders: Some(Vec::new()), ..Access::OPERATOR }, vec![at.join("own")]);
            providers.expand(&format!("${{{reference}}}"), &Scope::Shared).is_ok()
        };
        let allowed = format!("config.providers.file.param.allowed.paths={}", at.display());
        let file = |name| format!("file:{}/{name}:k", at.display());
        assert!(reads(&allowed, &file("db")) && !reads(&allowed, &file("own")) && !reads("", &file("db")));
        let pattern = |pattern| format!("config.providers.env.param.allowlist.pattern={pattern}");
        assert!(reads(&pattern("P.*"), "env:PATH") && !reads(&pattern("P"), "env:PATH") && !reads("", "env:PATH"));
    }

    #[test]
    fn the_rest_api_reads_no_variable_that_may_hold_a_secret_of_the_worker() {
        for (line, is_shared) in [
            ("sasl.password=${env:CARGO_PKG_NAME}", false),
            ("value.converter.schema.registry.url=https://me:${env:CARGO_PKG_NAME}@registry", false),
            ("bootstrap.servers=${env:CARGO_PKG_NAME}", true),
        ] {
            let providers = providers(&format!("config.providers.env.param.allowlist.pattern=.*\n{line}")).unwrap();
            for reference in ["${env:CARGO_PKG_NAME}", "${env:any:CARGO_PKG_NAME}"] {
                assert_eq!(providers.expand(reference, &Scope::Shared).is_ok(), is_shared, "{line}");
                assert!(providers.expand(reference, &Scope::Operator).is_ok());
            }
        }
    }

    #[test]
    fn a_mistyped_limit_is_refused() {
        let problem = providers("config.providers.file.param.allowed.path=/srv").unwrap_err();
        assert_eq!(problem.cause, "config.providers.file.param.allowed.path: is not a key of this provider");
    }
}
