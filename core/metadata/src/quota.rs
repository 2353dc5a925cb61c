//! Quotas: who may use how much of a broker in a second.
//!
//! Sources: KIP-13 (bytes), KIP-55 (users), KIP-124 (time), KIP-599 (partitions), KIP-612 (connections).

use std::net::IpAddr;
use std::sync::Arc;

use highwater_security::sasl::USER_BYTES_MAX;

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of produce requests.
    ProducedBytes,
    /// Bytes of answers to fetches.
    FetchedBytes,
    /// Hundredths of a second of a core.
    RequestTime,
    /// Partitions that are made or deleted.
    Mutations,
    /// New connections. Only addresses have this quota, and they have no other.
    Connections,
}

impl QuotaKind {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::ProducedBytes, Self::FetchedBytes, Self::RequestTime, Self::Mutations, Self::Connections];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducedBytes => "producer_byte_rate",
            Self::FetchedBytes => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }

    /// The kind of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// One name, or the default for each of those that have no quota of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Whom<T> {
    /// Each by itself.
    Default,
    /// This one.
    Named(T),
}

/// Whom a quota is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entity {
    /// Requests by their user, their client id, or both; never neither. All that agree in what is named here share the quota.
    Client {
        /// The user.
        user: Option<Whom<Arc<str>>>,
        /// The client id.
        client_id: Option<Whom<Arc<str>>>,
    },
    /// Connections by where they come from.
    Address(Whom<IpAddr>),
}

impl Entity {
    /// Kafka's name of the part that is a user.
    pub const USER: &str = "user";
    /// The same for a client id.
    pub const CLIENT_ID: &str = "client-id";
    /// The same for an address.
    pub const ADDRESS: &str = "ip";

    /// The entity of some parts as Kafka has them: a kind, and a name or none for the default.
    ///
    /// # Errors
    /// Why they make no entity.
    pub fn from_parts<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, &'static str> {
        let (mut user, mut client_id, mut address) = (None, None, None);
        for (kind, name) in parts {
            let part = match kind {
                Self::USER => &mut user,
                Self::CLIENT_ID => &mut client_id,
                Self::ADDRESS => &mut address,
                _ => return Err("quotas are for a user, a client-id or an ip"),
            };
            if name.is_some_and(|name| name.is_empty() || name.len() > USER_BYTES_MAX) {
                return Err("a name is empty, or longer than 1024 bytes");
            }
            if part.replace(name.map_or(Whom::Default, |name| Whom::Named(Arc::<str>::from(name)))).is_some() {
                return Err("a kind of name is there twice");
            }
        }
        match (address, user.is_some() || client_id.is_some()) {
            (None, true) => Ok(Self::Client { user, client_id }),
            (None, false) => Err("nobody is named"),
            (Some(_), true) => Err("an ip cannot be combined with a user or a client-id"),
            (Some(Whom::Default), false) => Ok(Self::Address(Whom::Default)),
            (Some(Whom::Named(text)), false) => match text.parse::<IpAddr>() {
                Ok(address) => Ok(Self::Address(Whom::Named(address.to_canonical()))),
                Err(_) => Err("an ip must be an IP address; names of hosts are not looked up"),
            },
        }
    }

    /// What [`from_parts`](Self::from_parts) takes.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<String>)> {
        let parts = match self {
            Self::Client { user, client_id } => [
                user.as_ref().map(|user| (Self::USER, user.name())),
                client_id.as_ref().map(|client_id| (Self::CLIENT_ID, client_id.name())),
            ],
            Self::Address(address) => [Some((Self::ADDRESS, address.name())), None],
        };
        parts.into_iter().flatten()
    }
}

impl<T: ToString> Whom<T> {
    fn name(&self) -> Option<String> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name.to_string()),
        }
    }
}
