//! What `kafka-configs` is applied to.

use crate::error::{Result, usage};
use crate::flags::Arguments;

pub struct Entity {
    pub kind: Kind,
    pub name: Name,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Client,
    User,
    Broker,
    Ip,
    Group,
}

#[derive(PartialEq, Eq)]
pub enum Name {
    /// Every entity of a kind.
    Any,
    Default,
    Exact(String),
}

impl Kind {
    const ALL: [Self; 6] = [Self::Topic, Self::Client, Self::User, Self::Broker, Self::Ip, Self::Group];

    /// Its flag. The plural is its `--entity-type`.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Client => "client",
            Self::User => "user",
            Self::Broker => "broker",
            Self::Ip => "ip",
            Self::Group => "group",
        }
    }

    /// Its name in requests about quotas, if it has quotas.
    pub fn quota_type(self) -> Option<&'static str> {
        match self {
            Self::Client => Some("client-id"),
            Self::User | Self::Ip => Some(self.noun()),
            Self::Topic | Self::Broker | Self::Group => None,
        }
    }

    fn has_default(self) -> bool {
        !matches!(self, Self::Topic | Self::Group)
    }
}

impl Name {
    pub fn exact(&self) -> Option<&str> {
        if let Self::Exact(name) = self { Some(name) } else { None }
    }
}

/// One entity, or a user and a client id.
pub fn parse(arguments: &Arguments) -> Result<Vec<Entity>> {
    let mut entities = of_short_flags(arguments);
    if entities.is_empty() {
        entities = of_entity_flags(arguments)?;
    } else if arguments.has("entity-type") {
        return Err(usage("--entity-type cannot be combined with flags such as --topic"));
    }

    // An unset shell variable must not select the default of a whole cluster.
    if entities.iter().any(|entity| entity.name.exact() == Some("")) {
        return Err(usage("the entity's name is empty; --entity-default selects the default"));
    }
    match entities.iter().map(|entity| entity.kind).collect::<Vec<_>>()[..] {
        [] => Err(usage("--entity-type is required")),
        [_] | [Kind::User, Kind::Client] | [Kind::Client, Kind::User] => Ok(entities),
        _ => Err(usage("only the entity types users and clients can be combined")),
    }
}

fn of_short_flags(arguments: &Arguments) -> Vec<Entity> {
    let mut entities = Vec::new();
    for kind in Kind::ALL {
        entities.extend(arguments.value(kind.noun()).map(|name| Entity { kind, name: Name::Exact(name.to_owned()) }));
    }
    for kind in Kind::ALL {
        if kind.has_default() && arguments.has(&format!("{}-defaults", kind.noun())) {
            entities.push(Entity { kind, name: Name::Default });
        }
    }
    entities
}

/// The first name belongs to the first type, wherever they are on the command line.
fn of_entity_flags(arguments: &Arguments) -> Result<Vec<Entity>> {
    let mut names = arguments.in_order().filter_map(|given| match given {
        ("entity-name", Some(name)) => Some(Name::Exact(name.to_owned())),
        ("entity-default", _) => Some(Name::Default),
        _ => None,
    });

    let mut entities = Vec::new();
    for plural in arguments.values("entity-type") {
        let kind = Kind::ALL.into_iter().find(|kind| plural.strip_suffix('s') == Some(kind.noun()));
        let kind =
            kind.ok_or_else(|| usage("--entity-type supports topics, brokers, groups, users, clients and ips"))?;
        let name = names.next().unwrap_or(Name::Any);
        if name == Name::Default && !kind.has_default() {
            return Err(usage(format!("{plural} have no --entity-default")));
        }
        entities.push(Entity { kind, name });
    }

    if names.next().is_some() {
        return Err(usage("there are more entity names than entity types"));
    }
    Ok(entities)
}
