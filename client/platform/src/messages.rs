//! The requests and responses, as JSON. Those that hold a secret have no `Debug`.

use std::net::IpAddr;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Token, https_url};

/// What all paths of the API start with.
pub const PREFIX: &str = "/platform/v1/";

/// The body of a POST.
pub trait Call: Serialize + DeserializeOwned {
    /// Its path after [`PREFIX`].
    const ROUTE: &str;
    /// The body of a successful response.
    type Response: Serialize + DeserializeOwned;
}

/// The program that a member runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A worker of Connect.
    Connect,
    /// A SQL server.
    Sql,
}

/// Creates a token. The caller needs `Alter` on the cluster.
#[derive(Serialize, Deserialize)]
pub struct Invite {
    /// What the member will be.
    pub role: Role,
    /// How long the token is valid.
    pub valid_ms: i32,
}

/// What an administrator allows a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role {
    /// Its program.
    pub kind: Kind,
    /// Its `group.id` or `ksql.service.id`.
    pub id: String,
    /// The names in its certificate. If there is none, it gets the address that it joins from.
    pub hosts: Vec<String>,
    /// The prefixes of the topics that it may use. If there is none, it may use all.
    pub topics: Vec<String>,
}

/// The part of a token that the cluster has a digest of, so its holder cannot change it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// The member's user.
    pub user: String,
    /// What the member will be.
    pub role: Role,
    /// The expiry, in milliseconds since 1970.
    pub end_ms: i64,
    /// Random text.
    pub secret: String,
}

/// Exchanges an invitation for a user and its ACLs. It needs no credentials, and may be repeated with one password.
#[derive(Serialize, Deserialize)]
pub struct Join {
    /// From the token.
    pub invitation: Invitation,
    /// The password that the member has generated.
    pub password: String,
    /// The local addresses from which the member reaches the broker. They reveal address translation.
    pub addresses: Vec<IpAddr>,
}

/// Requests a certificate for the calling member.
#[derive(Serialize, Deserialize)]
pub struct Certify {
    /// The public key, as PEM.
    pub public_key: String,
}

/// The response to [`Certify`].
#[derive(Serialize, Deserialize)]
pub struct Certified {
    /// The certificate, as PEM.
    pub certificate: String,
    /// How long it is valid.
    pub lifetime_ms: u64,
    /// The caller.
    pub member: Member,
    /// The current brokers.
    pub brokers: Brokers,
}

/// Records the port on which the calling member serves HTTPS.
#[derive(Serialize, Deserialize)]
pub struct Announce {
    /// The port.
    pub port: u16,
}

/// Deletes the user and the ACLs of a member, or cancels an invitation. The caller needs `Alter` on the cluster.
#[derive(Serialize, Deserialize)]
pub struct Revoke {
    /// The member's user.
    pub user: String,
}

/// Lists the brokers and the members. Any authenticated caller may.
#[derive(Serialize, Deserialize)]
pub struct Describe {}

/// The response to [`Describe`].
#[derive(Serialize, Deserialize)]
pub struct Description {
    /// The current brokers.
    pub brokers: Brokers,
    /// All members, whether they run or not.
    pub members: Vec<Member>,
}

/// How clients reach the brokers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Brokers {
    /// The value for `bootstrap.servers`.
    pub bootstrap: String,
    /// The value for [`URL_KEY`](crate::URL_KEY).
    pub http: String,
    /// The value for `sasl.mechanism`.
    pub mechanism: String,
}

/// A worker or a server that has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its user.
    pub user: String,
    /// Its program.
    pub kind: Kind,
    /// Its `group.id` or `ksql.service.id`.
    pub id: String,
    /// The names in its certificate. Others reach it by the first.
    pub hosts: Vec<String>,
    /// Its HTTPS port, once it has announced one.
    pub port: Option<u16>,
}

impl Kind {
    /// Its name in flags, user names and ACLs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Sql => "sql",
        }
    }

    /// The command that starts it.
    pub fn command(self) -> &'static str {
        match self {
            Self::Connect => "highwater connect run",
            Self::Sql => "highwater sql serve",
        }
    }

    /// The id of a member whose invitation names none.
    pub fn default_id(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Sql => "default_",
        }
    }

    /// The comma-separated URLs of one group of this kind: that with the default id, or else the first by id.
    pub fn urls_among(self, members: &[Member]) -> Option<String> {
        let candidates = || members.iter().filter(|member| member.kind == self && member.port.is_some());
        let id = candidates().map(|member| member.id.as_str()).min_by_key(|id| (*id != self.default_id(), *id))?;

        let urls: Vec<_> = candidates().filter(|member| member.id == id).filter_map(Member::url).collect();
        Some(urls.join(","))
    }
}

impl Member {
    /// The URL of its REST API.
    pub fn url(&self) -> Option<String> {
        Some(https_url(self.hosts.first()?, self.port?))
    }
}

macro_rules! calls {
    ($($request:ident at $route:literal -> $response:ty;)+) => {$(
        impl Call for $request {
            const ROUTE: &str = $route;
            type Response = $response;
        }
    )+};
}

calls! {
    Invite at "invite" -> Token;
    Join at "join" -> ();
    Certify at "certify" -> Certified;
    Announce at "announce" -> ();
    Revoke at "revoke" -> ();
    Describe at "describe" -> Description;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_of_different_groups_are_never_mixed() {
        let worker = |id: &str, host: &str, port| Member {
            user: String::new(),
            kind: Kind::Connect,
            id: id.to_owned(),
            hosts: vec![host.to_owned()],
            port,
        };
        let members = [
            worker("b", "b", Some(1)),
            worker("a", "a", Some(1)),
            worker("connect", "silent", None),
            worker("connect", "::1", Some(2)),
            worker("connect", "c", Some(3)),
        ];

        assert_eq!(Kind::Connect.urls_among(&members).unwrap(), "https://[::1]:2,https://c:3");
        assert_eq!(Kind::Connect.urls_among(&members[..3]).unwrap(), "https://a:1");
        assert_eq!(Kind::Sql.urls_among(&members), None);
    }
}
