//! One round: a new cluster, the application, the whole input, some faults, and a verdict.

mod drain;
mod faults;
mod feeder;
mod output;

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_cli::SchemaCodec;
use highwater_cli::progress::Progress;
use highwater_client_machine::admin::topics::name_of;
use tokio::task::LocalSet;
use tokio::time::sleep;

use self::feeder::Feeder;
use crate::admin::Admin;
use crate::cluster::Cluster;
use crate::history::{Actor, Event};
use crate::input::InputRecord;
use crate::instances::{Instance, Placeholders};
use crate::judge::{Demands, Finding, Reference};
use crate::process::{Log, Process};
use crate::proxy::Shared;
use crate::schedule::Step;
use crate::story::Story;
use crate::topics::{BYTES_MAX, Topics};
use crate::traffic::Traffic;
use crate::{Args, Partition, Result, Undecided};

const TICK: Duration = Duration::from_millis(25);

/// An application that ends so often before it reads anything is not going to.
const FAILED_STARTS_MAX: u32 = 3;
/// The groups count as stable after so long without a change.
const STABLE_AFTER: Duration = Duration::from_millis(400);
/// The same if an instance reads nothing. It may be a standby, or still be starting.
const STABLE_WITH_IDLE_AFTER: Duration = Duration::from_secs(10);
/// How long an instance gets after SIGTERM, as in Kubernetes.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// What one round is to do.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    pub args: &'a Args,
    pub input: &'a [InputRecord],
    pub name: &'a str,
    pub script: Script<'a>,
    pub reference: Option<&'a Reference>,
    /// How long a round without faults takes. A slow application gets more time for everything.
    pub usual_duration: Duration,
    /// Whether missing results are awaited for half of the timeout.
    pub is_patient: bool,
}

#[derive(Clone, Copy)]
pub enum Script<'a> {
    /// No faults. The partitions get their input one after the other. The two orders show whether the output depends on
    /// how they interleave, which any fault would change.
    Reference {
        is_reversed: bool,
    },
    Faults(&'a [Step]),
    /// No faults, but the input comes as with them, and the round lasts at least so long.
    Control(Duration),
}

/// What a round leaves behind.
pub struct Outcome {
    pub ending: Result<Ending>,
    pub traffic: Traffic,
}

pub enum Ending {
    Passed(Pass),
    /// None of its faults has taken effect.
    Skipped,
    Violated(Story),
}

pub struct Pass {
    pub results: Reference,
    pub demands: Demands,
    /// How long committed results were missing, if an ordinary round would have given up on them.
    pub delay: Option<Duration>,
}

/// The fields are dropped in this order, so the application ends before its folder is deleted.
struct Round<'a> {
    plan: Plan<'a>,
    shared: Rc<Shared>,
    instances: Vec<Instance>,
    /// The command of `--reset` may have started a server.
    reset: Option<Process>,
    cluster: Cluster,
    admin: Admin,
    scripts: Placeholders,
    feeder: Feeder<'a>,
    topics: Topics<'a>,
    /// The groups' count of changes when the input began.
    changes_at_start: u64,
    /// The records that were written before any input. Each restart repeats them.
    startup_records: BTreeSet<String>,
    /// See [`Pass::delay`].
    delay: Option<Duration>,
    progress: Progress,
}

/// Runs a round, with the brokers' data in a new folder. `logs` gets the processes' logs as soon as they exist.
pub async fn run(plan: Plan<'_>, dir: &Path, logs: &mut Vec<(Actor, Log)>) -> Outcome {
    let shared = Rc::new(Shared::default());
    let round = async {
        let mut round = Round::new(plan, dir, Rc::clone(&shared)).await?;
        logs.extend((1..).map(Actor::Broker).zip(round.cluster.logs.clone()));
        logs.extend(round.instances.iter().map(|instance| (Actor::Instance(instance.number), instance.log.clone())));
        let ending = round.run().await;
        round.instances.iter().try_for_each(Instance::end)?;
        ending
    };

    // The proxies end with this set of tasks.
    let ending = LocalSet::new().run_until(Box::pin(round)).await;
    Outcome { ending, traffic: shared.traffic.take() }
}

