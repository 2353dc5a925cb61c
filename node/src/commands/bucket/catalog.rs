//! The logs that `bucket verify` checks: those of the newest restore point, or else those that a listing shows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use highwater_core::config::BrokerConfig;
use highwater_core::ids::PartitionId;
use highwater_core::metadata::record::Id;
use highwater_core::metadata::remote::{LogId, ObjectId};
use highwater_core::remote::manifest::Entry;
use highwater_core::remote::names;
use highwater_core::remote::point::RestorePoint;
use highwater_core::remote::store::NAMES_MAX;
use highwater_core::restore::{self, Generations, RestoreError, Selection};

/// The logs of one generation at one time.
pub(super) struct Catalog {
    pub generation: u64,
    /// The number of the restore point.
    pub point: Option<u64>,
    /// By `TOPIC-PARTITION`. Only a restore point knows the topics' names, so without one a log goes by its prefix.
    pub logs: BTreeMap<String, Log>,
    pub read_at: Instant,
}

/// What leads to a log's objects.
#[derive(Clone, Default)]
pub(super) struct Log {
    pub id: LogId,
    /// The root that the restore point names.
    pub root: Option<ObjectId>,
    /// Without a restore point: the objects of the newest upload, one of which is the root.
    pub newest_upload: Vec<ObjectId>,
    /// The extents that belong to the restore point, with their names.
    pub pieces: Vec<(String, Entry)>,
    pub piece_key: Bytes,
}

impl Catalog {
    /// Reads a generation, by default production. `None` if no cluster has claimed it, or it is pruned.
    pub fn read(
        store: &mut restore::Store<'_>,
        config: &Arc<BrokerConfig>,
        generation: Option<u64>,
    ) -> Result<Option<Self>, RestoreError> {
        let generations = Generations::read(store)?;
        let generation = if generation.is_some() { generation } else { generations.in_use(store)? };

        for claimed in generation.map_or_else(|| generations.succession(), |generation| vec![generation]) {
            if !generations.claimed.contains(&claimed) || restore::is_pruned(store, claimed)? {
                continue;
            }
            let selection = Selection { generation: Some(claimed), number: None };
            let catalog = match restore::find_point(store, &config.encryption.master_keys, selection) {
                Err(RestoreError::NoPoint) => Self::of_listing(store, claimed)?,
                point => Self::of_point(&point?, config)?,
            };
            return Ok(Some(catalog));
        }
        Ok(None)
    }

    fn of_point(point: &RestorePoint, config: &Arc<BrokerConfig>) -> Result<Self, RestoreError> {
        let image = restore::image_of(point, Arc::clone(config))?;
        let mut logs = BTreeMap::<_, Log>::new();
        for (topic, index, _) in image.partitions() {
            let id = PartitionId { topic: topic.id, index };
            let name = format!("{}-{index}", topic.name);
            if let Some(pointer) = image.remote_log(id) {
                logs.insert(name.clone(), Log { id: pointer.id, root: pointer.manifest.root, ..Log::default() });
            }
            if let Some(copy) = point.log(id) {
                let log = logs.entry(name).or_default();
                log.pieces = copy.piece_names().zip(copy.pieces.iter().copied()).collect();
                log.piece_key = copy.piece_key.clone();
            }
        }
        Ok(Self { generation: point.generation, point: Some(point.number), logs, read_at: Instant::now() })
    }

    fn of_listing(store: &mut restore::Store<'_>, generation: u64) -> Result<Self, RestoreError> {
        let mut logs = BTreeMap::new();
        restore::list(store, &names::logs_prefix(generation), |_, page| {
            for (id, object) in page.iter().filter_map(|name| parse_name(generation, name)) {
                logs.entry(names::log_prefix(generation, id)).or_insert(Log { id, ..Log::default() }).note(object);
            }
            Ok(())
        })?;
        Ok(Self { generation, point: None, logs, read_at: Instant::now() })
    }
}

impl Log {
    fn note(&mut self, object: ObjectId) {
        let upload_of = |object: &ObjectId| (object.version, object.leader_epoch);
        self.newest_upload.retain(|known| upload_of(known) >= upload_of(&object));

        let is_newest = self.newest_upload.first().is_none_or(|known| upload_of(known) == upload_of(&object));
        if is_newest && self.newest_upload.len() < NAMES_MAX {
            self.newest_upload.push(object);
        }
    }
}

fn parse_name(generation: u64, name: &str) -> Option<(LogId, ObjectId)> {
    let mut fields = name.strip_prefix(&names::logs_prefix(generation))?.split(['/', '-']);
    let log = LogId {
        topic_id: Id::new(u128::from_str_radix(fields.next()?, 16).ok()?),
        index: fields.next()?.parse().ok()?,
        series: fields.next()?.parse().ok()?,
    };
    Some((log, names::parse_object(generation, log, name)?))
}
