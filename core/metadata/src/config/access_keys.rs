//! The keys for authentication and authorization. Those that begin with `sasl.` or `ssl.` can also be set per listener.

use highwater_keys::{Check, INT_MAX, Key, KeyType, check_word};
use highwater_security::Principal;
use highwater_security::sasl::{Mechanism, jaas_options};

use super::mapping::MappingRules;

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
        KeyType::Boolean,
        "Whether all users have full access to a resource that has no ACLs. If false, only super users can access it.",
    )
    .default("false"),
    key(
        "authorizer.class.name",
        KeyType::String,
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enable authorization with ACLs. If empty, \
         ACLs are not enforced and every request is allowed.",
    )
    .default("")
    .check(Check::With(authorizer)),
    key(
        "connection.failed.authentication.delay.ms",
        KeyType::Integer(0, INT_MAX),
        "The time in milliseconds by which the broker delays its response to a failed SASL authentication.",
    )
    .default("100"),
    key(
        "connections.max.reauth.ms",
        KeyType::Long(0, i64::MAX),
        "The time in milliseconds after which a SASL connection must re-authenticate. With 0, re-authentication is \
         required only when the connection's token expires.",
    )
    .default("0"),
    key(
        "delegation.token.expiry.time.ms",
        KeyType::Long(1, i64::MAX),
        "The time in milliseconds after which a delegation token expires unless it is renewed.",
    )
    .default("86400000"),
    key(
        "delegation.token.max.lifetime.ms",
        KeyType::Long(1, i64::MAX),
        "The maximum lifetime of a delegation token in milliseconds, including all renewals.",
    )
    .default("604800000"),
    key(
        "delegation.token.secret.key",
        KeyType::Password,
        "The secret from which the HMACs of delegation tokens are derived. It must be the same on every node. If unset \
         or empty, delegation tokens are disabled.",
    ),
    key(
        "sasl.enabled.mechanisms",
        KeyType::Choices(&Mechanism::NAMES),
        "The SASL mechanisms with which clients can authenticate on a SASL_PLAINTEXT or SASL_SSL listener.",
    )
    .default("SCRAM-SHA-512,SCRAM-SHA-256"),
    key(
        "sasl.jaas.config",
        KeyType::Password,
        "The JAAS entry with the username and password for authentication between nodes, if the inter-broker listener \
         uses SASL. Each user_NAME option defines a user of the client listeners, unless the cluster stores a user of \
         that name.",
    )
    .check(Check::With(jaas)),
    key(
        "sasl.mechanism.inter.broker.protocol",
        KeyType::Choice(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]),
        "The SASL mechanism for authentication between nodes, if the inter-broker listener uses SASL.",
    )
    .default("SCRAM-SHA-512"),
    key(
        "sasl.oauthbearer.clock.skew.seconds",
        KeyType::Integer(0, INT_MAX),
        "The tolerated difference in seconds between the clock of the OAuth token issuer and the broker's clock.",
    )
    .default("30"),
    key(
        "sasl.oauthbearer.expected.audience",
        KeyType::List,
        "The accepted audiences: the aud claim of a bearer token (JWT) must contain one of them. Required for \
         OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.expected.issuer",
        KeyType::String,
        "The accepted issuer: the iss claim of a bearer token (JWT) must equal it. Required for OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        KeyType::Long(100, i64::MAX),
        "The interval in milliseconds at which the broker reloads the issuer's signing keys (JWKS).",
    )
    .default("300000"),
    key(
        "sasl.oauthbearer.jwks.endpoint.url",
        KeyType::String,
        "The location of the issuer's signing keys (JWKS): a file: or https: URL, or an http: URL on loopback. \
         Required for OAUTHBEARER.",
    ),
    key(
        "sasl.oauthbearer.required.scope",
        KeyType::List,
        "The OAuth scopes that a bearer token must grant. A token that lacks any of them fails authentication. \
         Highwater's own key.",
    ),
    key("sasl.oauthbearer.scope.claim.name", KeyType::String, "The name of the JWT claim that contains the scopes.")
        .default("scope"),
    key(
        "sasl.oauthbearer.sub.claim.name",
        KeyType::String,
        "The name of the JWT claim that contains the user name of the principal.",
    )
    .default("sub"),
    key(
        "sasl.server.callback.handler.class",
        KeyType::Class,
        "Kafka verifies the signatures of bearer tokens only if this key names its validator class. Highwater always \
         verifies them.",
    )
    .check(Check::With(|class| check_word(VALIDATORS, class)))
    .internal(),
    key(
        "ssl.principal.mapping.rules",
        KeyType::String,
        "The rules that map the subject (distinguished name) of a client certificate to a principal name. Each rule is \
         DEFAULT or RULE:pattern/replacement/, and the first match applies.",
    )
    .default("DEFAULT")
    .check(Check::With(|rules| MappingRules::parse(rules).map(drop))),
    key(
        "super.users",
        KeyType::String,
        "The principals that bypass all ACLs, separated by semicolons, as in User:alice;User:bob.",
    )
    .default("")
    .check(Check::With(|text| super_users(text).map(drop))),
    key(
        "unsafe.allow.security.downgrade",
        KeyType::Boolean,
        "Whether the node may start without an authorizer, authentication or TLS that it had at its last start. Set it \
         for one start only. Highwater's own key.",
    )
    .default("false"),
];

/// These keys are read-only: otherwise permission to alter configurations would be enough to become a super user.
const fn key(name: &'static str, ty: KeyType, doc: &'static str) -> Key {
    Key::new(name, ty, doc).read_only()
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
