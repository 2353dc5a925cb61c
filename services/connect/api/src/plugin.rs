//! Transforms, predicates and converters, and the table of everything that a configuration can name.

use std::sync::Arc;

use bytes::Bytes;

use crate::{Access, Config, Connector, Data, Key, Pending, Permit, Record, Result, Warnings};

/// The names and keys of a plug-in. Validation, the REST API and the manual are made from it.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// The class names that select it, the preferred one first.
    pub classes: &'static [&'static str],
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// Its keys.
    pub keys: &'static [Key],
}

impl Description {
    /// The preferred class name.
    pub fn class(&self) -> &'static str {
        self.classes[0]
    }

    /// Whether `name` is one of its classes without the package, and possibly without the suffix, as Java allows.
    fn has_alias(&self, name: &str) -> bool {
        let simple_names = self.classes.iter().filter_map(|class| class.rsplit('.').next());
        let mut suffixes = simple_names.filter_map(|simple_name| simple_name.strip_prefix(name));
        suffixes.any(|suffix| ["", "Connector", "Converter"].contains(&suffix))
    }
}

/// Finds the plug-in that a class name or its alias selects. Of several with one alias, the first is taken.
pub fn find_plugin<'a, P>(plugins: &'a [P], name: &str, describe: impl Fn(&P) -> &Description) -> Option<&'a P> {
    let name = name.trim();
    let exact = plugins.iter().find(|plugin| describe(plugin).classes.contains(&name));
    exact.or_else(|| plugins.iter().find(|plugin| !name.is_empty() && describe(plugin).has_alias(name)))
}

/// A transform, a predicate or a converter, with its constructor.
pub struct Plugin<T: ?Sized> {
    /// Its names and keys.
    pub description: Description,
    /// Creates an instance for one task. It opens no connection, since validation calls it too.
    pub create: fn(&Setup) -> Result<Box<T>>,
}

impl<T: ?Sized> Clone for Plugin<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: ?Sized> Copy for Plugin<T> {}

/// What a [`Plugin`] is created with.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Its own keys, without their prefix.
    pub config: Config,
    /// What a converter converts. For a transform, `Key` if its class ends in `$Key`, and otherwise `Value`.
    pub side: Side,
    /// The files and hosts that the configuration may name.
    pub access: Arc<Access>,
    /// What the connector's owner may do, if the credentials in `config` are the worker's.
    pub permit: Permit,
    /// Whether this is `connect try`, in which a converter registers no schema.
    pub is_trial: bool,
    /// Where it reports data that it does not deliver.
    pub warnings: Warnings,
}

/// A part of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// Changes or drops single records.
pub trait Transform {
    /// Returns the changed record, or `None` to drop it.
    fn apply(&mut self, record: Record) -> Result<Option<Record>>;

    /// Whether it spreads the rows of one table over several topics, by their content or time.
    fn scatters_rows(&self) -> bool {
        false
    }
}

/// Decides whether a transform applies to a record.
pub trait Predicate {
    /// Whether the record matches.
    fn test(&mut self, record: &Record) -> Result<bool>;
}

/// Converts keys or values. It may wait for a schema registry.
pub trait Converter {
    /// The bytes of `data` in `topic`.
    fn encode<'a>(&'a mut self, topic: &'a str, data: &'a Data) -> Pending<'a, Result<Option<Bytes>>>;

    /// The data in bytes from `topic`.
    fn decode<'a>(&'a mut self, topic: &'a str, bytes: Option<&'a Bytes>) -> Pending<'a, Result<Data>>;
}

/// Converts the values of headers.
pub trait HeaderConverter {
    /// The bytes of `data`.
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>>;

    /// The data in `bytes`.
    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data>;
}

/// Everything that a configuration can name.
#[derive(Clone, Default)]
pub struct Plugins {
    /// By `connector.class`.
    pub connectors: Vec<Arc<dyn Connector>>,
    /// By `transforms.NAME.type`.
    pub transforms: Vec<Plugin<dyn Transform>>,
    /// By `predicates.NAME.type`.
    pub predicates: Vec<Plugin<dyn Predicate>>,
    /// By `key.converter` and `value.converter`.
    pub converters: Vec<Plugin<dyn Converter>>,
    /// By `header.converter`.
    pub header_converters: Vec<Plugin<dyn HeaderConverter>>,
}

impl Plugins {
    /// The connector that a class name or its alias selects.
    pub fn connector(&self, class: &str) -> Option<&Arc<dyn Connector>> {
        find_plugin(&self.connectors, class, |connector| connector.description())
    }
}
