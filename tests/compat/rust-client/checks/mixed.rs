//! Groups with librdkafka and Java members, whose assignors are the defaults.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use highwater_client::{Consumer, ConsumerEvent};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::{Fixture, Result};

const PARTITIONS: i32 = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the members have reported.
#[derive(Default)]
struct Reports {
    owned: BTreeMap<usize, Vec<i32>>,
    /// The partition and offset of each record that was read.
    records: Vec<(i32, i64)>,
}

#[derive(Clone, Default)]
struct Group(Arc<Mutex<Reports>>);

/// Members join one by one, and leave in the same order. Every record must be read exactly once.
pub async fn check(fixture: Fixture, kinds: [&'static str; 4]) -> Result {
    fixture.create(PARTITIONS).await?;
    let group = Group::default();
    let mut members = VecDeque::new();
    let mut end = 0;

    for (number, kind) in kinds.into_iter().enumerate() {
        let (stop, stopped) = oneshot::channel();
        members.push_back((number, stop, group.start(&fixture, kind, number, stopped)?));
        group.settle(&fixture, members.len(), &mut end).await?;
    }
    while let Some((number, stop, task)) = members.pop_front() {
        _ = stop.send(());
        task.await??;
        group.reports().owned.remove(&number);
        if !members.is_empty() {
            group.settle(&fixture, members.len(), &mut end).await?;
        }
    }
    Ok(())
}

pub fn librdkafka(fixture: &Fixture) -> Result<Command> {
    let mut command = Command::new(std::env::var("PYTHON")?);
    command.args(["librdkafka.py", &fixture.bootstrap, fixture.topic]);
    Ok(command)
}

impl Group {
    fn reports(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().expect("no check has failed")
    }

    fn start(
        &self,
        fixture: &Fixture,
        kind: &str,
        number: usize,
        stop: oneshot::Receiver<()>,
    ) -> Result<JoinHandle<Result>> {
        let group = self.clone();
        Ok(match kind {
            "librdkafka" => tokio::spawn(group.run_process(librdkafka(fixture)?, number, stop)),
            "java" => {
                let mut java = Command::new("java");
                java.args(["-XX:TieredStopAtLevel=1", "Member", &fixture.bootstrap, fixture.topic]);
                tokio::spawn(group.run_process(java, number, stop))
            }
            "rust" => tokio::spawn(group.run_consumer(fixture.subscribe(&fixture.config)?, number, stop)),
            assignor => {
                let consumer = fixture.subscribe(&fixture.with("partition.assignment.strategy", assignor))?;
                tokio::spawn(group.run_consumer(consumer, number, stop))
            }
        })
    }

    /// Writes until the partitions are divided among all members, and once more. Then it checks what was read.
    async fn settle(&self, fixture: &Fixture, members: usize, end: &mut i64) -> Result {
        let mut was_balanced = false;
        while !was_balanced {
            was_balanced = self.is_balanced(members);
            for partition in 0..PARTITIONS {
                fixture.write(partition, *end..*end + 1).await?;
            }
            *end += 1;
        }

        let written = (*end * i64::from(PARTITIONS)) as usize;
        while self.reports().records.iter().collect::<BTreeSet<_>>().len() < written {
            sleep(POLL_INTERVAL).await;
        }
        assert_eq!(self.reports().records.len(), written, "records were repeated with {members} members");
        Ok(())
    }

    fn is_balanced(&self, members: usize) -> bool {
        let reports = self.reports();
        let mut owned: Vec<_> = reports.owned.values().flatten().copied().collect();
        owned.sort_unstable();
        let fair_shares = reports.owned.values().filter(|share| share.len() >= PARTITIONS as usize / members);
        fair_shares.count() == members && owned.into_iter().eq(0..PARTITIONS)
    }

    async fn run_consumer(self, mut consumer: Consumer, number: usize, mut stop: oneshot::Receiver<()>) -> Result {
        loop {
            let event = tokio::select! {
                event = consumer.next_event() => event?,
                _ = &mut stop => return Ok(consumer.close().await?),
            };
            let mut reports = self.reports();
            let owned = reports.owned.entry(number).or_default();
            match event {
                ConsumerEvent::Message(message) => {
                    assert!(owned.contains(&message.partition), "{message:?} is outside the reported assignment");
                    reports.records.push((message.partition, message.offset));
                }
                ConsumerEvent::Assigned(added) => owned.extend(added.iter().map(|(_, partition)| partition)),
                ConsumerEvent::Revoking(gone) => {
                    owned.retain(|kept| gone.iter().all(|(_, partition)| partition != kept))
                }
                other => panic!("member {number} got {other:?}"),
            }
        }
    }

    async fn run_process(self, mut command: Command, number: usize, mut stop: oneshot::Receiver<()>) -> Result {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
        while let Some(line) = lines.next_line().await? {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["record", partition, offset] => self.reports().records.push((partition.parse()?, offset.parse()?)),
                ["owns", ref partitions @ ..] => {
                    let partitions =
                        partitions.iter().map(|partition| Ok(partition.parse()?)).collect::<Result<_>>()?;
                    self.reports().owned.insert(number, partitions);
                }
                _ => eprintln!("member {number}: {line}"),
            }
            if stop.try_recv().is_ok() {
                child.stdin = None;
            }
        }
        assert!(child.wait().await?.success(), "member {number} has failed");
        Ok(())
    }
}
