//! A whole run: two rounds for the reference, the rounds with faults, and the shrinking of the first that fails.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, Instant};

use highwater_terminal::sanitize::printable;
use highwater_text::text_file;

use crate::input::{self, InputRecord};
use crate::judge::{Kind, Reference, count};
use crate::report::{Case, Report, Verdict};
use crate::round::{self, Ending, Outcome, Plan, Script};
use crate::schedule::{self, Fault, Step};
use crate::traffic::{Habits, Hazard};
use crate::{Args, Result, UNDECIDED, Undecided, VIOLATED};

const SCHEDULE_BYTES_MAX: u64 = 1 << 20;

struct Campaign<'a> {
    args: &'a Args,
    input: Vec<InputRecord>,
    report: Report,
    reference: Option<Reference>,
    /// What the application does without faults, and how long that takes.
    habits: Habits,
    usual_duration: Duration,
    warned: BTreeSet<Hazard>,
}

/// Returns the exit code.
pub async fn run(args: &Args) -> Result<u8> {
    let input = input::read(args)?;
    let (origin, rounds) = rounds_of(args)?;
    let report = Report::create(&args.report, format!("highwater test {origin}"))?;
    report.write_schedule(&rounds)?;
    say(&format!("Testing with {} of input and {origin}.", count(input.len())));

    let mut campaign = Campaign {
        args,
        input,
        report,
        reference: None,
        habits: Habits::default(),
        usual_duration: Duration::ZERO,
        warned: BTreeSet::new(),
    };
    let code = campaign.run(&rounds).await?;
    say(&format!("The logs, junit.xml and timeline.html are in {}.", args.report.display()));
    Ok(code)
}

/// The flag that repeats the rounds, and the rounds.
fn rounds_of(args: &Args) -> Result<(String, Vec<Vec<Step>>)> {
    let Some(path) = &args.replay else {
        let seed = args.seed.unwrap_or(u16::from_ne_bytes(highwater_entropy::seed()?).into());
        return Ok((format!("--seed {seed}"), schedule::draw(seed, &args.faults)));
    };

    let text = text_file::read(path, SCHEDULE_BYTES_MAX).map_err(|error| error.to_string());
    let rounds = text.and_then(|text| schedule::parse(&text));
    let rounds = rounds.map_err(|reason| Undecided(format!("cannot read {}: {reason}", path.display())))?;
    Ok((format!("--replay {}", path.display()), rounds))
}

