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
        "Whether everybody may do everything to a resource that no rule is about.",
    ),
    key(
        "authorizer.class.name",
        (Kind::String, Some(""), Check::With(authorizer)),
        "With org.apache.kafka.metadata.authorizer.StandardAuthorizer, users may do only what rules allow; when empty, everything.",
    ),
    key(
        "connection.failed.authentication.delay.ms",
        (Kind::Int, Some("100"), Check::AtLeast(0)),
        "How long a client waits to hear that its login has failed.",
    ),
    key(
        "connections.max.reauth.ms",
        (Kind::Long, Some("0"), Check::AtLeast(0)),
        "After how long a connection must log in again; with 0, only when its token expires.",
    ),
    key(
        "delegation.token.expiry.time.ms",
        (Kind::Long, Some("86400000"), Check::AtLeast(1)),
        "How long a delegation token lives unless it is renewed.",
    ),
    key(
        "delegation.token.max.lifetime.ms",
        (Kind::Long, Some("604800000"), Check::AtLeast(1)),
        "How long a delegation token lives at most.",
    ),
    key(
        "delegation.token.secret.key",
        (Kind::Password, None, Check::Any),
        "What the secrets of delegation tokens are made from, the same on every node; without it there are no tokens.",
    ),
    key(
        "sasl.enabled.mechanisms",
        (Kind::List, Some("SCRAM-SHA-512,SCRAM-SHA-256"), Check::OneOf(&Mechanism::NAMES)),
        "How clients may log in on a listener with SASL.",
    ),
    key(
        "sasl.jaas.config",
        (Kind::Password, None, Check::With(jaas)),
        "The username and password that nodes log in with at each other, where their listener has SASL.",
    ),
    key(
        "sasl.mechanism.inter.broker.protocol",
        (Kind::String, Some("SCRAM-SHA-512"), Check::OneOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])),
        "How nodes log in at each other, where their listener has SASL.",
    ),
    key(
        "sasl.oauthbearer.clock.skew.seconds",
        (Kind::Int, Some("30"), Check::AtLeast(0)),
        "By how much the clock of a token's issuer may differ from the broker's.",
    ),
    key(
        "sasl.oauthbearer.expected.audience",
        (Kind::List, None, Check::Any),
        "Whom a bearer token must be meant for: one of these. OAUTHBEARER needs it.",
    ),
    key(
        "sasl.oauthbearer.expected.issuer",
        (Kind::String, None, Check::Any),
        "Who must have issued a bearer token. OAUTHBEARER needs it.",
    ),
    key(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        (Kind::Long, Some("300000"), Check::AtLeast(100)),
        "How often the issuer's keys are read again.",
    ),
    key(
        "sasl.oauthbearer.jwks.endpoint.url",
        (Kind::String, None, Check::Any),
        "Where the issuer's keys are: a file: or https: URL, or http: on loopback. OAUTHBEARER needs it.",
    ),
    key(
        "sasl.oauthbearer.required.scope",
        (Kind::List, None, Check::Any),
        "Highwater's own: the scopes that a bearer token must grant, all of them.",
    ),
    key(
        "sasl.oauthbearer.scope.claim.name",
        (Kind::String, Some("scope"), Check::Any),
        "The claim of a bearer token that holds its scopes.",
    ),
    key(
        "sasl.oauthbearer.sub.claim.name",
        (Kind::String, Some("sub"), Check::Any),
        "The claim of a bearer token that names the user.",
    ),
    key(
        "sasl.server.callback.handler.class",
        (Kind::Class, None, Check::OneOf(VALIDATORS)),
        "Kafka checks the signatures of bearer tokens only with this class; Highwater always does.",
    )
    .internal(),
    key(
        "ssl.principal.mapping.rules",
        (Kind::String, Some("DEFAULT"), Check::With(|rules| MappingRules::parse(rules).map(drop))),
        "How the subject of a client's certificate becomes the name of a user: DEFAULT or RULE:pattern/replacement/, the first that matches.",
    ),
    key(
        "super.users",
        (Kind::String, Some(""), Check::With(|text| super_users(text).map(drop))),
        "The users whom no rule binds, with semicolons between them: User:alice;User:bob.",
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
    named.map(|name| Principal::parse(name).ok_or_else(|| format!("holds {name:?}, which is not User:NAME"))).collect()
}

fn authorizer(text: &str) -> Result<(), String> {
    if matches!(text, "" | AUTHORIZER) { Ok(()) } else { Err(format!("must be empty or {AUTHORIZER}")) }
}

fn jaas(text: &str) -> Result<(), String> {
    match jaas_options(text)?.keys().any(|option| option.starts_with("user_")) {
        true => Err("lists users, which are kept in the metadata here: make them with `highwater user create`".into()),
        false => Ok(()),
    }
}
