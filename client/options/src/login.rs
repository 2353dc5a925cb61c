//! Turns a client's SASL settings into credentials, which for OAUTHBEARER means fetching a token.

use highwater_base::config::{Configs, TlsConfig};
use highwater_client::keys::{Sasl, Security, TOKEN_URL, TokenSource};
use highwater_http_client::{self as http, Credentials, oauth};
use highwater_platform::URL_KEY;
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism};

/// The credentials. A bearer token is fetched now, which blocks.
///
/// # Errors
/// No token can be had. The message contains no secret.
pub fn of(sasl: &Sasl) -> Result<Login, String> {
    match sasl {
        Sasl::Login(login) => Ok(login.clone()),
        Sasl::Bearer(source) => {
            let secret = bearer_token(source).map_err(|why| format!("cannot get a token from {TOKEN_URL}: {why}"))?;
            Ok(Login { mechanism: Mechanism::OAuthBearer, user: String::new(), secret, is_token: false })
        }
    }
}

/// The token in a file, or the one that an issuer grants for a client's credentials (RFC 6749, section 4.4).
fn bearer_token(TokenSource { url, options }: &TokenSource) -> Result<Secret, Box<dyn std::error::Error>> {
    let tls = TlsConfig::of_jaas_options(options)?;
    if http::path_of(url).is_some() {
        return Ok(http::get(url, &tls)?.trim().into());
    }

    let option = |name: &str| options.get(name).map(Secret::expose);
    let (id, secret) =
        option("clientId").zip(option("clientSecret")).ok_or("the client id or client secret is missing")?;
    Ok(oauth::fetch_token(url, &tls, &Credentials::basic(id, secret), option("scope"))?)
}

/// The keys with which a service reaches the registry of its own cluster, by the names of Confluent's serdes: the
/// `urls`, with the password and the TLS settings of its `client` keys.
///
/// # Errors
/// The keys are invalid, or a URL would expose the password.
pub fn registry_keys(urls: &str, client: &Configs) -> Result<Configs, String> {
    let Security { tls, sasl } = Security::of(client)?;
    let mut keys = Configs::from([("schema.registry.url".to_owned(), urls.to_owned())]);
    for (key, value) in client.iter().filter(|(key, _)| key.starts_with("ssl.")) {
        keys.insert(format!("schema.registry.{key}"), value.clone());
    }

    if let Some(Sasl::Login(login)) = sasl {
        if tls.is_some() && !urls.split(',').all(|url| http::is_private(url.trim())) {
            return Err(format!("{URL_KEY}: {}", http::FetchError::ExposedCredentials));
        }
        keys.insert("basic.auth.credentials.source".to_owned(), "USER_INFO".to_owned());
        keys.insert("basic.auth.user.info".to_owned(), format!("{}:{}", login.user, login.secret.expose()));
    }
    Ok(keys)
}