impl<'a> Round<'a> {
    async fn new(plan: Plan<'a>, dir: &Path, shared: Rc<Shared>) -> Result<Self> {
        let cluster = Cluster::start(plan.args, dir).await?;
        let mut admin = Admin::new(cluster.addresses());
        cluster.wait_until(async || admin.is_healthy().await && admin.has_coordinator().await).await?;

        let mut instances = Vec::new();
        for number in 1..=plan.args.instances() {
            instances.push(Instance::new(number, plan.args, &cluster, &shared).await?);
        }
        let codec = SchemaCodec::new(&cluster.registry())?;
        Ok(Self {
            scripts: instances[0].placeholders.for_scripts(&cluster),
            feeder: Feeder::new(&plan, &codec)?,
            topics: Topics::new(plan.args, codec),
            reset: None,
            changes_at_start: 0,
            startup_records: BTreeSet::new(),
            delay: None,
            progress: Progress::alone(),
            plan,
            shared,
            instances,
            cluster,
            admin,
        })
    }

    async fn run(&mut self) -> Result<Ending> {
        self.prepare().await?;
        self.await_start().await?;
        self.note_startup_records().await?;

        if let Script::Faults(steps) = self.plan.script
            && !self.inject_all(steps).await?
        {
            return Ok(Ending::Skipped);
        }
        self.feed_rest().await?;

        match self.drain().await? {
            Some(finding) => Ok(Ending::Violated(self.story_of(finding))),
            None => Ok(Ending::Passed(Pass {
                results: self.as_reference().await?,
                demands: self.demands(),
                delay: self.delay,
            })),
        }
    }

    async fn prepare(&mut self) -> Result<()> {
        let args = self.plan.args;
        if let Some(script) = &args.reset {
            let (status, log, process) = self.scripts.run("--reset", script, args).await?;
            if !status.success() {
                return Err(Undecided(format!("The command of --reset failed ({status}).{}", log.excerpt())));
            }
            self.reset = Some(process);
        }

        for topic in args.input.iter().map(|(topic, _)| topic).chain(&args.output).chain(&args.dead_letters) {
            self.admin.create_topic(topic).await?;
        }
        for topic in self.admin.metadata().await?.topics.iter().filter(|topic| args.is_input(name_of(topic))) {
            let count = topic.partitions.len();
            if count != usize::from(args.partitions) {
                return Err(Undecided(format!("--reset has created {}; use --partitions {count}.", name_of(topic))));
            }
        }
        Ok(())
    }

    /// Waits until the application reads all input partitions. A consumer may begin at their ends.
    async fn await_start(&mut self) -> Result<()> {
        if !self.await_stable(self.plan.args.timeout).await? {
            return Err(Undecided(self.why_not_started()));
        }
        let mut traffic = self.shared.traffic.borrow_mut();
        traffic.groups.note_input_begins();
        self.changes_at_start = traffic.groups.changes;
        Ok(())
    }

