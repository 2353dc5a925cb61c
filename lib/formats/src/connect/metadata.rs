//! The name, version and parameters by which Connect marks what its few types cannot express.

use crate::json::Json;
use crate::model::{CodecError, DECIMAL_DIGITS_MAX, Field, Kind, Schema, Type};

const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const DATE: &str = "org.apache.kafka.connect.data.Date";
const TIME: &str = "org.apache.kafka.connect.data.Time";
const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
const SCALE: &str = "scale";
const PRECISION: &str = "connect.decimal.precision";
/// The parameter that has an enum's name, and the prefix of those that have its symbols.
const ENUM: &str = "io.confluent.connect.avro.Enum";
/// The name of the struct that stands for a union.
const UNION: &str = "io.confluent.connect.avro.Union";

/// What Connect's `Schema` has beside its type, its default and whether it is optional.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The name of a struct or of a logical type.
    pub name: Option<String>,
    /// The version of the name.
    pub version: Option<i32>,
    /// A description for people.
    pub doc: Option<String>,
    /// The parameters, in the order in which they are written.
    pub parameters: Vec<(String, String)>,
}

impl Metadata {
    /// That of a type of `schema`, with what its kind implies: a decimal has its logical name, version 1 and its scale.
    pub fn of(schema: &Schema, ty: &Type) -> Self {
        let logical = logical_name(&ty.kind);
        let mut parameters = implied_parameters(&ty.kind);
        let implied = parameters.len();
        for (name, value) in &ty.parameters {
            if parameters[..implied].iter().all(|(other, _)| other != name) {
                parameters.push((name.clone(), value.clone()));
            }
        }
        let own = match &ty.kind {
            Kind::Struct(id) => Some(schema[*id].name()),
            Kind::Enum(symbols) => Some(symbols.name()),
            Kind::Union(_) => ty.name.as_deref().or(Some(UNION)),
            _ => None,
        };
        Self {
            name: own.filter(|name| !name.is_empty()).or(ty.name.as_deref()).or(logical).map(str::to_owned),
            version: ty.version.or(logical.filter(|_| ty.name.is_none()).map(|_| 1)),
            doc: ty.doc.clone(),
            parameters,
        }
    }

    /// From the properties of a type in Avro or JSON Schema, which differ in the keys for the name and the description.
    pub(crate) fn from_properties<'a>(property: impl Fn(&str) -> Option<&'a Json>, name: &str, doc: &str) -> Self {
        let text = |json: &Json| json.as_str().map(str::to_owned);
        let parameters =
            property("connect.parameters").and_then(Json::as_object).into_iter().flat_map(|all| all.iter());
        Self {
            name: property(name).and_then(text),
            version: property("connect.version").and_then(|version| version.as_i64()?.try_into().ok()),
            doc: property(doc).and_then(text),
            parameters: parameters.filter_map(|(key, value)| Some((key.to_owned(), text(value)?))).collect(),
        }
    }

    /// The required type that has this metadata and is stored as `kind`. It is the inverse of [`of`](Self::of). A
    /// struct must have been declared with the name.
    ///
    /// # Errors
    /// A decimal has no valid scale.
    pub fn apply(self, kind: Kind) -> Result<Type, CodecError> {
        let Self { name, version, doc, parameters } = self;
        let mut ty = Type { name, version, doc, parameters: parameters.into_iter().collect(), ..kind.into() };
        match (ty.name.as_deref(), &ty.kind) {
            (Some(DATE), Kind::Int32) => ty.kind = Kind::Date,
            (Some(TIME), Kind::Int32) => ty.kind = Kind::Time,
            (Some(TIMESTAMP), Kind::Int64) => ty.kind = Kind::Timestamp,
            (Some(DECIMAL), Kind::Bytes | Kind::Decimal { .. }) => {
                let scale = ty.parameters.remove(SCALE).and_then(|scale| scale.parse::<i32>().ok());
                let scale = scale.filter(|scale| scale.unsigned_abs() <= DECIMAL_DIGITS_MAX);
                let scale = scale.ok_or_else(|| CodecError::new("a decimal has no valid parameter \"scale\""))?;
                let precision = ty.parameters.remove(PRECISION).and_then(|precision| precision.parse().ok());
                ty.kind = Kind::Decimal { precision, scale };
            }
            (_, Kind::Struct(_)) => ty.name = None,
            _ => {}
        }

        // A logical kind implies its name and version 1.
        if ty.name.as_deref() == logical_name(&ty.kind) && ty.name.is_some() && ty.version == Some(1) {
            ty.name = None;
            ty.version = None;
        }
        Ok(ty)
    }
}

/// The fields of the struct that stands for a union: one for each branch, of which all but one are null.
pub fn union_fields(branches: &[Field]) -> Vec<Field> {
    let field = |branch: &Field| Field::new(&branch.name, Type { optional: true, default: None, ..branch.ty.clone() });
    branches.iter().map(field).collect()
}

fn logical_name(kind: &Kind) -> Option<&'static str> {
    match kind {
        Kind::Decimal { .. } => Some(DECIMAL),
        Kind::Date => Some(DATE),
        Kind::Time => Some(TIME),
        Kind::Timestamp => Some(TIMESTAMP),
        _ => None,
    }
}

fn implied_parameters(kind: &Kind) -> Vec<(String, String)> {
    match kind {
        Kind::Decimal { precision, scale } => {
            let precision = precision.map(|precision| (PRECISION.to_owned(), precision.to_string()));
            [(SCALE.to_owned(), scale.to_string())].into_iter().chain(precision).collect()
        }
        Kind::Enum(symbols) => {
            let each = symbols.symbols().iter().map(|symbol| (format!("{ENUM}.{symbol}"), symbol.clone()));
            [(ENUM.to_owned(), symbols.name().to_owned())].into_iter().chain(each).collect()
        }
        _ => Vec::new(),
    }
}
