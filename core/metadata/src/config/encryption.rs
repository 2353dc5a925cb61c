//! The keys for encryption at rest.

use highwater_keys::{Check, Key, KeyType, Reader, Refusal, Value};
use highwater_security::Secret;
use highwater_security::encryption::MasterKeys;

/// The topic key that enables encryption.
pub const ENCRYPTION: &str = "encryption";

/// The topic key that selects the data key for new records.
pub const KEY_VERSION: &str = "encryption.key.version";

const KEYS: &str = "encryption.master.keys";
const COMMAND: &str = "encryption.master.keys.command";
const FILE: &str = "encryption.master.keys.file";
const DEFAULT: &str = "encryption.new.topics";

/// The broker keys, sorted by name.
pub const ENCRYPTION_KEYS: &[Key] = &[
    Key::new(
        KEYS,
        KeyType::Password,
        "The master keys for encryption at rest, which wrap the data keys of encrypted topics. Each key is 32 bytes in \
         base64 or hexadecimal. Separate keys with commas, newest first, and use the same keys on every node. Set only \
         one of this key, encryption.master.keys.command and encryption.master.keys.file. Highwater's own key.",
    )
    .check(Check::With(|text| MasterKeys::parse(text).map(drop)))
    .read_only(),
    Key::new(
        COMMAND,
        KeyType::Password,
        "A shell command that prints the master keys in the format of encryption.master.keys. The node runs it at \
         startup. Highwater's own key.",
    )
    .read_only(),
    Key::new(
        FILE,
        KeyType::String,
        "The path of a file that contains the master keys in the format of encryption.master.keys. Highwater's own \
         key.",
    )
    .read_only(),
    Key::new(
        DEFAULT,
        KeyType::Boolean,
        "Whether a new topic gets encryption=on unless it is created with an explicit value. This includes internal \
         topics, and requires a master key. Highwater's own key.",
    )
    .default("false")
    .read_only(),
];

/// The keys that begin with `encryption.`.
#[derive(Clone, Debug, PartialEq)]
pub struct EncryptionConfig {
    /// The master keys. If there is a `source`, the driver loads them from it.
    pub master_keys: MasterKeys,
    /// The external source of the master keys.
    pub source: Option<KeySource>,
    /// `encryption.new.topics`.
    pub is_default: bool,
}

/// An external source of master keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// The path of a file that contains them.
    File(String),
    /// A shell command that prints them.
    Command(Secret),
}

impl EncryptionConfig {
    pub(super) fn read<F: Fn(&str) -> Option<Value>>(read: &Reader<F>) -> Result<Self, Refusal> {
        let given: Vec<_> =
            [KEYS, COMMAND, FILE].into_iter().filter_map(|key| Some((key, read.maybe_text(key)?))).collect();
        let is_default = read.boolean(DEFAULT);
        let (master_keys, source) = match &given[..] {
            [] if is_default => return Err(Refusal::contradiction(DEFAULT, KEYS, "encryption needs a master key")),
            [] => (MasterKeys::default(), None),
            [(KEYS, text)] => (MasterKeys::parse(text).expect("they passed their check"), None),
            [(COMMAND, command)] => (MasterKeys::default(), Some(KeySource::Command(command.into()))),
            [(_, path)] => (MasterKeys::default(), Some(KeySource::File(path.clone()))),
            [(one, _), (other, _), ..] => return Err(Refusal::contradiction(one, other, "set only one of them")),
        };
        Ok(Self { master_keys, source, is_default })
    }
}
