//! A query with `auto.offset.reset=latest`. It is planned when the stream `a` has half of its backlog, so the rest is
//! what arrives between the statement and the query's first run.

use highwater_sql_engine::{Platform as _, Sandbox, Session};
use highwater_streams_engine::RawRecord;
use highwater_streams_sim::internal::{InputRecord, Scenario};

use crate::job::{batch, evaluate};

/// The name and the topic of its sink.
pub(super) const RECENT: &str = "recent";

/// Where each partition of `a` ends when the query is created.
pub(super) struct Ends(Vec<usize>);

impl Ends {
    pub fn of(scenario: &Scenario) -> Self {
        let mut ends = vec![0; scenario.partitions as usize];
        for input in scenario.backlog[..scenario.backlog.len() / 2].iter().filter(|input| input.topic == "a") {
            ends[input.partition as usize] += 1;
        }
        Self(ends)
    }

    /// Sets the scene for the statement.
    pub fn prepare(&self, sandbox: &Sandbox, session: &mut Session) {
        session.set("auto.offset.reset", Some("latest")).expect("the property is valid");
        for (partition, end) in (0..).zip(&self.0) {
            sandbox.produce("a", vec![(partition, RawRecord::default()); *end]).expect("the stream is declared");
        }
    }

    /// Whether a record has come after the statement.
    pub fn is_after(&self, input: &InputRecord) -> bool {
        input.record.offset as usize >= self.0[input.partition as usize]
    }

    pub fn expected(&self, inputs: &[InputRecord]) -> Vec<RawRecord> {
        let mut later = inputs.to_vec();
        later.retain(|input| self.is_after(input));
        evaluate(&later, batch::quotients)
    }
}
