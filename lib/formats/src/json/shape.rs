//! Which kinds of JSON value stand for a type, and so which branches of a union need their name.

use crate::model::{Field, Kind};

/// A kind of JSON value other than null.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// `true` or `false`.
    Boolean,
    /// A number.
    Number,
    /// A string.
    String,
    /// An array.
    Array,
    /// An object.
    Object,
}

impl Shape {
    /// Of a valid JSON text other than `null`.
    pub fn of(text: &str) -> Self {
        match text.as_bytes().first() {
            Some(b't' | b'f') => Self::Boolean,
            Some(b'"') => Self::String,
            Some(b'[') => Self::Array,
            Some(b'{') => Self::Object,
            _ => Self::Number,
        }
    }

    /// Whether values of `kind` are normally written in this shape.
    pub fn is_usual_for(self, kind: &Kind) -> bool {
        self == match kind {
            Kind::Any | Kind::Union(_) => self,
            Kind::Enum(symbols) if symbols.is_open() && self == Self::Number => self,
            Kind::Boolean => Self::Boolean,
            Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 => Self::Number,
            Kind::Float32 | Kind::Float64 | Kind::Decimal { .. } => Self::Number,
            Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Date | Kind::Time | Kind::Timestamp => Self::String,
            Kind::Array(_) => Self::Array,
            Kind::Map(..) | Kind::Struct(_) => Self::Object,
        }
    }

    /// Whether values of `kind` are read from this shape too.
    pub fn is_accepted_for(self, kind: &Kind) -> bool {
        self.is_usual_for(kind)
            || matches!(
                (self, kind),
                (Self::String, Kind::Float32 | Kind::Float64 | Kind::Decimal { .. })
                    | (Self::Number, Kind::Date | Kind::Time | Kind::Timestamp)
            )
    }

    /// Whether a union's values of this shape are written as `{"branch": value}`. Once one shape is, objects are too,
    /// or they could be taken for such a wrapper.
    pub fn is_wrapped_in(self, branches: &[Field]) -> bool {
        let is_shared = |shape: Self| branches.iter().filter(|branch| shape.is_usual_for(&branch.ty.kind)).count() > 1;
        is_shared(self)
            || (self == Self::Object
                && [Self::Boolean, Self::Number, Self::String, Self::Array].into_iter().any(is_shared))
    }
}
