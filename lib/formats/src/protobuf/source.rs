//! One file as it was submitted, parsed but not linked.

use highwater_text::without_bom;
use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_types::{SourceCodeInfo, UninterpretedOption};

use super::edition::{self, Edition};
use super::text::BadOctal;
use super::{builtin, descriptor, invalid, qualify, text};
use crate::{SCHEMA_BYTES_MAX, SchemaError};

// The numbers in `descriptor.proto` of the fields that the path of a declaration goes through.
const FILE_MESSAGES: i32 = 4;
const FILE_SERVICES: i32 = 6;
const FILE_EXTENSIONS: i32 = 7;
const MESSAGE_FIELDS: i32 = 2;
const MESSAGE_MESSAGES: i32 = 3;
const MESSAGE_EXTENSIONS: i32 = 6;

#[derive(Debug)]
pub(super) struct Source {
    /// The declarations, with type names as they were written. Its name and imports are taken out.
    pub(super) proto: FileDescriptorProto,
    pub(super) imports: Vec<Import>,
    pub(super) edition: Option<Edition>,
    /// The size of the options that are still to be interpreted.
    pub(super) option_bytes: usize,
    origin: Origin,
}

#[derive(Debug)]
enum Origin {
    /// Locations are kept from the linker, which would scan them all for each option and each error.
    Text(SourceCodeInfo),
    /// The encoding of `proto` with its custom options, which `prost_types` drops.
    Descriptor(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Import {
    pub(super) name: String,
    pub(super) kind: ImportKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
}

impl Source {
    /// Parses text or a base64-encoded descriptor.
    pub(super) fn parse(input: &str, bad_octal: BadOctal) -> Result<Self, SchemaError> {
        let input = without_bom(input);
        if input.len() > SCHEMA_BYTES_MAX {
            return Err(text::too_large());
        }
        if input.trim().is_empty() {
            return Err(invalid("", "the schema is empty"));
        }
        if descriptor::is_base64(input) { Self::from_descriptor(input) } else { Self::from_text(input, bad_octal) }
    }

    fn from_text(input: &str, bad_octal: BadOctal) -> Result<Self, SchemaError> {
        let (lowered, edition) = edition::lower_text(text::screen(input, bad_octal)?)?;
        let file = protox::file::File::from_source("", &lowered).map_err(syntax_error)?;
        let mut proto = file.file_descriptor_proto().clone();
        let origin = Origin::Text(proto.source_code_info.take().unwrap_or_default());
        let mut imports = take_imports(&mut proto)?;
        let mut option_bytes = 0;
        let mut uses_meta = false;
        for option in uninterpreted_options(&mut proto) {
            option_bytes += option.encoded_len();
            uses_meta |= qualify_meta(option);
        }
        if uses_meta && imports.iter().all(|import| import.name != builtin::META) {
            imports.push(Import { name: builtin::META.to_owned(), kind: ImportKind::Plain });
        }
        Ok(Self { proto, imports, edition, option_bytes, origin })
    }

    fn from_descriptor(input: &str) -> Result<Self, SchemaError> {
        let (mut proto, declarations, edition) = descriptor::decode(input)?;
        let imports = take_imports(&mut proto)?;
        // They would reach the parser of option values without having passed `text::screen`.
        if !uninterpreted_options(&mut proto).is_empty() {
            return Err(invalid("", "the descriptor has uninterpreted options"));
        }
        let option_bytes = declarations.len().saturating_sub(proto.encoded_len());
        Ok(Self { proto, imports, edition, option_bytes, origin: Origin::Descriptor(declarations) })
    }

    /// Removes the custom options other than Confluent's, and returns them.
    pub(super) fn take_custom_options(&mut self) -> Vec<UninterpretedOption> {
        let is_custom = |option: &mut UninterpretedOption| {
            option.name.first().is_some_and(|part| part.is_extension) && !qualify_meta(option)
        };
        option_lists(&mut self.proto).into_iter().flat_map(|list| list.extract_if(.., is_custom)).collect()
    }

    pub(super) fn is_descriptor(&self) -> bool {
        matches!(self.origin, Origin::Descriptor(_))
    }

    /// The file as the linker takes it.
    pub(super) fn encode(&self, name: &str, mut dependency: Vec<String>) -> Vec<u8> {
        dependency.retain(|import| import != edition::FEATURES_FILE);
        dependency.extend(self.edition.map(|_| edition::FEATURES_FILE.to_owned()));

        let mut bytes = match &self.origin {
            Origin::Text(_) => self.proto.encode_to_vec(),
            Origin::Descriptor(declarations) => declarations.clone(),
        };
        let head = FileDescriptorProto { name: Some(name.to_owned()), dependency, ..FileDescriptorProto::default() };
        bytes.extend(head.encode_to_vec());
        bytes
    }

    /// The place of what is at `path`: its line and column, or in a descriptor the name of its message.
    pub(super) fn place(&self, path: &[i32]) -> String {
        let prefixes = (1..=path.len()).map(|length| &path[..length]);
        let Origin::Text(info) = &self.origin else {
            let messages = prefixes.filter_map(|prefix| self.message(prefix));
            return messages.fold(self.proto.package().to_owned(), |scope, message| qualify(&scope, message.name()));
        };
        let location = prefixes.rev().find_map(|prefix| info.location.iter().find(|location| location.path == prefix));
        match location.map(|location| location.span.as_slice()) {
            Some(&[line, column, ..]) => text::place(line as usize + 1, column as usize + 1),
            _ => String::new(),
        }
    }

    pub(super) fn message(&self, path: &[i32]) -> Option<&DescriptorProto> {
        match *path {
            [FILE_MESSAGES, index] => self.proto.message_type.get(index as usize),
            [ref parent @ .., MESSAGE_MESSAGES, index] => self.message(parent)?.nested_type.get(index as usize),
            _ => None,
        }
    }

    pub(super) fn field(&self, path: &[i32]) -> Option<&FieldDescriptorProto> {
        match *path {
            [FILE_EXTENSIONS, index] => self.proto.extension.get(index as usize),
            [ref parent @ .., MESSAGE_FIELDS, index] => self.message(parent)?.field.get(index as usize),
            [ref parent @ .., MESSAGE_EXTENSIONS, index] => self.message(parent)?.extension.get(index as usize),
            _ => None,
        }
    }

    pub(super) fn method(&self, path: &[i32]) -> Option<&prost_types::MethodDescriptorProto> {
        let [FILE_SERVICES, service, _, index] = *path else { return None };
        self.proto.service.get(service as usize)?.method.get(index as usize)
    }
}

/// The position is only to be had from the error's `Debug` text, `:line:column: message`.
fn syntax_error(error: protox::Error) -> SchemaError {
    let debug = format!("{error:?}");
    let mut numbers = debug.split(':').skip(1).map(|part| part.parse().ok());
    let position = numbers.next().flatten().zip(numbers.next().flatten());
    invalid(position.map(|(line, column)| text::place(line, column)).unwrap_or_default(), error.to_string())
}

fn take_imports(proto: &mut FileDescriptorProto) -> Result<Vec<Import>, SchemaError> {
    proto.name = None;
    let mut imports: Vec<_> = proto.dependency.drain(..).map(|name| Import { name, kind: ImportKind::Plain }).collect();
    let public = proto.public_dependency.drain(..).map(|index| (index, ImportKind::Public));
    for (index, kind) in public.chain(proto.weak_dependency.drain(..).map(|index| (index, ImportKind::Weak))) {
        let import = usize::try_from(index).ok().and_then(|index| imports.get_mut(index));
        import.ok_or_else(|| invalid("", format!("the descriptor has no import with the index {index}")))?.kind = kind;
    }
    Ok(imports)
}

/// Makes the name of an option of `confluent/meta.proto` absolute, and says whether it is one.
///
/// Schemas written for Confluent's registry use them without the import, and in packages such as `io.confluent.x`.
fn qualify_meta(option: &mut UninterpretedOption) -> bool {
    let Some(part) = option.name.first_mut().filter(|part| part.is_extension) else { return false };
    let name = part.name_part.trim_start_matches('.');
    let target = name.strip_prefix("confluent.").and_then(|name| name.strip_suffix("_meta"));
    let is_meta = matches!(target, Some("file" | "message" | "field" | "enum" | "enum_value"));
    if is_meta {
        part.name_part = format!(".{name}");
    }
    is_meta
}

/// The uninterpreted options of `$owner`. The types that have options share nothing but the names of these fields.
macro_rules! options_of {
    ($owner:expr) => {
        $owner.options.iter_mut().map(|options| &mut options.uninterpreted_option)
    };
}

fn uninterpreted_options(file: &mut FileDescriptorProto) -> Vec<&mut UninterpretedOption> {
    option_lists(file).into_iter().flatten().collect()
}

fn option_lists(file: &mut FileDescriptorProto) -> Vec<&mut Vec<UninterpretedOption>> {
    let mut found: Vec<_> = options_of!(file).collect();
    let mut enums: Vec<&mut EnumDescriptorProto> = file.enum_type.iter_mut().collect();
    let mut messages: Vec<&mut DescriptorProto> = file.message_type.iter_mut().collect();
    found.extend(file.extension.iter_mut().flat_map(|field| options_of!(field)));
    while let Some(message) = messages.pop() {
        found.extend(options_of!(message));
        found.extend(message.field.iter_mut().chain(&mut message.extension).flat_map(|field| options_of!(field)));
        found.extend(message.oneof_decl.iter_mut().flat_map(|oneof| options_of!(oneof)));
        found.extend(message.extension_range.iter_mut().flat_map(|range| options_of!(range)));
        enums.extend(&mut message.enum_type);
        messages.extend(&mut message.nested_type);
    }
    for enumeration in enums {
        found.extend(options_of!(enumeration).chain(enumeration.value.iter_mut().flat_map(|value| options_of!(value))));
    }
    for service in &mut file.service {
        found.extend(options_of!(service).chain(service.method.iter_mut().flat_map(|method| options_of!(method))));
    }
    found
}
