//! Editions, which the libraries lack.
//!
//! A file of an edition is linked as proto2, with its `features` as custom options. Printing and serializing restore
//! its own form, and [`Features`] says how its fields are encoded.
//!
//! Deliberately absent: `export`, `local` and `import option` of edition 2024.

mod features;
#[cfg(test)]
mod tests;
mod text;
mod wire;

pub(super) use self::features::{FEATURES_FILE, Features, builtin_text};
pub(super) use self::text::lower_text;
pub(super) use self::wire::{lower_descriptor, restore_descriptor};
use super::invalid;
use crate::SchemaError;

/// The number of the custom option that stands for `features`.
const FEATURES_NUMBER: u32 = (1 << 29) - 1;

/// One of the supported editions. They have the same defaults for all that affects a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edition {
    pub(super) name: &'static str,
    /// Its value in a descriptor.
    number: u64,
}

impl Edition {
    fn find(is_wanted: impl Fn(&Self) -> bool) -> Result<Self, SchemaError> {
        let all = [Self { name: "2023", number: 1000 }, Self { name: "2024", number: 1001 }];
        all.into_iter().find(is_wanted).ok_or_else(|| invalid("", "the edition must be 2023 or 2024"))
    }
}

/// A kind of declaration that has options. Its name is that in `descriptor.proto`, as in `FileOptions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

impl Owner {
    const ALL: [Self; 9] = [
        Self::File,
        Self::Message,
        Self::Field,
        Self::Oneof,
        Self::ExtensionRange,
        Self::Enum,
        Self::EnumValue,
        Self::Service,
        Self::Method,
    ];
}
