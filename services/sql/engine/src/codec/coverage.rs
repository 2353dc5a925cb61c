//! Finds the fields of JSON that the sample of an undeclared topic has lacked, and that a result would have to show.

use std::collections::BTreeMap;

use highwater_sql_syntax::Type;
use serde_json::value::RawValue;

use crate::inference::is_reserved;
use crate::source::position_of_name;

/// Which objects of its records a query needs with all their fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coverage {
    /// It names each field that it uses.
    #[default]
    None,
    /// Those in the columns that it reads.
    Structs,
    /// Also the records themselves, for `*`.
    Records,
}

impl Coverage {
    /// A needed field of a document that is not null, and that `ty` does not have.
    pub(super) fn missed_field(self, document: &[u8], ty: &Type) -> Option<String> {
        if self == Self::None {
            return None;
        }
        missed_field(serde_json::from_slice(document).ok()?, ty, self == Self::Records)
    }
}

/// Whether a type is a struct, or has one at any depth.
pub(crate) fn has_struct(ty: &Type) -> bool {
    matches!(ty, Type::Struct(_)) || ty.parts().into_iter().any(has_struct)
}

fn missed_field(json: &RawValue, ty: &Type, needs_all: bool) -> Option<String> {
    match ty {
        Type::Struct(fields) => {
            let object: BTreeMap<String, &RawValue> = serde_json::from_str(json.get()).ok()?;
            object.into_iter().find_map(|(name, value)| {
                match position_of_name(fields.iter().map(|(known, _)| known.as_str()), &name) {
                    Some(at) => missed_field(value, &fields[at].1, true),
                    None => (needs_all && value.get() != "null" && !is_reserved(&name)).then_some(name),
                }
            })
        }
        Type::Array(element) if has_struct(element) => {
            let elements: Vec<&RawValue> = serde_json::from_str(json.get()).ok()?;
            elements.into_iter().find_map(|value| missed_field(value, element, true))
        }
        _ => None,
    }
}
