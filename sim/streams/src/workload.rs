//! What the instances of a run have as their program: one application, or a SQL server with many.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_core::client::ClientConfig;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Bug, Endpoint, Machine, Member, RawRecord, Settings, Stats, TestDriver, Topology};

use crate::disk::Disk;

/// Records by topic.
pub type Written = BTreeMap<String, Vec<RawRecord>>;

/// A program, and what its user does and expects.
pub trait Workload: 'static {
    /// What one instance runs.
    type Program: Machine;

    /// A new process of an instance.
    fn start(&mut self, start: Start<'_>) -> Self::Program;
    /// Those of each of its applications.
    fn stats(program: &Self::Program) -> BTreeMap<String, Stats>;
    /// See [`Settings::slice`].
    fn set_slice(program: &mut Self::Program, slice: (usize, Duration));

    /// Is called at intervals with each instance's program, if it runs. Returns what it still waits for.
    fn review(&mut self, _programs: &mut [Option<&mut Self::Program>], _host: &mut Host<'_>) -> Option<String> {
        None
    }

    /// The output of a run without faults, for the records of each input partition.
    ///
    /// # Errors
    /// That run fails.
    fn expected(
        &self,
        inputs: Vec<(&str, i32, &RawRecord)>,
        settings: &Settings,
        partitions: i32,
    ) -> Result<Written, String>;
}

/// What a process starts with.
#[expect(missing_docs, reason = "they are the arguments of `Member::new`")]
pub struct Start<'a> {
    pub index: usize,
    /// Those that `settings` are parsed from.
    pub keys: &'a BTreeMap<String, String>,
    pub settings: &'a Settings,
    pub client: ClientConfig,
    pub disk: Disk,
    pub endpoint: Endpoint,
}

pub(crate) struct Application {
    pub topology: Topology,
    pub bug: Option<Bug>,
}

impl Workload for Application {
    type Program = Member;

    fn start(&mut self, Start { index, settings, client, disk, endpoint, .. }: Start<'_>) -> Member {
        Member::new(
            &self.topology,
            Settings { bug: self.bug, ..settings.clone() },
            client,
            Box::new(disk),
            &index.to_string(),
            endpoint,
        )
    }

    fn stats(member: &Member) -> BTreeMap<String, Stats> {
        [(String::new(), member.stats())].into()
    }

    fn set_slice(member: &mut Member, slice: (usize, Duration)) {
        member.set_slice(slice);
    }

    fn expected(
        &self,
        inputs: Vec<(&str, i32, &RawRecord)>,
        settings: &Settings,
        partitions: i32,
    ) -> Result<Written, String> {
        let run = || {
            let mut driver = TestDriver::with_partitions(&self.topology, settings.clone(), |_| partitions)?;
            inputs
                .into_iter()
                .try_for_each(|(topic, partition, it)| driver.append(topic, Some(partition), it.clone()).map(drop))?;
            driver
                .run()
                .map(|()| driver.read_all().into_iter().map(|(topic, records)| (topic.to_string(), records)).collect())
        };
        run().map_err(|error| error.to_string())
    }
}
