//! The keys with which `log` and `backup` read encrypted topics: the operator's master keys unwrap the data keys in the
//! data directory.

use std::collections::BTreeMap;

use clap::Args;
use highwater_cli::error::CliError;
use highwater_core::Disk;
use highwater_core::config::KeySource;
use highwater_core::controller::stored_data_keys;
use highwater_core::disk::LogPath;
use highwater_core::encryption::PartitionKeys;
use highwater_core::ids::TopicId;
use highwater_core::metadata::TopicKeys;
use highwater_core::partition::directory;
use highwater_security::encryption::MasterKeys;

use crate::master_keys;

/// The environment variable from which a broker also reads master keys.
const VARIABLE: &str = "HIGHWATER_ENCRYPTION_MASTER_KEYS";

/// Where the master keys are.
#[derive(Debug, Args)]
pub struct KeyArgs {
    /// A file with the master keys of encrypted topics. Alternatively, put the keys in
    /// HIGHWATER_ENCRYPTION_MASTER_KEYS.
    #[arg(long, value_name = "FILE")]
    keys_file: Option<String>,
    /// A shell command that prints the master keys.
    #[arg(long, value_name = "COMMAND", conflicts_with = "keys_file")]
    keys_command: Option<String>,
}

impl KeyArgs {
    /// The master keys, if any were named.
    pub fn load(&self) -> Result<Option<MasterKeys>, CliError> {
        let keys = match (&self.keys_file, &self.keys_command, std::env::var(VARIABLE)) {
            (Some(path), ..) => master_keys::load(&KeySource::File(path.clone())),
            (_, Some(command), _) => master_keys::load(&KeySource::Command(command.into())),
            (None, None, Ok(text)) => MasterKeys::parse(&text).map_err(|reason| format!("{VARIABLE} {reason}")),
            (None, None, Err(_)) => return Ok(None),
        };
        keys.map(Some).map_err(CliError::Usage)
    }
}

/// The data keys of a data directory's topics.
#[derive(Debug, Default)]
pub struct DataKeys(BTreeMap<TopicId, TopicKeys>);

impl DataKeys {
    /// Unwraps what the metadata log holds.
    pub fn read(disk: &mut impl Disk, masters: &MasterKeys) -> Result<Self, CliError> {
        let stored = stored_data_keys(disk).map_err(|error| {
            CliError::Failed(format!("cannot read the data keys from the data directory's metadata log: {error}"))
        })?;
        let mut topics = BTreeMap::<TopicId, TopicKeys>::new();
        for record in &stored {
            topics.entry(record.topic_id.into()).or_default().apply(record, masters);
        }
        Ok(Self(topics))
    }

    /// The keys of the log in a directory; `None` if its topic has no keys, or they were erased.
    pub fn of_log(&self, log: &LogPath) -> Result<Option<PartitionKeys>, CliError> {
        let found = directory::parse(log.name()).and_then(|id| Some((self.0.get(&id.topic)?, id.index)));
        let Some((keys, index)) = found else { return Ok(None) };
        match keys.missing_master_key() {
            Some(key) => {
                Err(CliError::Usage(format!("{log} is encrypted under the master key {key}, which was not given")))
            }
            None => Ok(Some(keys.of_partition(index))),
        }
    }
}
