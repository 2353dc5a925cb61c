//! Kafka as the judge: the same random requests to Highwater and to Apache Kafka, and what they answer compared.
//!
//! ```text
//! differential --kafka ADDRESS --highwater ADDRESS [--seed N] [--requests N] [--steps N] [--sequence N]
//!              [--differences FILE] [--kafka-dir DIR] [--highwater-dir DIR] [--no-shrink] [--lines] [--rules]
//!              [--conversation NAME|all]
//! ```
//! A run is a row of sequences, each a function of the seed and its number and each begun on brokers without topics. What
//! is known to differ stands in `differences.txt`, with the reason. A sequence that shows anything else is made as short
//! as it can be and printed; the run goes on and fails at its end. Conversations with share groups follow the sequences.

#![allow(clippy::print_stdout)]

mod cleaning;
mod compare;
mod coverage;
mod dice;
mod differences;
mod findings;
mod first_batches;
mod generate;
mod ids;
mod model;
mod rules;
mod run;
mod share;
mod shrink;
mod side;
mod step;
mod transactions;
mod world;

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Instant;

use highwater_wire::ApiKey;
use highwater_wire::api_versions::ApiVersionsRequest;

use dice::Dice;
use differences::Known;
use findings::Findings;
use generate::Served;
use ids::Who;
use run::Run;
use share::Conversation;
use side::Side;
use world::World;

type Failure = Box<dyn std::error::Error>;

/// A run has one random conversation with a share group for so many `--requests`.
const REQUESTS_PER_RANDOM_CONVERSATION: usize = 600;

/// How a run was asked for.
#[derive(Debug)]
struct Options {
    kafka: SocketAddr,
    highwater: SocketAddr,
    seed: u64,
    requests: usize,
    steps: u32,
    sequence: Option<u64>,
    conversation: Option<String>,
    differences: String,
    words: Vec<(Who, String, &'static str)>,
    shrink: bool,
    lines: bool,
    rules: bool,
}

fn main() -> Result<ExitCode, Failure> {
    let options = Options::parse(std::env::args().skip(1))?;
    let mut known = Known::parse(&std::fs::read_to_string(&options.differences)?)?;
    println!("seed {}", options.seed);
    let mut world =
        World::open(Side::connect(Who::Kafka, options.kafka)?, Side::connect(Who::Highwater, options.highwater)?)?;
    for (who, text, word) in &options.words {
        world.add_own_word(*who, text.clone(), word);
    }
    let mut served = served(&mut Side::connect(Who::Highwater, options.highwater)?)?;
    if options.rules {
        world.guard()?;
    } else {
        served.retain(|api, _| !generate::ONLY_WITH_RULES.contains(api));
    }
    let begin = Instant::now();
    let findings = Findings::default();
    let mut run = Run { brokers: &mut world, known: &mut known, out: io::stdout(), shrink: options.shrink, findings };
    if options.conversation.is_none() && options.sequence.is_none() {
        run.brokers.rules = options.rules.then(rules::allow_all);
        transactions::cases::play(run.brokers, run.known)?;
    }
    if options.conversation.is_none() {
        play_sequences(&mut run, &options, &served)?;
    }
    if options.sequence.is_none() {
        play_conversations(&mut run, &options)?;
    }
    let findings = run.findings;
    findings.report(&mut io::stdout(), begin.elapsed())?;
    if options.lines {
        print!("{known}");
    }
    Ok(if findings.unexplained == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn play_sequences(run: &mut Run<'_, World, io::Stdout>, options: &Options, served: &Served) -> io::Result<()> {
    let first = options.sequence.unwrap_or(0);
    for sequence in first.. {
        let how = options.replay(&format!("--sequence {sequence}"));
        let mut dice = Dice::new(options.seed.wrapping_mul(1_000_003).wrapping_add(sequence));
        run.brokers.rules = options.rules.then(|| rules::draw(&mut dice));
        run.play_sequence(&how, |model, number| {
            (number < options.steps).then(|| match sequence % 4 {
                3 => model.transactional.step(&mut dice, model, number),
                _ => generate::step(&mut dice, model, served, number),
            })
        })?;
        if options.sequence.is_some() || run.findings.requests >= options.requests {
            break;
        }
    }
    Ok(())
}

fn play_conversations(run: &mut Run<'_, World, io::Stdout>, options: &Options) -> Result<(), Failure> {
    let random_count = options.requests.div_ceil(REQUESTS_PER_RANDOM_CONVERSATION) as u64;
    let mut conversations = Conversation::all(options.seed, random_count, options.rules);
    if let Some(name) = options.conversation.as_ref().filter(|name| *name != "all") {
        conversations.retain(|conversation| conversation.name == *name);
        if conversations.is_empty() {
            return Err(format!("there is no conversation {name}").into());
        }
    }

    // Without one of its steps, a conversation would have the wrong epochs and wait for records that never come.
    run.shrink = false;
    run.brokers.rules = options.rules.then(rules::allow_all);
    run.brokers.prepare_share_groups()?;
    for conversation in conversations {
        let how = options.replay(&format!("--requests {} --conversation {}", options.requests, conversation.name));
        run.play_sequence(&how, conversation.steps())?;
    }
    Ok(())
}

impl Options {
    /// The arguments that play a part of this run again.
    fn replay(&self, part: &str) -> String {
        format!("--seed {} {part}{}", self.seed, if self.rules { " --rules" } else { "" })
    }

    fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self, Failure> {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        let now = std::time::SystemTime::UNIX_EPOCH.elapsed()?;
        let mut options = Self {
            kafka: nowhere,
            highwater: nowhere,
            seed: now.as_secs(),
            requests: 20_000,
            steps: 150,
            sequence: None,
            conversation: None,
            differences: concat!(env!("CARGO_MANIFEST_DIR"), "/differences.txt").to_owned(),
            words: Vec::new(),
            shrink: true,
            lines: false,
            rules: false,
        };
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value"));
            match argument.as_str() {
                "--kafka" => options.kafka = value()?.parse()?,
                "--highwater" => options.highwater = value()?.parse()?,
                "--seed" => options.seed = value()?.parse()?,
                "--requests" => options.requests = value()?.parse()?,
                "--steps" => options.steps = value()?.parse()?,
                "--sequence" => options.sequence = Some(value()?.parse()?),
                "--conversation" => options.conversation = Some(value()?),
                "--differences" => options.differences = value()?,
                "--kafka-dir" => options.words.push((Who::Kafka, value()?, "DIR")),
                "--highwater-dir" => options.words.push((Who::Highwater, value()?, "DIR")),
                "--no-shrink" => options.shrink = false,
                "--lines" => options.lines = true,
                "--rules" => options.rules = true,
                other => return Err(format!("unknown option {other}").into()),
            }
        }
        Ok(options)
    }
}

/// What Highwater advertises, as far as it can be drawn: what it does not serve, nobody asks it.
fn served(highwater: &mut Side) -> io::Result<Served> {
    let rows = highwater.ask(&ApiVersionsRequest::default(), 0)?.api_keys;
    let served = rows.into_iter().filter_map(|row| {
        let api = ApiKey::try_from(row.api_key).ok()?;
        let first = row.min_version.max(*api.versions().start());
        Some((api, first..=row.max_version))
    });
    Ok(served.collect())
}
