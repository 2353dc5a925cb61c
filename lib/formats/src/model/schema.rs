//! Types, and the table of structs that they refer to.

use std::collections::BTreeMap;
use std::ops::Index;
use std::sync::Arc;

use super::Value;

/// The type of a whole key or value. Cloning it does not copy its structs.
#[derive(Clone, Debug, PartialEq)]
pub struct Schema {
    root: Type,
    structs: Arc<[Struct]>,
}

impl Schema {
    /// A schema that has no struct. [`SchemaBuilder`] creates the others.
    pub fn new(root: impl Into<Type>) -> Self {
        SchemaBuilder::default().finish(root)
    }

    /// The outermost type.
    pub fn root(&self) -> &Type {
        &self.root
    }

    /// The table of structs, by [`StructId::index`]. It may have some that the root does not refer to.
    pub fn structs(&self) -> &[Struct] {
        &self.structs
    }

    /// The schema of a part, such as a field. `root` must be a type of this schema.
    #[must_use]
    pub fn with_root(&self, root: Type) -> Self {
        Self { root, structs: Arc::clone(&self.structs) }
    }
}

impl Index<StructId> for Schema {
    type Output = Struct;

    fn index(&self, id: StructId) -> &Struct {
        &self.structs[id.0]
    }
}

/// Collects the structs of a [`Schema`]. A struct is declared before it is defined, so its fields can refer to it.
#[derive(Debug, Default)]
pub struct SchemaBuilder {
    structs: Vec<Struct>,
}

impl SchemaBuilder {
    /// Adds a struct that has no fields yet. The name is a full name, or empty.
    pub fn declare(&mut self, name: impl Into<String>) -> StructId {
        self.structs.push(Struct { name: name.into(), fields: Vec::new(), positions: BTreeMap::new() });
        StructId(self.structs.len() - 1)
    }

    /// Sets the fields of a declared struct. Their names must differ.
    pub fn define(&mut self, id: StructId, fields: Vec<Field>) {
        let declared = &mut self.structs[id.0];
        declared.positions = positions(fields.iter().map(|field| &field.name));
        declared.fields = fields;
    }

    /// Starts with the structs of `schema`, so that its types can be used in the new schema as they are.
    pub fn extending(schema: &Schema) -> Self {
        Self { structs: schema.structs.to_vec() }
    }

    /// The structs so far, by [`StructId::index`].
    pub fn structs(&self) -> &[Struct] {
        &self.structs
    }

    /// The schema whose outermost type is `root`.
    pub fn finish(self, root: impl Into<Type>) -> Schema {
        Schema { root: root.into(), structs: self.structs.into() }
    }
}

/// A type at one place in a schema: Connect's `Schema`.
#[derive(Clone, Debug, PartialEq)]
pub struct Type {
    /// Which values it has.
    pub kind: Kind,
    /// Whether [`Value::Null`] is one of them.
    pub optional: bool,
    /// The value of a field that the input leaves out.
    pub default: Option<Value>,
    /// What the values mean beyond their kind, such as `timestamp-micros`. Structs and enums have their own names.
    pub name: Option<String>,
    /// The version of the name. For a struct, that of its own name.
    pub version: Option<i32>,
    /// A description for people.
    pub doc: Option<String>,
    /// Properties that a format or a connector attaches.
    pub parameters: BTreeMap<String, String>,
}

impl Type {
    /// The type of `kind` that also has [`Value::Null`].
    pub fn optional(kind: Kind) -> Self {
        Self { optional: true, ..kind.into() }
    }
}

impl From<Kind> for Type {
    fn from(kind: Kind) -> Self {
        Self { kind, optional: false, default: None, name: None, version: None, doc: None, parameters: BTreeMap::new() }
    }
}

/// Which values a [`Type`] has. [`Value`] gives the units.
#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// Data without a schema: null, or any value that needs no type to be read, so no struct, enum or union.
    Any,
    /// True or false.
    Boolean,
    /// Signed integers of 8 bits.
    Int8,
    /// Signed integers of 16 bits.
    Int16,
    /// Signed integers of 32 bits.
    Int32,
    /// Signed integers of 64 bits.
    Int64,
    /// IEEE 754 numbers of 32 bits.
    Float32,
    /// IEEE 754 numbers of 64 bits.
    Float64,
    /// Text.
    String,
    /// Bytes.
    Bytes,
    /// Exact decimal numbers. An unsigned integer of 64 bits is one with precision 20 and scale 0.
    Decimal {
        /// The most digits, if there is a limit.
        precision: Option<u32>,
        /// The digits after the point.
        scale: i32,
    },
    /// Calendar days.
    Date,
    /// Times of day.
    Time,
    /// Instants.
    Timestamp,
    /// Sequences of this type.
    Array(Box<Type>),
    /// Maps from the first type to the second.
    Map(Box<Type>, Box<Type>),
    /// Named fields: `schema[id]` has them.
    Struct(StructId),
    /// One of some symbols.
    Enum(Arc<Enum>),
    /// A value of one of these branches. Null is never a branch: the union is optional instead. So the optional union
    /// without branches has only null.
    Union(Vec<Field>),
}

/// A field of a struct, or a branch of a union.
#[derive(Clone, Debug, PartialEq)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// Its type.
    pub ty: Type,
}

impl Field {
    /// A field called `name`.
    pub fn new(name: impl Into<String>, ty: impl Into<Type>) -> Self {
        Self { name: name.into(), ty: ty.into() }
    }
}

/// A struct of one [`Schema`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StructId(usize);

impl StructId {
    /// How many structs were declared before this one. A codec indexes its own tables with it.
    pub fn index(self) -> usize {
        self.0
    }
}

/// A sequence of named fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Struct {
    name: String,
    fields: Vec<Field>,
    positions: BTreeMap<String, usize>,
}

impl Struct {
    /// The full name, or an empty string.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The fields, in the order of a [`Value::Struct`].
    pub fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// The position of the field called `name`.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }
}

/// A sequence of symbols.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enum {
    name: String,
    symbols: Vec<String>,
    positions: BTreeMap<String, usize>,
    /// The number of each symbol, if the enum is open.
    numbers: Option<Vec<i32>>,
}

impl Enum {
    /// An enum that has only these symbols, which must differ.
    pub fn closed(name: impl Into<String>, symbols: Vec<String>) -> Self {
        Self { name: name.into(), positions: positions(symbols.iter()), symbols, numbers: None }
    }

    /// An enum that also has numbers without a symbol, as [`Value::Int32`]. Protobuf's enums are open.
    pub fn open(name: impl Into<String>, symbols: Vec<String>, numbers: Vec<i32>) -> Self {
        assert_eq!(symbols.len(), numbers.len(), "each symbol has a number");
        Self { numbers: Some(numbers), ..Self::closed(name, symbols) }
    }

    /// The full name, or an empty string.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The symbols, which a [`Value::Enum`] indexes.
    pub fn symbols(&self) -> &[String] {
        &self.symbols
    }

    /// The position of `symbol`.
    pub fn position(&self, symbol: &str) -> Option<usize> {
        self.positions.get(symbol).copied()
    }

    /// Whether a number without a symbol is a value too.
    pub fn is_open(&self) -> bool {
        self.numbers.is_some()
    }

    /// The number of the symbol at `position`, if the enum is open.
    pub fn number(&self, position: usize) -> Option<i32> {
        self.numbers.as_ref()?.get(position).copied()
    }
}

fn positions<'a>(names: impl Iterator<Item = &'a String>) -> BTreeMap<String, usize> {
    names.cloned().zip(0..).collect()
}
