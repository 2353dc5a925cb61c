//! The instances of the application, and the user's other commands.

use std::collections::BTreeMap;
use std::process::{Command, ExitStatus};
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_cli::cluster::free_port;

use crate::cluster::{Cluster, HOST};
use crate::history::{Actor, Event};
use crate::process::{Log, Process, shell};
use crate::proxy::{Proxy, Shared};
use crate::{Args, Result, Undecided};

const VARIABLES: [(&str, &str); 4] = [
    ("KAFKA_BOOTSTRAP_SERVERS", "{bootstrap}"),
    ("SCHEMA_REGISTRY_URL", "{registry}"),
    ("HIGHWATER_BOOTSTRAP", "{bootstrap}"),
    ("HIGHWATER_REGISTRY", "{registry}"),
];

/// Each exit without progress delays the next start by this much more.
const RESTART_BACKOFF: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Instance {
    pub number: usize,
    pub process: Option<Rc<Process>>,
    pub log: Log,
    /// How often it has ended by itself since the application last made progress.
    pub exits: u32,
    pub placeholders: Placeholders,
    start_at: Instant,
    proxy: Rc<Proxy>,
    shared: Rc<Shared>,
}

/// What stands for `{bootstrap}` and the like in one command.
#[derive(Clone)]
pub struct Placeholders(BTreeMap<&'static str, String>);

impl Instance {
    pub async fn new(number: usize, args: &Args, cluster: &Cluster, shared: &Rc<Shared>) -> Result<Self> {
        let brokers = cluster.addresses();
        let proxy = Proxy::start(number, &brokers, args.port, Rc::clone(shared)).await?;
        Ok(Self {
            number,
            process: None,
            log: Log::default(),
            exits: 0,
            start_at: Instant::now(),
            // Not every application takes a list of addresses.
            placeholders: Placeholders::new(cluster, proxy.address_of(&brokers[0]), number)?,
            proxy,
            shared: Rc::clone(shared),
        })
    }

    /// Starts its process if it has none, and the backoff is over.
    pub fn maybe_start(&mut self, args: &Args) -> Result<()> {
        if self.process.is_some() || Instant::now() < self.start_at {
            return Ok(());
        }

        let words: Vec<_> = args.command.iter().map(|word| self.placeholders.fill(word)).collect();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        self.placeholders.set_variables(&mut command, args);
        let relay = args.signal.as_ref().map(|script| self.placeholders.fill_script(script));
        let process = Process::spawn(command, &self.log, relay)
            .map_err(|error| Undecided(format!("Cannot start {}: {error}.", words[0])))?;

        let process = self.process.insert(Rc::new(process));
        self.proxy.process.replace(Rc::downgrade(process));
        self.shared.note(Actor::Instance(self.number), Event::Lifecycle("starts".to_owned()));
        Ok(())
    }

    /// Fails if a signal has not reached the instance, which then had no fault.
    pub fn check_relay(&self) -> Result<()> {
        let failure = self.process.as_ref().and_then(|process| process.relay_failure.get());
        failure.map_or(Ok(()), |output| Err(Undecided(format!("The command of --signal failed.{output}"))))
    }

    /// Kills it. Fails if a process survives, which then had none of the faults that are signals.
    pub fn end(&self) -> Result<()> {
        if self.process.as_ref().is_none_or(|process| process.end()) {
            return Ok(());
        }
        Err(Undecided(format!(
            "A process of instance {} is still running, because signals do not reach it, as behind su or sudo. End it \
             yourself. Run the test as the application's user, or use --signal.",
            self.number
        )))
    }

    /// Returns true once after its process has ended, and kills that one's children.
    pub fn reap(&mut self) -> bool {
        let Some(status) = self.process.as_ref().and_then(|process| process.status()) else { return false };
        let process = self.process.take().expect("it has a status");
        if !process.is_killed() {
            self.shared.note(Actor::Instance(self.number), Event::Lifecycle(format!("ends ({status})")));
            self.start_at = Instant::now() + RESTART_BACKOFF * self.exits;
            self.exits += 1;
        }

        process.finish();
        self.log.append(format!("\n[the process has ended: {status}]\n").as_bytes());
        true
    }
}

/// Its connections may hold the process for longer than the round's folder exists.
impl Drop for Instance {
    fn drop(&mut self) {
        if let Some(process) = &self.process {
            process.finish();
        }
    }
}

impl Placeholders {
    /// The same for `--reset` and `--check`, which reach the brokers directly.
    pub fn for_scripts(&self, cluster: &Cluster) -> Self {
        let mut placeholders = self.clone();
        placeholders.0.insert("{bootstrap}", format!("{HOST}:{}", cluster.addresses()[0].port));
        placeholders
    }

    /// Runs the shell command of a flag to its end. What it has started lives as long as the result.
    pub async fn run(&self, flag: &str, script: &str, args: &Args) -> Result<(ExitStatus, Log, Process)> {
        let mut command = shell(&self.fill_script(script));
        self.set_variables(&mut command, args);
        let log = Log::default();
        let process = Process::spawn(command, &log, None)?;

        let began = Instant::now();
        while began.elapsed() < args.timeout {
            if let Some(status) = process.status() {
                if !status.success() {
                    process.finish();
                }
                return Ok((status, log, process));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Undecided(format!("The command of {flag} did not end within --timeout.{}", log.excerpt())))
    }

    fn new(cluster: &Cluster, bootstrap: String, instance: usize) -> Result<Self> {
        let dir = cluster.dir().join("application");
        std::fs::create_dir_all(&dir)?;
        Ok(Self(BTreeMap::from([
            ("{bootstrap}", bootstrap),
            ("{registry}", cluster.registry()),
            ("{instance}", instance.to_string()),
            ("{port}", free_port(&[])?.to_string()),
            ("{dir}", dir.display().to_string()),
        ])))
    }

    fn fill(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (name, value)| replace_placeholder(&text, name, value))
    }

    /// Quotes a folder's name if a shell would split or expand it.
    fn fill_script(&self, script: &str) -> String {
        let dir = self.fill("{dir}");
        self.fill(&replace_placeholder(script, "{dir}", &quote(&dir)))
    }

    fn set_variables(&self, command: &mut Command, args: &Args) {
        // It may have the credentials of another cluster.
        command.env_remove("HIGHWATER_CLIENT_CONFIG");
        let own = args.env.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        command.envs(VARIABLES.into_iter().chain(own).map(|(name, value)| (name, self.fill(value))));
    }
}

/// Leaves a shell's variable of that name alone, such as `${port}`.
fn replace_placeholder(text: &str, name: &str, value: &str) -> String {
    let variable = format!("${name}");
    text.split(&variable).map(|part| part.replace(name, value)).collect::<Vec<_>>().join(&variable)
}

fn quote(word: &str) -> String {
    let is_plain = word.chars().all(|character| character.is_alphanumeric() || "/._-".contains(character));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_of_the_shell_is_no_placeholder() {
        let placeholders = Placeholders([("{dir}", "/a b".to_owned()), ("{port}", "80".to_owned())].into());
        let filled = placeholders.fill_script("port={port}; ls {dir} ${dir} ${port}");
        assert_eq!(filled, "port=80; ls '/a b' ${dir} ${port}");
    }
}