    /// Returns whether every input partition has got a reader, and the rebalances have ended.
    async fn await_stable(&mut self, timeout: Duration) -> Result<bool> {
        let began = Instant::now();
        let mut changes = 0;
        let mut stable_since = began;
        while began.elapsed() < timeout && self.crashing(FAILED_STARTS_MAX).is_none() {
            self.tick("waiting for the application").await?;
            let traffic = self.shared.traffic.borrow();
            if traffic.groups.changes != changes || traffic.groups.is_rebalancing() || self.unread().is_some() {
                changes = traffic.groups.changes;
                stable_since = Instant::now();
            }

            let do_all_read = traffic.requested.len() >= self.instances.len().min(self.plan.args.partitions.into());
            if stable_since.elapsed() > if do_all_read { STABLE_AFTER } else { STABLE_WITH_IDLE_AFTER } {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// An input partition that no instance has asked for.
    fn unread(&self) -> Option<&Partition> {
        let requested = &self.shared.traffic.borrow().requested;
        self.feeder.ends.keys().find(|partition| !requested.values().any(|own| own.contains_key(partition)))
    }

    fn crashing(&self, exits_max: u32) -> Option<&Instance> {
        self.instances.iter().find(|instance| instance.exits >= exits_max)
    }

    fn why_not_started(&self) -> String {
        if let Some(Instance { number, exits, log, .. }) = self.crashing(FAILED_STARTS_MAX) {
            return format!(
                "Instance {number} ended {exits} times before it got any input. The command must stay in the \
                 foreground, and wait for records. If two instances cannot run side by side, give each its {{port}} \
                 and {{instance}}, or use --instances 1.{}",
                log.excerpt()
            );
        }

        let traffic = self.shared.traffic.borrow();
        let reason = if !traffic.has_connections {
            "never connected. Pass it {bootstrap} in an argument or with --env, or name its fixed port with --port"
                .into()
        } else if let Some((topic, index)) = self.unread() {
            let subscribed: BTreeSet<_> = traffic.groups.by_name.values().flat_map(|group| &group.topics).collect();
            format!("did not fetch partition {index} of {topic}. Its groups subscribe to {subscribed:?}")
        } else {
            "did not finish its rebalances".to_owned()
        };
        format!("Within --timeout, the application {reason}.{}", self.instances[0].log.excerpt())
    }

    /// Lets a moment pass, and starts the instances that have ended.
    async fn tick(&mut self, activity: &str) -> Result<()> {
        self.progress.show(|elapsed| format!("{}: {activity} ({} s)", self.plan.name, elapsed.as_secs()));
        self.cluster.check()?;
        self.check_volume()?;

        for index in 0..self.instances.len() {
            self.instances[index].check_relay()?;
            if self.instances[index].reap() {
                self.evict(index + 1).await;
                self.shared.traffic.borrow_mut().handle_exit(index + 1);
                self.fence(index + 1).await;
            }
            self.instances[index].maybe_start(self.plan.args)?;
        }
        sleep(TICK).await;
        Ok(())
    }

    /// Returns whether the condition has come true in time.
    async fn wait_until(&mut self, activity: &str, timeout: Duration, is_done: impl Fn(&Self) -> bool) -> Result<bool> {
        let began = Instant::now();
        while !is_done(self) && began.elapsed() < timeout {
            self.tick(activity).await?;
        }
        Ok(is_done(self))
    }

    async fn pause(&mut self, activity: &str, duration: Duration) -> Result<()> {
        self.wait_until(activity, duration, |_| false).await.map(drop)
    }

    async fn evict(&mut self, instance: usize) {
        let members = self.shared.traffic.borrow_mut().groups.take_members(instance);
        for member in members {
            // If that fails, the member's own session timeout applies.
            let _ = self.admin.evict(member).await;
        }
    }

    async fn fence(&mut self, instance: usize) {
        let transactional_ids = self.shared.traffic.borrow_mut().take_transactional_ids(instance);
        for id in transactional_ids {
            // If that fails, the transaction's own timeout applies.
            let _ = self.admin.fence(id).await;
        }
    }

    /// Waits for a process that has got SIGTERM at `since`. Nothing is reaped meanwhile, since that would kill the
    /// children of a wrapper that ends first.
    async fn await_exit(&self, instance: usize, since: Instant) -> Result<()> {
        let Some(process) = &self.instances[instance - 1].process else { return Ok(()) };
        while !process.is_gone() {
            if since.elapsed() > STOP_TIMEOUT {
                self.shared.kill(instance, process);
                break;
            }
            self.check_volume()?;
            sleep(TICK).await;
        }
        Ok(())
    }

    fn check_volume(&self) -> Result<()> {
        if self.shared.traffic.borrow().written_bytes.max(self.topics.bytes) > BYTES_MAX {
            return Err(Undecided(format!("The application wrote more than {} MiB in one round.", BYTES_MAX >> 20)));
        }
        Ok(())
    }

    fn note_fault(&self, actor: Actor, text: &str) {
        self.shared.note(actor, Event::Fault(text.to_owned()));
    }

    fn story_of(&mut self, finding: Finding) -> Story {
        let written: Vec<_> = self.feeder.written().collect();
        Story::new(finding, &self.shared.traffic.borrow(), &written, &mut self.topics.decoder)
    }
}
