//! The `sasl.*` keys of a `client.properties`, in Java's spelling and in librdkafka's.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::{Configs, SecurityProtocol, TlsConfig};
use highwater_environment::http;
use highwater_security::Secret;
use highwater_security::sasl::{Login, Mechanism, jaas_options};
use serde_json::Value;

/// A client's SASL credentials; `None` if its protocol has no SASL. A bearer token is fetched now, once.
///
/// # Errors
/// A setting is missing or invalid. The message contains no secret.
pub fn of_properties(properties: &Configs) -> Result<Option<Login>, String> {
    let protocol = properties.get("security.protocol").and_then(|name| SecurityProtocol::named(name.trim()));
    if !protocol.is_some_and(SecurityProtocol::has_sasl) {
        return Ok(None);
    }
    let named = first(properties, &["sasl.mechanism", "sasl.mechanisms"]).unwrap_or_default().trim();
    let mechanism =
        Mechanism::named(named).ok_or(format!("sasl.mechanism must be one of {}", Mechanism::NAMES.join(", ")))?;
    let line = properties.get("sasl.jaas.config").map(|line| jaas_options(line)).transpose();
    let mut options = line.map_err(|reason| format!("sasl.jaas.config {reason}"))?.unwrap_or_default();
    let spelled_otherwise: [(&str, &[&str]); 6] = [
        ("username", &["sasl.username"]),
        ("password", &["sasl.password"]),
        ("clientId", &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"]),
        ("clientSecret", &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"]),
        ("ssl.truststore.location", &["https.ca.location"]),
        ("scope", &["sasl.oauthbearer.scope"]),
    ];
    options.extend(
        spelled_otherwise
            .into_iter()
            .filter_map(|(option, keys)| Some((option.to_owned(), first(properties, keys)?.into()))),
    );
    if mechanism != Mechanism::OAuthBearer {
        let missing =
            "no credentials: set username and password in sasl.jaas.config, or sasl.username and sasl.password";
        return Ok(Some(Login::of_options(mechanism, &options).ok_or(missing)?));
    }
    const URL: &str = "sasl.oauthbearer.token.endpoint.url";
    let url = properties.get(URL).ok_or(format!("OAUTHBEARER needs {URL}"))?.trim();
    let secret = bearer_token(url, &options).map_err(|reason| format!("cannot get a token from {URL}: {reason}"))?;
    Ok(Some(Login { mechanism, user: String::new(), secret, is_token: false }))
}

fn first<'a>(properties: &'a Configs, keys: &[&str]) -> Option<&'a str> {
    keys.iter().find_map(|key| properties.get(*key)).map(String::as_str)
}

/// The token in a file, or the one that an issuer grants for a client's credentials (RFC 6749, section 4.4).
fn bearer_token(url: &str, options: &BTreeMap<String, Secret>) -> Result<Secret, Box<dyn std::error::Error>> {
    let tls = TlsConfig::of_jaas_options(options)?;
    if http::path_of(url).is_some() {
        return Ok(http::get(url, &tls)?.trim().into());
    }
    let option = |name: &str| options.get(name).map(Secret::expose);
    let (id, secret) =
        option("clientId").zip(option("clientSecret")).ok_or("the client id or client secret is missing")?;
    let authorization = format!("Basic {}", BASE64.encode(format!("{id}:{secret}"))).into();
    let form: Vec<_> = [("grant_type", "client_credentials")]
        .into_iter()
        .chain(option("scope").map(|scope| ("scope", scope)))
        .collect();
    let response: Value =
        serde_json::from_str(&http::post(url, &tls, &authorization, &form)?).map_err(|_| "the response is not JSON")?;
    Ok(response["access_token"].as_str().ok_or("the response has no access_token")?.into())
}
