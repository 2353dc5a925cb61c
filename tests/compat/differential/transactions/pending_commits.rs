//! Follows the offset commits of open transactions, to tell when none of them can take effect any more.

use highwater_wire::{AnyRequest, AnyResponse};

/// The commits that Kafka has accepted and whose transactions are open, oldest first.
#[derive(Debug, Default)]
pub struct PendingCommits(Vec<Pending>);

#[derive(Debug)]
struct Pending {
    transactional_id: String,
    partition: i32,
    /// Whether a later commit for the partition has taken effect.
    is_superseded: bool,
}

impl PendingCommits {
    /// Follows a response of Kafka's.
    pub fn learn(&mut self, request: &AnyRequest, response: &AnyResponse) {
        match (request, response) {
            (AnyRequest::TxnOffsetCommit(commit), AnyResponse::TxnOffsetCommit(response)) => {
                let rows = response.topics.iter().flat_map(|topic| &topic.partitions);
                for row in rows.filter(|row| row.error_code == 0) {
                    let transactional_id = commit.transactional_id.clone();
                    self.0.push(Pending { transactional_id, partition: row.partition_index, is_superseded: false });
                }
            }
            (AnyRequest::EndTxn(end), AnyResponse::EndTxn(response)) if response.error_code == 0 => {
                if end.committed {
                    self.supersede_those_before(&end.transactional_id);
                }
                self.0.retain(|pending| pending.transactional_id != end.transactional_id);
            }
            // A new producer aborts the transaction of the old one.
            (AnyRequest::InitProducerId(init), AnyResponse::InitProducerId(response)) if response.error_code == 0 => {
                self.0.retain(|pending| Some(&pending.transactional_id) != init.transactional_id.as_ref());
            }
            _ => {}
        }
    }

    fn supersede_those_before(&mut self, transactional_id: &str) {
        let mut committed = Vec::new();
        for pending in self.0.iter_mut().rev() {
            if pending.transactional_id == transactional_id {
                committed.push(pending.partition);
            } else if committed.contains(&pending.partition) {
                pending.is_superseded = true;
            }
        }
    }

    /// The partitions that have pending commits, all of which are superseded.
    pub fn superseded_partitions(&self) -> impl Iterator<Item = i32> {
        let is_settled = |partition: &i32| self.0.iter().all(|it| it.partition != *partition || it.is_superseded);
        self.0.iter().map(|pending| pending.partition).filter(is_settled)
    }
}
