//! The keys for authentication and authorization. Those that begin with `sasl.` or `ssl.` can also be set per listener.

use highwater_security::sasl::{Mechanism, jaas_options};
use highwater_security::{MappingRules, Principal};

use super::key::{Check, Key, Kind};

/// The `authorizer.class.name` that enables ACLs.
pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

const VALIDATORS: &[&str] = &[
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];

/// The keys, sorted by name.
pub const ACCESS_KEYS: &[Key] = &[
    key(
        "allow.everyone.if.no.acl.found",
        (Kind::Boolean, Some("false"), Check::Any),
        "Whether all users have full access to a resource that has no ACLs. If false, only super users can access it.",
    ),
    key(
        "authorizer.class.name",
        (Kind::String, Some(""), Check::With(authorizer)),
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enable authorization with ACLs. If empty, \
         ACLs are not enforced and every request is allowed.",
    ),
    key(
        "connection.failed.authentication.delay.ms",
        (Kind::Int, Some("100"), Check::AtLeast(0)),
        "The time in milliseconds by which the broker delays its response to a failed SASL authentication.",
    ),
    key(
        "connections.max.reauth.ms",
        (Kind::Long, Some("0"), Check::AtLeast(0)),
        "The time in milliseconds after which a SASL connection must re-authenticate. With 0, re-authentication is \
         required only when the connection's token expires.",
    ),
    key(
        "delegation.token.expiry.time.ms",
        (Kind::Long, Some("86400000"), Check::AtLeast(1)),
        "The time in milliseconds after which a delegation token expires unless it is renewed.",
    ),
    key(
        "delegation.token.max.lifetime.ms",
        (Kind::Long, Some("604800000"), Check::AtLeast(1)),
        "The maximum lifetime of a delegation token in milliseconds, including all renewals.",
    ),
    key(
        "delegation.token.secret.key",
        (Kind::Password, None, Check::Any),
        "The secret from which the HMACs of delegation tokens are derived. It must be the same on every node. If unset \
         or empty, delegation tokens are disabled.",
    ),
    key(
        "sasl.enabled.mechanisms",
        (Kind::List, Some("SCRAM-SHA-512,SCRAM-SHA-256"), Check::OneOf(&Mechanism::NAMES)),
        "The SASL mechanisms with which clients can authenticate on a SASL_PLAINTEXT or SASL_SSL listener.",
    ),
    key(
        "sasl.jaas.config",
        (Kind::Password, None, Check::With(jaas)),
        "The JAAS entry with the username and password for authentication between nodes, if the inter-broker listener \
         uses SASL. Each user_NAME option defines a user of the client listeners, unless the cluster stores a user of \
         that name.",
    ),
    key(
        "sasl.mechanism.inter.broker.protocol",
        (Kind::String, Some("SCRAM-SHA-512"), Check::OneOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])),
        "The SASL mechanism for authentication between nodes, if the inter-broker listener uses SASL.",
    ),
    key(
        "sasl.oauthbearer.clock.skew.seconds",
        (Kind::Int, Some("30"), Check::AtLeast(0)),
        "The tolerated difference in seconds between the clock of the OAuth token issuer and the broker's clock.",
    ),
    key(
        "sasl.oauthbearer.expected.audience",
        (Kind::List, None, Check::Any),
        "The accepted audiences: the aud claim of a bearer token (JWT) must contain one of them. Required for \
         OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.expected.issuer",
        (Kind::String, None, Check::Any),
        "The accepted issuer: the iss claim of a bearer token (JWT) must equal it. Required for OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        (Kind::Long, Some("300000"), Check::AtLeast(100)),
        "The interval in milliseconds at which the broker reloads the issuer's signing keys (JWKS).",
    ),
    key(
        "sasl.oauthbearer.jwks.endpoint.url",
        (Kind::String, None, Check::Any),
        "The location of the issuer's signing keys (JWKS): a file: or https: URL, or an http: URL on loopback. \
         Required for OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.required.scope",
        (Kind::List, None, Check::Any),
        "The OAuth scopes that a bearer token must grant. A token that lacks any of them fails authentication. \
         Highwater's own key.",
    ),
    key(
        "sasl.oauthbearer.scope.claim.name",
        (Kind::String, Some("scope"), Check::Any),
        "The name of the JWT claim that contains the scopes.",
    ),
    key(
        "sasl.oauthbearer.sub.claim.name",
        (Kind::String, Some("sub"), Check::Any),
        "The name of the JWT claim that contains the user name of the principal.",
    ),
    key(
        "sasl.server.callback.handler.class",
        (Kind::Class, None, Check::OneOf(VALIDATORS)),
        "Kafka verifies the signatures of bearer tokens only if this key names its validator class. Highwater always \
         verifies them.",
    )
    .internal(),
    key(
        "ssl.principal.mapping.rules",
        (Kind::String, Some("DEFAULT"), Check::With(|rules| MappingRules::parse(rules).map(drop))),
        "The rules that map the subject (distinguished name) of a client certificate to a principal name. Each rule is \
         DEFAULT or RULE:pattern/replacement/, and the first match applies.",
    ),
    key(
        "super.users",
        (Kind::String, Some(""), Check::With(|text| super_users(text).map(drop))),
        "The principals that bypass all ACLs, separated by semicolons, as in User:alice;User:bob.",
    ),
    key(
        "unsafe.allow.security.downgrade",
        (Kind::Boolean, Some("false"), Check::Any),
        "Whether the node may start without an authorizer, authentication or TLS that it had at its last start. Set it \
         for one start only. Highwater's own key.",
    ),
];

/// These keys are read-only: otherwise permission to alter configurations would be enough to become a super user.
const fn key(
    name: &'static str,
    (kind, default, check): (Kind, Option<&'static str>, Check),
    doc: &'static str,
) -> Key {
    Key::new(name, kind, default, check, doc).read_only()
}

/// Parses `super.users`.
pub(super) fn super_users(text: &str) -> Result<Vec<Principal>, String> {
    let named = text.split(';').map(str::trim).filter(|name| !name.is_empty());
    named
        .map(|name| Principal::parse(name).ok_or_else(|| format!("contains {name:?}, which is not User:NAME")))
        .collect()
}

fn authorizer(text: &str) -> Result<(), String> {
    if matches!(text, "" | AUTHORIZER) { Ok(()) } else { Err(format!("must be empty or {AUTHORIZER}")) }
}

fn jaas(text: &str) -> Result<(), String> {
    match jaas_options(text)?.iter().any(|(option, value)| option.starts_with("user_") && value.expose().is_empty()) {
        true => Err("must not define a user with an empty password".into()),
        false => Ok(()),
    }
}
