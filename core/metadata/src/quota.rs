//! Quotas: rate limits for users, client ids and IP addresses, enforced per broker.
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
    /// Bytes of fetch responses.
    FetchedBytes,
    /// Request handling time, in percent of one core.
    RequestTime,
    /// Partitions that are created or deleted.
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

/// One name, or the default for every name without a quota of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Whom<T> {
    /// The default, enforced separately for each name.
    Default,
    /// This name.
    Named(T),
}

/// The entity that a quota applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entity {
    /// Requests by user, client id or both; never neither. All requests that match share the quota.
    Client {
        /// The user.
        user: Option<Whom<Arc<str>>>,
        /// The client id.
        client_id: Option<Whom<Arc<str>>>,
    },
    /// Connections by source address.
    Address(Whom<IpAddr>),
}

impl Entity {
    /// Kafka's entity type for a user.
    pub const USER: &str = "user";
    /// Kafka's entity type for a client id.
    pub const CLIENT_ID: &str = "client-id";
    /// Kafka's entity type for an IP address.
    pub const ADDRESS: &str = "ip";

    /// Builds an entity from Kafka's components: an entity type, and a name or `None` for the default.
    ///
    /// # Errors
    /// Why the components are not a valid entity.
    pub fn from_parts<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, &'static str> {
        let mut user = None;
        let mut client_id = None;
        let mut address = None;
        for (kind, name) in parts {
            let part = match kind {
                Self::USER => &mut user,
                Self::CLIENT_ID => &mut client_id,
                Self::ADDRESS => &mut address,
                _ => return Err("the entity type must be user, client-id or ip"),
            };
            if name.is_some_and(|name| name.is_empty() || name.len() > USER_BYTES_MAX) {
                return Err("an entity name is empty or longer than 1024 bytes");
            }
            if part.replace(name.map_or(Whom::Default, |name| Whom::Named(Arc::<str>::from(name)))).is_some() {
                return Err("an entity type occurs twice");
            }
        }

        match (address, user.is_some() || client_id.is_some()) {
            (None, true) => Ok(Self::Client { user, client_id }),
            (None, false) => Err("the entity is empty"),
            (Some(_), true) => Err("an ip cannot be combined with a user or a client-id"),
            (Some(Whom::Default), false) => Ok(Self::Address(Whom::Default)),
            (Some(Whom::Named(text)), false) => match text.parse::<IpAddr>() {
                Ok(address) => Ok(Self::Address(Whom::Named(address.to_canonical()))),
                Err(_) => Err("an ip must be an IP address; host names are not resolved"),
            },
        }
    }

    /// The inverse of [`from_parts`](Self::from_parts).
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
