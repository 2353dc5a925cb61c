//! Converts between the encoded descriptor of an edition and that of the proto2 file which stands for it.

use prost::encoding::{self, WireType, decode_key, decode_varint};

use super::{Edition, FEATURES_NUMBER, Owner};
use crate::protobuf::descriptor::{next_field, not_a_descriptor};
use crate::{DEPTH_MAX, SchemaError};

// Fields of `FileDescriptorProto`.
const SYNTAX: u32 = 12;
const EDITION: u32 = 14;

/// A message of `descriptor.proto`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Declaration(Owner),
    /// Options, with the number of their field `features`.
    Options(u32),
}

/// The descriptor for the linker, and its edition if it has one.
pub fn lower_descriptor(file: Vec<u8>) -> Result<(Vec<u8>, Option<Edition>), SchemaError> {
    let mut rest = file.as_slice();
    while !rest.is_empty() {
        if let (EDITION, mut field) = next_field(&mut rest).map_err(not_a_descriptor)? {
            let number = decode_key(&mut field).and_then(|_| decode_varint(&mut field)).map_err(not_a_descriptor)?;
            let edition = Edition::find(|edition| edition.number == number)?;
            return Ok((renumber(&file, Part::Declaration(Owner::File), 0)?, Some(edition)));
        }
    }
    Ok((file, None))
}

/// The inverse of [`lower_descriptor`].
pub fn restore_descriptor(file: &[u8], edition: Edition) -> Vec<u8> {
    let mut restored = renumber(file, Part::Declaration(Owner::File), 0).expect("a linked file has a valid descriptor");
    encoding::string::encode(SYNTAX, &"editions".to_owned(), &mut restored);
    encoding::uint64::encode(EDITION, &edition.number, &mut restored);
    restored
}

/// Swaps the numbers of `features` and of the custom option, and drops the file's syntax and edition.
fn renumber(mut message: &[u8], part: Part, depth: usize) -> Result<Vec<u8>, SchemaError> {
    if depth == DEPTH_MAX {
        return Err(not_a_descriptor("it is nested too deeply"));
    }

    let mut out = Vec::new();
    while !message.is_empty() {
        let (number, mut value) = next_field(&mut message).map_err(not_a_descriptor)?;
        let (_, wire_type) = decode_key(&mut value).map_err(not_a_descriptor)?;
        if let Some(child) = part.child(number).filter(|_| wire_type == WireType::LengthDelimited) {
            decode_varint(&mut value).map_err(not_a_descriptor)?;
            encoding::bytes::encode(number, &renumber(value, child, depth + 1)?, &mut out);
            continue;
        }

        let number = match part {
            Part::Declaration(Owner::File) if matches!(number, SYNTAX | EDITION) => continue,
            Part::Options(features) if number == features => FEATURES_NUMBER,
            Part::Options(features) if number == FEATURES_NUMBER => features,
            Part::Declaration(_) | Part::Options(_) => number,
        };
        encoding::encode_key(number, wire_type, &mut out);
        out.extend(value);
    }
    Ok(out)
}

impl Part {
    /// The message in the field with this number, if it may contain features.
    fn child(self, number: u32) -> Option<Self> {
        let Self::Declaration(owner) = self else { return None };
        Some(match (owner, number) {
            (Owner::File, 4) | (Owner::Message, 3) => Self::Declaration(Owner::Message),
            (Owner::File, 5) | (Owner::Message, 4) => Self::Declaration(Owner::Enum),
            (Owner::File, 6) => Self::Declaration(Owner::Service),
            (Owner::File, 7) | (Owner::Message, 2 | 6) => Self::Declaration(Owner::Field),
            (Owner::Message, 5) => Self::Declaration(Owner::ExtensionRange),
            (Owner::Message, 8) => Self::Declaration(Owner::Oneof),
            (Owner::Enum, 2) => Self::Declaration(Owner::EnumValue),
            (Owner::Service, 2) => Self::Declaration(Owner::Method),
            (Owner::File, 8) | (Owner::ExtensionRange, 3) => Self::Options(50),
            (Owner::Message, 7) => Self::Options(12),
            (Owner::Field, 8) => Self::Options(21),
            (Owner::Oneof, 2) => Self::Options(1),
            (Owner::Enum, 3) => Self::Options(7),
            (Owner::EnumValue, 3) => Self::Options(2),
            (Owner::Service, 3) => Self::Options(34),
            (Owner::Method, 4) => Self::Options(35),
            _ => return None,
        })
    }
}
