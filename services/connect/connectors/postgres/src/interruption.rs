//! Finds out whether the stream can continue at the offset. The server would skip ahead without an error.

use highwater_connect_api::Result;

use crate::connection::Connection;
use crate::offset::Offset;
use crate::pgoutput::Lsn;
use crate::settings::Settings;
use crate::slot::Slot;
use crate::timeline::Timeline;

/// Why the topics lack changes that the stream cannot deliver, or have changes that the server lacks.
pub struct Interruption {
    pub cause: String,
    /// Where the stream goes on, unless the slot is further.
    pub resume: Lsn,
    /// Whether the server may be one that has nothing to do with the topics.
    pub is_other_system: bool,
}

impl Interruption {
    /// Compares an offset with the server of a replication session, which is on `timeline`.
    pub async fn find(
        offset: &Offset,
        slot: Slot,
        timeline: Timeline,
        replication: &mut Connection,
        settings: &Settings,
    ) -> Result<Option<Self>> {
        let resume = offset.resume;
        let trusts_slot = settings.config.string("offset.mismatch.strategy") != "trust_offset";
        let earlier = offset.timeline.unwrap_or(timeline);

        if earlier.system_id != timeline.system_id {
            // pg_upgrade creates a new system, and carries the slot over to its end of the WAL.
            let is_carried_over = trusts_slot && matches!(slot, Slot::Confirmed(lsn) if lsn >= resume);
            if !is_carried_over {
                let cause = format!("the server is system {}, and not {}", timeline.system_id, earlier.system_id);
                return Ok(Some(Self { cause, resume: Lsn(0), is_other_system: true }));
            }
        } else if earlier.number != timeline.number {
            let fork = timeline.fork_from(earlier, replication).await?;
            if offset.horizon() > fork {
                let cause = format!("after a failover or a recovery, the server lacks the changes after {fork}");
                return Ok(Some(Self { cause, resume: resume.min(fork), is_other_system: false }));
            }
        }

        let positions = replication.query_one("SELECT pg_current_wal_insert_lsn(), pg_current_wal_flush_lsn()").await?;
        let end: Lsn = positions.parse(0)?;
        let problem = match slot {
            Slot::Missing => "does not exist".to_owned(),
            Slot::Invalidated => "is invalidated, since it has held too much WAL or was idle for too long".to_owned(),
            Slot::Confirmed(_) if resume > end => format!("is on a server whose WAL ends at {end}"),
            // The stream looks a publication up as of each change, so it has to skip the time without one.
            Slot::Confirmed(_) if offset.is_unpublished => {
                let cause = format!("publication {} did not exist for a time", settings.publication);
                return Ok(Some(Self { cause, resume: positions.parse(1)?, is_other_system: false }));
            }
            Slot::Confirmed(lsn) if lsn > resume && resume != Lsn(0) && !trusts_slot => format!("is already at {lsn}"),
            Slot::Confirmed(_) => return Ok(None),
        };
        Ok(Some(Self { cause: format!("slot {} {problem}", settings.slot), resume: Lsn(0), is_other_system: false }))
    }
}
