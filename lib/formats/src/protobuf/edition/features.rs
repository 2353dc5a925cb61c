//! The features of editions: their declarations, and their effect on a field.

use prost_reflect::{DynamicMessage, FieldDescriptor};

use super::{FEATURES_NUMBER, Owner};

/// The file that declares the features. Every file of an edition is linked with it, and no other.
pub const FEATURES_FILE: &str = "<features>";

// Values of `FEATURE_SET`.
const IMPLICIT: i32 = 2;
const LEGACY_REQUIRED: i32 = 3;
const EXPANDED: i32 = 2;
const DELIMITED: i32 = 2;

/// How a field is encoded. The library's own methods know only proto2 and proto3.
pub trait Features {
    fn has_presence(&self) -> bool;
    fn must_be_present(&self) -> bool;
    fn is_written_packed(&self) -> bool;
    /// Whether it is a message that is encoded as a group.
    fn is_delimited(&self) -> bool;
}

impl Features for FieldDescriptor {
    fn has_presence(&self) -> bool {
        let is_implicit = || {
            feature(self, "field_presence") == Some(IMPLICIT)
                && self.kind().as_message().is_none()
                && self.containing_oneof().is_none()
        };
        self.supports_presence() && !is_implicit()
    }

    fn must_be_present(&self) -> bool {
        self.is_required() || (self.supports_presence() && feature(self, "field_presence") == Some(LEGACY_REQUIRED))
    }

    fn is_written_packed(&self) -> bool {
        if !has_edition(self) {
            return self.is_packed();
        }
        let is_packable = self.kind().wire_type() != prost::encoding::WireType::LengthDelimited;
        self.is_list() && is_packable && feature(self, "repeated_field_encoding") != Some(EXPANDED)
    }

    fn is_delimited(&self) -> bool {
        let may_be = || self.kind().as_message().is_some() && !self.is_map() && !self.parent_message().is_map_entry();
        self.is_group() || (feature(self, "message_encoding") == Some(DELIMITED) && may_be())
    }
}

fn has_edition(field: &FieldDescriptor) -> bool {
    field.parent_file().file_descriptor_proto().dependency.last().is_some_and(|name| name == FEATURES_FILE)
}

/// The value of a feature of fields, which is set on a field or on its file.
fn feature(field: &FieldDescriptor, name: &str) -> Option<i32> {
    if !has_edition(field) {
        return None;
    }

    let value_in = |options: DynamicMessage| {
        let (_, features) = options.extensions().find(|(extension, _)| extension.number() == FEATURES_NUMBER)?;
        let (_, value) = features.as_message()?.fields().find(|(feature, _)| feature.name() == name)?;
        value.as_enum_number()
    };
    // Most declarations have no options to decode.
    let file = field.parent_file();
    let own = field.field_descriptor_proto().options.as_ref().and_then(|_| value_in(field.options()));
    own.or_else(|| file.file_descriptor_proto().options.as_ref().and_then(|_| value_in(file.options())))
}

/// The text of [`FEATURES_FILE`], or of the file with the features of a programming language.
pub fn builtin_text(name: &str) -> Option<String> {
    if name == FEATURES_FILE {
        let extensions = Owner::ALL.map(|owner| {
            format!("extend {owner:?}Options {{ optional Features features_of_{owner:?} = {FEATURES_NUMBER}; }}")
        });
        return Some(FEATURE_SET.to_owned() + &extensions.concat());
    }

    let language = name.strip_prefix("google/protobuf/")?.strip_suffix("_features.proto")?;
    let (_, declarations) = LANGUAGES.iter().find(|(known, _)| *known == language)?;
    Some(format!("edition = '2023'; package pb; {declarations}"))
}

/// The library has a `FeatureSet` too, but from before the release of editions, with fewer fields and other numbers.
const FEATURE_SET: &str = "
    syntax = 'proto2'; package google.protobuf; import 'google/protobuf/descriptor.proto';
    message Features {
        optional FieldPresence field_presence = 1;
        enum FieldPresence { EXPLICIT = 1; IMPLICIT = 2; LEGACY_REQUIRED = 3; }
        optional EnumType enum_type = 2;
        enum EnumType { OPEN = 1; CLOSED = 2; }
        optional RepeatedFieldEncoding repeated_field_encoding = 3;
        enum RepeatedFieldEncoding { PACKED = 1; EXPANDED = 2; }
        optional Utf8Validation utf8_validation = 4;
        enum Utf8Validation { VERIFY = 2; NONE = 3; }
        optional MessageEncoding message_encoding = 5;
        enum MessageEncoding { LENGTH_PREFIXED = 1; DELIMITED = 2; }
        optional JsonFormat json_format = 6;
        enum JsonFormat { ALLOW = 1; LEGACY_BEST_EFFORT = 2; }
        optional NamingStyle enforce_naming_style = 7;
        enum NamingStyle { STYLE2024 = 1; STYLE_LEGACY = 2; }
        optional Visibility default_symbol_visibility = 8;
        enum Visibility { EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4; }
        extensions 1000 to 10000;
    }";

#[rustfmt::skip]
const LANGUAGES: [(&str, &str); 3] = [
    ("cpp", "
        extend google.protobuf.Features { CppFeatures cpp = 1000; }
        message CppFeatures {
            bool legacy_closed_enum = 1; StringType string_type = 2; bool enum_name_uses_string_view = 3;
            enum StringType { VIEW = 1; CORD = 2; STRING = 3; }
        }"),
    ("java", "
        extend google.protobuf.Features { JavaFeatures java = 1001; }
        message JavaFeatures {
            bool legacy_closed_enum = 1; Utf8Validation utf8_validation = 2; bool large_enum = 3;
            bool use_old_outer_classname_default = 4; Nesting nest_in_file_class = 5;
            enum Utf8Validation { DEFAULT = 1; VERIFY = 2; }
            enum Nesting { NO = 1; YES = 2; LEGACY = 3; }
        }"),
    ("go", "
        extend google.protobuf.Features { GoFeatures go = 1002; }
        message GoFeatures {
            bool legacy_unmarshal_json_enum = 1; APILevel api_level = 2; Prefix strip_enum_prefix = 3;
            enum APILevel { API_OPEN = 1; API_HYBRID = 2; API_OPAQUE = 3; }
            enum Prefix {
                STRIP_ENUM_PREFIX_KEEP = 1; STRIP_ENUM_PREFIX_GENERATE_BOTH = 2; STRIP_ENUM_PREFIX_STRIP = 3;
            }
        }"),
];
