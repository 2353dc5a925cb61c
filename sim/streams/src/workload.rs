//! What the instances of a run have as their program: one application, or a SQL server with many.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::ClientConfig;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{
    Bug, Endpoint, Error, Machine, Member, RawRecord, Settings, Stats, TestDriver, Topology,
};

use crate::disk::Disk;
use crate::scenario::InputRecord;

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
    /// The ids and errors of the applications that have failed since the last call.
    fn take_errors(program: &mut Self::Program, settings: &Settings) -> Vec<(String, Error)>;
    /// The ids of its applications, from upstream to downstream. Empty until all are known.
    fn applications(&self, settings: &Settings) -> Vec<String>;

    /// Drops its queries, or creates them again. Is called before each review.
    fn want_queries(&mut self, _are_wanted: bool) {}

    /// Is called at intervals with each instance's program, if it runs. Returns what it still waits for.
    fn review(&mut self, _programs: &mut [Option<&mut Self::Program>], _host: &mut Host<'_>) -> Option<String> {
        None
    }

    /// The right output for these records, which are in the order of their partitions' logs. `letters` are the
    /// dead letters of all applications.
    ///
    /// # Errors
    /// It cannot be computed.
    fn expected(&self, inputs: &[InputRecord], letters: &[InputRecord], settings: &Settings)
    -> Result<Written, String>;
}

/// Computes [`Workload::expected`].
pub type Judge = Box<dyn Fn(&[InputRecord], &Settings) -> Result<Written, String>>;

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

/// One Streams application.
pub struct Application {
    /// What it runs.
    pub topology: Topology,
    /// The bug that is planted in it.
    pub bug: Option<Bug>,
    /// Gives its right output.
    pub judge: Judge,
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

    fn take_errors(member: &mut Member, settings: &Settings) -> Vec<(String, Error)> {
        let Some(Err(error)) = member.outcome() else { return Vec::new() };
        vec![(settings.application.clone(), error.clone())]
    }

    fn applications(&self, settings: &Settings) -> Vec<String> {
        vec![settings.application.clone()]
    }

    fn expected(&self, inputs: &[InputRecord], _: &[InputRecord], settings: &Settings) -> Result<Written, String> {
        (self.judge)(inputs, settings)
    }
}

/// The output of the test driver, with an entry for each topic that the application can be seen to write.
///
/// # Errors
/// The application fails.
pub fn without_faults(
    topology: &Topology,
    partitions: i32,
    inputs: &[InputRecord],
    settings: &Settings,
) -> Result<Written, String> {
    let explain = |error: Error| format!("the run without faults fails: {error}");
    let mut driver = TestDriver::with_partitions(topology, settings.clone(), |_| partitions).map_err(explain)?;
    for input in inputs {
        driver.append(&input.topic, Some(input.partition), input.record.clone()).map_err(explain)?;
    }
    driver.run_until_idle().map_err(explain)?;

    let mut written: Written = topology.outputs(settings).into_iter().map(|topic| (topic, Vec::new())).collect();
    for (topic, records) in driver.read_all() {
        written.insert(topic.to_string(), records);
    }
    Ok(written)
}
