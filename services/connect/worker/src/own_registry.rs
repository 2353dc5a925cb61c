//! The schema registry of the worker's own cluster, which converters reach with the worker's credentials.
//!
//! Invariant: those credentials go only to the operator's URLs, over TLS as the operator has configured it.

use highwater_connect_api::{Description, Key, Properties};

const URL: &str = "schema.registry.url";
const TLS_PREFIX: &str = "schema.registry.ssl.";
const CERTIFICATES: &str = "schema.registry.ssl.truststore.certificates";

/// A converter's keys, completed for the cluster's registry.
pub(crate) enum Completed {
    /// Every key that names a host or a file is the operator's.
    AsWorker(Properties),
    /// The converter has its own registry or credentials.
    AsConfigured(Properties),
}

/// Completes a converter's `keys` from the worker's `own`, if they name no other registry. Neither has a prefix.
pub(crate) fn complete(plugin: &Description, mut keys: Properties, own: &Properties) -> Completed {
    let own_urls = urls(own);
    let names_another = urls(&keys).iter().any(|url| !own_urls.contains(url));
    if Key::find(plugin.keys, URL).is_none() || own_urls.is_empty() || names_another {
        return Completed::AsConfigured(keys);
    }

    let is_credential = |key: &str| key.ends_with("auth.user.info") || key.starts_with("bearer.auth.");
    if !keys.iter().any(|(key, value)| is_credential(key) && !value.is_empty()) {
        keys.retain(|key, _| !key.starts_with("schema.registry.") && !key.contains(".auth."));
        keys.extend(own.clone());
        return Completed::AsWorker(keys);
    }

    keys.insert(URL.to_owned(), own[URL].clone());
    if let Some(certificates) = own.get(CERTIFICATES)
        && !keys.keys().any(|key| key.starts_with(TLS_PREFIX))
    {
        keys.insert(CERTIFICATES.to_owned(), certificates.clone());
    }
    Completed::AsConfigured(keys)
}

fn urls(keys: &Properties) -> Vec<&str> {
    let all = keys.get(URL).into_iter().flat_map(|list| list.split(','));
    all.map(|url| url.trim().trim_end_matches('/')).filter(|url| !url.is_empty()).collect()
}
