//! Sends requests to the workers, as people and their tools do over REST.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use highwater_connect_api::Properties;
use highwater_connect_worker::{Rejection, Restart, Target, Worker};
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::Host;

use super::Job;
use super::machine::Machine;
use super::models::TOPIC;
use super::world::{Destination, World};

const SOURCE: &str = "source";
/// A stopped connector whose configuration counts its own changes.
pub(super) const COUNTER: &str = "counter";
const DEAD_LETTERS: &str = "dead-letters";

/// A simulated user of Connect's REST API.
pub(super) struct Operator {
    rng: Stream,
    /// The configuration that each connector is to have at the end.
    wanted: BTreeMap<&'static str, Properties>,
    /// Every request that is under way holds a reference.
    outcomes: Rc<RefCell<Outcomes>>,
    has_created: bool,
}

#[derive(Default)]
struct Outcomes {
    increments_requested: u64,
    increments_acknowledged: u64,
    /// The counter's value, once the connectors are restored.
    restored: Option<u64>,
}

impl Operator {
    pub fn new(seed: u64) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, 0);
        let names = Destination::ALL.map(Destination::name).into_iter().chain([SOURCE]);
        let wanted = names.map(|name| (name, config_of(name, &mut rng))).collect();
        Self { rng, wanted, outcomes: Rc::default(), has_created: false }
    }

    pub fn expected_jobs(&self) -> Vec<Job> {
        let mut jobs = vec![(COUNTER.to_owned(), None)];
        for (name, config) in &self.wanted {
            let tasks = (0..config["tasks.max"].parse().expect("it is a number")).map(Some);
            jobs.extend([None].into_iter().chain(tasks).map(|task| ((*name).to_owned(), task)));
        }
        jobs.sort();
        jobs
    }

    /// Creates the connectors, unless a worker shows that this has succeeded.
    pub fn maybe_create(&mut self, machines: &mut [Machine]) {
        let mut workers = machines.iter().filter_map(Machine::worker);
        self.has_created |= workers.any(|worker| worker.connectors().len() > self.wanted.len());
        if !self.has_created && self.is_idle() {
            self.submit_wanted(machines, false);
        }
    }

    /// Sends a random request about a random connector to a random worker.
    pub fn request_something(&mut self, machines: &mut [Machine], world: &World, host: &mut Host<'_>) {
        let names: Vec<_> = self.wanted.keys().copied().collect();
        let name = if self.rng.chance(400) { SOURCE } else { *self.rng.pick(&names) };
        let config = config_of(name, &mut self.rng);
        let choice = self.rng.below(12);
        let outcomes = Rc::clone(&self.outcomes);
        let index = self.rng.index(machines.len());

        // This choice sends no request: the source's tables are spread differently over its tasks.
        if choice == 0 {
            world.lock().layout += 1;
        }
        host.log(index, || format!("the operator makes request {choice} about {name}"));

        let request = async move |worker: Worker| {
            let put = async || worker.put(name, Target::Started, |_| Ok(config.clone())).await.map(drop);
            match choice {
                0 => return Ok(()),
                1..=3 => return put().await,
                4 => worker.set_target(name, Target::Paused).await?,
                5 => worker.set_target(name, Target::Stopped).await?,
                6 => worker.delete(name).await.and(put().await)?,
                7 => _ = worker.restart(name, Restart::Connector { include_tasks: true, only_failed: false }).await?,
                _ => return increment(&worker, &outcomes).await.map(drop),
            }
            worker.set_target(name, Target::Started).await
        };
        machines[index].submit(|worker| Box::pin(async move { _ = request(worker).await }));
    }

    pub fn reconfigure_source(&mut self, machine: &mut Machine) {
        let config = config_of(SOURCE, &mut self.rng);
        let under_way = Rc::clone(&self.outcomes);
        machine.submit(|worker| {
            Box::pin(async move {
                _ = worker.put(SOURCE, Target::Started, |_| Ok(config.clone())).await;
                drop(under_way);
            })
        });
    }

    /// Gives the connectors their final configurations once all other requests have ended. Describes what it waits for.
    pub fn restore(&mut self, machines: &mut [Machine], host: &mut Host<'_>) -> Option<String> {
        let Outcomes { increments_requested: most, increments_acknowledged: least, restored } = *self.outcomes.borrow();
        match restored {
            Some(count) => {
                let witness = || format!("the counter is {count} after {least} to {most} increments");
                host.require((least..=most).contains(&count), "NoLostUpdate", witness);
                return None;
            }
            None if self.is_idle() => self.submit_wanted(machines, true),
            None => {}
        }
        Some("the operator's requests".to_owned())
    }

    /// Whether no request is under way.
    fn is_idle(&self) -> bool {
        Rc::strong_count(&self.outcomes) == 1
    }

    fn submit_wanted(&mut self, machines: &mut [Machine], is_final: bool) {
        let wanted = self.wanted.clone();
        let outcomes = Rc::clone(&self.outcomes);
        let request = async move |worker: Worker| {
            for (name, config) in &wanted {
                worker.put(name, Target::Started, |_| Ok(config.clone())).await?;
                if is_final {
                    worker.set_target(name, Target::Started).await?;
                }
            }
            let count = increment(&worker, &outcomes).await?;
            outcomes.borrow_mut().restored = is_final.then_some(count);
            Ok::<_, Rejection>(())
        };
        machines[self.rng.index(machines.len())].submit(|worker| Box::pin(async move { _ = request(worker).await }));
    }
}

/// Increments the count in the configuration of [`COUNTER`]. Returns the count that the worker reads afterwards.
async fn increment(worker: &Worker, outcomes: &RefCell<Outcomes>) -> Result<u64, Rejection> {
    let count_in = |config: &Properties| config["count"].parse::<u64>().expect("it is a number");
    outcomes.borrow_mut().increments_requested += 1;
    let configure = |current: Option<&Properties>| {
        let count = current.map_or(0, count_in) + 1;
        Ok(properties(&[("connector.class", "Source"), ("count", &count.to_string())]))
    };
    worker.put(COUNTER, Target::Stopped, configure).await?;
    outcomes.borrow_mut().increments_acknowledged += 1;
    Ok(count_in(&worker.info(COUNTER)?.config))
}

/// Draws a configuration for a connector.
fn config_of(name: &str, rng: &mut Stream) -> Properties {
    let mut config = properties(match name {
        SOURCE => &[
            ("connector.class", "Source"),
            ("plan.interval.ms", "700"),
            ("transaction.boundary.interval.ms", "500"),
            ("topic.creation.default.partitions", "3"),
            ("topic.creation.default.replication.factor", "3"),
            ("topic.creation.default.min.insync.replicas", "2"),
        ],
        "file" => &[
            ("connector.class", "Sink"),
            ("topics.regex", "changes?"),
            ("value.converter", "Strict"),
            ("errors.tolerance", "all"),
            ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
            ("errors.deadletterqueue.topic.replication.factor", "3"),
        ],
        "letters" => &[("connector.class", "Sink"), ("topics", DEAD_LETTERS)],
        _ => &[("connector.class", "Sink"), ("topics", TOPIC)],
    });

    let tasks_max = if name == "letters" { 1 } else { rng.between(1, 3) };
    config.insert("tasks.max".to_owned(), tasks_max.to_string());
    if name == SOURCE {
        config.insert("transaction.boundary".to_owned(), (*rng.pick(&["poll", "interval", "connector"])).to_owned());
    }
    config
}

fn properties(pairs: &[(&str, &str)]) -> Properties {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}