impl Campaign<'_> {
    async fn run(&mut self, rounds: &[Vec<Step>]) -> Result<u8> {
        let began = Instant::now();
        let verdict = self.learn_reference().await.map_or_else(Verdict::Undecided, |()| Verdict::Passed);
        self.add_case("without faults", began, verdict)?;
        if self.reference.is_none() {
            return self.conclude();
        }

        for (number, steps) in (1..).zip(rounds) {
            let name = format!("{number}/{} {}", rounds.len(), schedule::name_of(steps));
            let applicable: Vec<_> = steps.iter().copied().filter(|step| self.obstacle(step.fault).is_none()).collect();
            let began = Instant::now();
            let verdict = match self.obstacle(steps[0].fault).filter(|_| applicable.is_empty()) {
                Some(obstacle) => Verdict::Skipped(obstacle),
                None => self.try_faults(&name, &applicable).await?,
            };

            let violated = if let Verdict::Violated(story) = &verdict { Some(story.kind) } else { None };
            self.add_case(&name, began, verdict)?;
            if let Some(kind) = violated {
                self.shrink(applicable, kind).await?;
                return Ok(VIOLATED);
            }
        }
        self.conclude()
    }

    async fn learn_reference(&mut self) -> Result<()> {
        let reference = self.run_reference("reference 1", false).await?;
        let second = self.run_reference("reference 2", true).await?;
        reference.confirm(&second.output, self.args.expects(crate::args::Promise::Ordered))?;

        let topics = &reference.output.topics;
        if let Some(topic) = self.args.last_value.iter().find(|topic| !topics.contains_key(*topic)) {
            return Err(Undecided(format!("--last-value names {topic}, in which there is no output to compare.")));
        }
        for library in &self.habits.libraries {
            say(&format!("Client: {library}"));
        }
        for topic in topics.keys().chain(&self.args.output).collect::<BTreeSet<_>>() {
            let manner = if reference.tables.contains(topic) { ", compared by each key's last value" } else { "" };
            say(&format!("Output: {} in {topic}{manner}", count(topics.get(topic).map_or(0, Vec::len))));
        }
        self.reference = Some(reference);
        Ok(())
    }

    async fn run_reference(&mut self, name: &str, is_reversed: bool) -> Result<Reference> {
        let outcome = self.run_round(name, Script::Reference { is_reversed }).await?;
        self.report.write_timeline(name, &outcome)?;
        self.usual_duration = self.usual_duration.max(outcome.traffic.history.began.elapsed());
        self.habits = outcome.traffic.habits;

        let advice = if is_reversed { "\nThe first run has passed, so the application may need --reset." } else { "" };
        match outcome.ending? {
            Ending::Passed(reference) => Ok(reference),
            Ending::Violated(story) => Err(Undecided(format!("It fails without faults. {}{advice}", story.summary))),
            Ending::Skipped => unreachable!("only a fault can be skipped"),
        }
    }

    /// Why a fault cannot hit this application.
    fn obstacle(&self, fault: Fault) -> Option<&'static str> {
        match fault {
            Fault::HoldOutputKill | Fault::LoseResponse | Fault::FailProduce | Fault::RejectProduce => {
                (!self.habits.produces).then_some("the application produces nothing")
            }
            Fault::KillBeforeCommit | Fault::KillAfterCommit | Fault::LoseCommitResponse => {
                (!self.habits.commits).then_some("the application commits no offsets")
            }
            Fault::Zombie if self.args.instances() == 1 => Some("it needs two instances"),
            Fault::Zombie | Fault::Rebalance => (!self.habits.joins).then_some("the application joins no group"),
            Fault::Terminate | Fault::MoveLeaders | Fault::CrashBroker => None,
        }
    }

    async fn try_faults(&mut self, name: &str, steps: &[Step]) -> Result<Verdict> {
        let outcome = self.run_round(name, Script::Faults(steps)).await?;
        if matches!(outcome.ending, Ok(Ending::Violated(_))) || self.report.first_undecided().is_none() {
            self.report.write_timeline(name, &outcome)?;
        }
        let story = match outcome.ending {
            Ok(Ending::Violated(story)) => story,
            Ok(Ending::Passed(_)) => return Ok(Verdict::Passed),
            Ok(Ending::Skipped) => return Ok(Verdict::Skipped("no request has triggered it")),
            Err(undecided) => return Ok(Verdict::Undecided(undecided)),
        };

        // Output without input may come from a timer, and any failure from state that earlier rounds have left.
        let has_surplus = matches!(story.kind, Kind::Duplicated | Kind::WrongResult) && !story.is_traced;
        let duration = if has_surplus { outcome.traffic.history.began.elapsed() } else { Duration::ZERO };
        let doubt = match self.run_round(&format!("{name} control"), Script::Control(duration)).await?.ending {
            Ok(Ending::Passed(_) | Ending::Skipped) => return Ok(Verdict::Violated(story)),
            Ok(Ending::Violated(control)) => control.summary,
            Err(Undecided(reason)) => reason,
        };
        Ok(Verdict::Undecided(Undecided(format!("{}\nBut it also fails without faults: {doubt}", story.summary))))
    }

    /// Drops the steps that the violation does not need, and counts how often the rest repeats it.
    async fn shrink(&mut self, mut steps: Vec<Step>, kind: Kind) -> Result<()> {
        let replays = self.args.replays;
        self.report.write_schedule(std::slice::from_ref(&steps))?;
        say(&format!(
            "To repeat it, use --replay {} instead of --seed and --faults.",
            self.report.schedule().display()
        ));
        if replays == 0 {
            return Ok(());
        }

        for index in (0..steps.len()).rev() {
            let fewer = [&steps[..index], &steps[index + 1..]].concat();
            if !fewer.is_empty() && self.reproduces("shrinking", &fewer, kind).await? {
                steps = fewer;
                self.report.write_schedule(std::slice::from_ref(&steps))?;
            }
        }

        let mut failures = 0;
        for number in 1..=replays {
            failures += u8::from(self.reproduces(&format!("replay {number}"), &steps, kind).await?);
        }
        say(&format!(
            "That schedule has {}, and failed in {failures} of {replays} replays.",
            schedule::name_of(&steps)
        ));
        Ok(())
    }

    async fn reproduces(&mut self, name: &str, steps: &[Step], kind: Kind) -> Result<bool> {
        let ending = self.run_round(name, Script::Faults(steps)).await?.ending;
        Ok(matches!(ending, Ok(Ending::Violated(story)) if story.kind == kind))
    }

    async fn run_round(&mut self, name: &str, script: Script<'_>) -> Result<Outcome> {
        let reference = self.reference.as_ref();
        let plan =
            Plan { args: self.args, input: &self.input, name, script, reference, usual_duration: self.usual_duration };
        let outcome = round::run(plan, &self.report.scratch()).await;
        self.report.write_logs(name, &outcome.logs)?;

        for hazard in &outcome.traffic.habits.hazards {
            if self.warned.insert(*hazard) {
                say(&format!("Warning: {}", hazard.text()));
            }
        }
        Ok(outcome)
    }

    fn add_case(&mut self, name: &str, began: Instant, verdict: Verdict) -> Result<()> {
        let result = match &verdict {
            Verdict::Passed => "passed".to_owned(),
            Verdict::Skipped(reason) => format!("skipped: {reason}"),
            Verdict::Undecided(_) => "undecided".to_owned(),
            Verdict::Violated(story) => format!("failed\n\n{}: {story}\n", story.kind.name().to_uppercase()),
        };
        say(&format!("{name:<28} {:5.1} s  {result}", began.elapsed().as_secs_f64()));
        self.report.add(Case { name: name.to_owned(), duration: began.elapsed(), verdict })
    }

    /// The exit code of a run without a violation.
    fn conclude(&mut self) -> Result<u8> {
        // The first case is the reference.
        let passed = self.report.cases.iter().skip(1).filter(|case| matches!(case.verdict, Verdict::Passed)).count();
        let has_output = self.reference.as_ref().is_some_and(|reference| !reference.output.topics.is_empty());
        let gap = if passed == 0 {
            Some("No fault was injected.")
        } else {
            (!has_output && self.args.check.is_none()).then_some(
                "The application got through its input after every fault, but it has no output to compare. Judge its \
                 effects with --check, or name a topic that it both writes and reads with --output.",
            )
        };
        if let Some(gap) = gap.filter(|_| self.report.first_undecided().is_none()) {
            self.add_case("results", Instant::now(), Verdict::Undecided(Undecided(gap.to_owned())))?;
        }

        if let Some(reason) = self.report.first_undecided() {
            say(&format!("\nUNDECIDED: {reason}\n"));
            return Ok(UNDECIDED);
        }
        say(&format!("\nPASSED: {passed} of {} rounds had faults, and none a violation.", self.report.cases.len() - 1));
        Ok(0)
    }
}

/// The files and the exit code have the result too, so a closed pipe does not end the run.
fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", printable(text));
}
