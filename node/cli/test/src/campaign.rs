//! A whole run: two rounds for the reference, the rounds with faults, and the shrinking of the first that fails.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, Instant};

use highwater_program::terminal::sanitize::printable;
use highwater_text::{Comments, text_file};

use crate::args::Promise;
use crate::input::{self, InputRecord};
use crate::judge::{Demands, Kind, Reference, count};
use crate::report::{Case, Report, Verdict};
use crate::round::{self, Ending, Outcome, Pass, Plan, Script};
use crate::schedule::{self, Fault, Step};
use crate::story::Story;
use crate::traffic::Habits;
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
    /// The faults and the demands of the rounds that have passed.
    passes: Vec<(Vec<Step>, Demands)>,
    /// See [`Plan::is_patient`].
    is_patient: bool,
}

/// Returns the exit code.
pub async fn run(args: &Args) -> Result<u8> {
    let (origin, rounds) = rounds_of(args)?;
    let report = Report::create(&args.report, format!("highwater test {origin}"))?;
    let input = match input::read(args) {
        Ok(input) => input,
        Err(undecided) => return report.write_junit(Some(&undecided.0)).and(Err(undecided)),
    };
    report.write_schedule(&rounds)?;
    say(&format!("Testing with {} of input and {origin}.", count(input.len())));

    let mut campaign = Campaign {
        args,
        input,
        report,
        reference: None,
        habits: Habits::default(),
        usual_duration: Duration::ZERO,
        passes: Vec::new(),
        is_patient: false,
    };
    let ended = campaign.run(&rounds).await;
    campaign.report.write_junit(ended.as_ref().err().map(|Undecided(reason)| reason.as_str()))?;

    let code = ended?;
    say(&format!("The logs, junit.xml and timeline.html are in {}.", args.report.display()));
    Ok(code)
}

/// The flag that repeats the rounds, and the rounds.
fn rounds_of(args: &Args) -> Result<(String, Vec<Vec<Step>>)> {
    let Some(path) = &args.replay else {
        let seed = args.seed.unwrap_or(u16::from_ne_bytes(highwater_os::seed()?).into());
        return Ok((format!("--seed {seed}"), schedule::draw(seed, &args.faults)));
    };

    let text = text_file::read(path, SCHEDULE_BYTES_MAX, Comments::Hash).map_err(|error| error.to_string());
    let rounds = text.and_then(|text| schedule::parse(&text));
    let rounds = rounds.map_err(|reason| Undecided(format!("cannot read {}: {reason}", path.display())))?;
    Ok((format!("--replay {}", path.display()), rounds))
}

impl Campaign<'_> {
    async fn run(&mut self, rounds: &[Vec<Step>]) -> Result<u8> {
        let began = Instant::now();
        let verdict = self.learn_reference().await.map_or_else(Verdict::Undecided, |()| Verdict::Passed);
        self.add_case("without faults", began, verdict)?;
        let Some(reference) = &self.reference else { return self.conclude() };
        let rounds = schedule::for_each_topic(rounds, |fault| match self.args.replay {
            None if fault.hits_output() => reference.targets.len(),
            None if fault.hits_stage() => 1 + reference.stages.len(),
            None | Some(_) => 1,
        });
        self.report.write_schedule(&rounds)?;

        for (number, steps) in (1..).zip(&rounds) {
            let applicable: Vec<_> = steps.iter().copied().filter(|step| self.obstacle(step.fault).is_none()).collect();
            let faults = schedule::name_of(if applicable.is_empty() { steps } else { &applicable });
            let name = format!("{number}/{} {faults}", rounds.len());

            let began = Instant::now();
            let verdict = match self.obstacle(steps[0].fault).filter(|_| applicable.is_empty()) {
                Some(obstacle) => Verdict::Skipped(obstacle),
                None => self.try_faults(&name, &applicable).await?,
            };

            let violated = if let Verdict::Violated(story) = &verdict { Some(story.kind) } else { None };
            self.add_case(&name, began, verdict)?;
            if let Some(kind) = violated {
                self.maybe_suggest_last_value();
                return self.follow_up(applicable, kind).await;
            }
        }
        self.conclude()
    }

    async fn learn_reference(&mut self) -> Result<()> {
        let reference = self.run_reference("reference 1", false).await?;
        let second = self.run_reference("reference 2", true).await?;
        reference.confirm(&second.output, self.args.expects(Promise::Ordered))?;

        self.describe(&reference)?;
        self.reference = Some(reference);
        Ok(())
    }

    /// Prints what is compared. Fails if a flag seems to name the wrong topic.
    fn describe(&self, reference: &Reference) -> Result<()> {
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
        if let Some(topic) = reference.tables.first().filter(|_| self.args.id.is_some()) {
            let advice = "To compare the rest of each value, use --ignore instead.";
            if topics[topic].iter().all(|record| record.is_tombstone || record.key.as_ref() == Some(&record.text)) {
                return Err(Undecided(format!("With --id, only the keys of {topic} would be compared. {advice}")));
            }
            say(&format!("Warning: Only the field of --id is compared in {topic}. {advice}"));
        }
        if let Some(topic) = reference.topic_with_equal_records() {
            say(&format!("Warning: {topic} has equal records, so a duplicate can hide a loss. Use distinct input."));
        }

        let is_other = |topic: &&String| !topics.contains_key(*topic) && !self.args.dead_letters.contains(topic);
        let others: Vec<_> = self.habits.written_topics.iter().filter(is_other).map(String::as_str).collect();
        if others.is_empty() {
            return Ok(());
        }
        say(&format!("Not compared: {}. If any has results, name it with --output.", others.join(", ")));
        match self.args.output.iter().find(|topic| !topics.contains_key(*topic)) {
            Some(empty) => Err(Undecided(format!("--output names {empty}, but the application writes other topics."))),
            None => Ok(()),
        }
    }

    async fn run_reference(&mut self, name: &str, is_reversed: bool) -> Result<Reference> {
        let outcome = self.run_round(name, Script::Reference { is_reversed }).await?;
        self.report.write_timeline(name, &outcome)?;
        self.usual_duration = self.usual_duration.max(outcome.traffic.history.began.elapsed());
        self.habits = outcome.traffic.habits;

        let advice = if is_reversed { "\nThe first run has passed, so the application may need --reset." } else { "" };
        match outcome.ending? {
            Ending::Passed(pass) => Ok(pass.results),
            Ending::Violated(story) => Err(Undecided(format!("It fails without faults. {}{advice}", story.summary))),
            Ending::Skipped => unreachable!("only a fault can be skipped"),
        }
    }

    /// Why a fault cannot hit this application.
    fn obstacle(&self, fault: Fault) -> Option<&'static str> {
        match fault {
            Fault::HoldOutputKill | Fault::LoseResponse | Fault::FailProduce | Fault::RejectProduce => {
                self.habits.written_topics.is_empty().then_some("the application produces nothing")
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
            Ok(Ending::Passed(pass)) => {
                self.passes.push((steps.to_vec(), pass.demands));
                return Ok(Verdict::Passed);
            }
            Ok(Ending::Skipped) => return Ok(Verdict::Skipped("it was not triggered, or had no effect")),
            Err(undecided) => return Ok(Verdict::Undecided(undecided)),
        };

        if let Some(doubt) = self.doubt_about(&story, &outcome.traffic.habits) {
            return Ok(Verdict::Undecided(Undecided(format!("{}\n{doubt}", story.summary))));
        }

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

    /// Why a violation may only be due to the topics that are compared.
    fn doubt_about(&self, story: &Story, habits: &Habits) -> Option<String> {
        match story.kind {
            Kind::Lost | Kind::CheckFailed => {
                let mut new_topics = habits.written_topics.difference(&self.habits.written_topics);
                let topic = new_topics.find(|topic| !self.args.dead_letters.contains(topic))?;
                Some(format!(
                    "But the application has written to {topic}. If that counts, name it with --dead-letters."
                ))
            }
            Kind::Duplicated if !story.is_traced && self.args.output.is_empty() => {
                let topic = story.topic.as_ref()?;
                let has_other_results = self.reference.as_ref()?.output.topics.len() > 1 || self.args.check.is_some();
                has_other_results.then(|| {
                    format!(
                        "But no input record matches it, so {topic} may only record starts or assignments. Name the \
                         topics of the results with --output."
                    )
                })
            }
            Kind::Duplicated | Kind::Reordered | Kind::WrongResult | Kind::Stuck => None,
        }
    }

    /// An application that finds the topic which `--output` has created may not ask for its compaction.
    fn maybe_suggest_last_value(&self) {
        let Some(Case { verdict: Verdict::Violated(story), .. }) = self.report.cases.last() else { return };
        let Some(topic) = story.topic.as_ref().filter(|topic| self.args.output.contains(topic)) else { return };
        if self.reference.as_ref().is_some_and(|reference| !reference.tables.contains(topic)) {
            say(&format!("If {topic} is compacted in production, add --last-value {topic}."));
        }
    }

    /// Returns the exit code after a violation.
    async fn follow_up(&mut self, steps: Vec<Step>, kind: Kind) -> Result<u8> {
        self.report.write_schedule(std::slice::from_ref(&steps))?;
        let schedule = self.report.schedule();
        say(&format!("To repeat it, use --replay {} instead of --seed and --faults.", schedule.display()));

        let may_be_late = matches!(kind, Kind::Lost | Kind::CheckFailed | Kind::WrongResult);
        if may_be_late {
            say("If the application recovers such records later, as an outbox does, give it that time with --settle.");
        }
        if self.args.replays == 0 {
            return Ok(VIOLATED);
        }

        if may_be_late && let Some(delay) = self.measure_delay(&steps).await? {
            let reason = format!("The missing results arrived late in a replay. Use --settle {}.", delay.as_secs());
            let case = self.report.cases.pop().expect("the violation has a case");
            self.report.add(Case { verdict: Verdict::Undecided(Undecided(reason)), ..case })?;
            return self.conclude();
        }
        self.shrink(steps, kind).await?;
        Ok(VIOLATED)
    }

    /// Repeats a round with a longer wait, and returns how late its results are, if they are only late.
    async fn measure_delay(&mut self, steps: &[Step]) -> Result<Option<Duration>> {
        self.is_patient = true;
        let outcome = self.run_round("replay with a longer wait", Script::Faults(steps)).await?;
        self.is_patient = false;
        Ok(if let Ok(Ending::Passed(Pass { delay, .. })) = outcome.ending { delay } else { None })
    }

    /// Drops the steps that the violation does not need, and counts how often the rest repeats it.
    async fn shrink(&mut self, mut steps: Vec<Step>, kind: Kind) -> Result<()> {
        for index in (0..steps.len()).rev() {
            let fewer = [&steps[..index], &steps[index + 1..]].concat();
            if !fewer.is_empty() && self.reproduces("shrinking", &fewer, kind).await? {
                steps = fewer;
                self.report.write_schedule(std::slice::from_ref(&steps))?;
            }
        }

        let replays = self.args.replays;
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
        let plan = Plan {
            args: self.args,
            input: &self.input,
            name,
            script,
            reference,
            usual_duration: self.usual_duration,
            is_patient: self.is_patient,
        };
        let mut logs = self.report.logs_of(name);
        let outcome = round::run(plan, &self.report.scratch(), &mut logs.by_actor).await;

        for hazard in &outcome.traffic.habits.hazards {
            if self.report.warnings.insert(*hazard) {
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
        if let Some(gap) = self.gap().filter(|_| self.report.first_undecided().is_none()) {
            self.add_case("results", Instant::now(), Verdict::Undecided(Undecided(gap)))?;
        }

        if let Some(reason) = self.report.first_undecided() {
            say(&format!("\nUNDECIDED: {reason}\n"));
            return Ok(UNDECIDED);
        }

        // The first case is the reference.
        let passed = self.passes.len();
        say(&format!("\nPASSED: {passed} of {} rounds had faults, and none a violation.", self.report.cases.len() - 1));
        Ok(0)
    }

    /// What the user has asked for, and no round has checked.
    fn gap(&self) -> Option<String> {
        let was_injected = |fault| self.passes.iter().flat_map(|(steps, _)| steps).any(|step| step.fault == fault);
        if let Some(fault) = self.args.faults.iter().find(|fault| !was_injected(**fault)) {
            return Some(format!("The fault {fault} was skipped."));
        }

        let has_output = self.reference.as_ref().is_some_and(|reference| !reference.output.topics.is_empty());
        let mut demands = self.passes.iter().map(|(_, demands)| demands);
        let gap = if self.passes.is_empty() {
            "No fault was injected."
        } else if !has_output && self.args.check.is_none() {
            "The application got through its input after every fault, but it has no output to compare. Judge its \
             effects with --check, or name a topic that it both writes and reads with --output."
        } else if self.args.expects(Promise::Idempotent) && !demands.clone().any(|demands| demands.once) {
            "Each round had a restart or a rebalance, so none shows that it is idempotent. Add the fault lose-response."
        } else if self.args.expects(Promise::Ordered) && !demands.any(|demands| demands.order) {
            "The order is not judged after fail-produce. Add another fault."
        } else {
            return None;
        };
        Some(gap.to_owned())
    }
}

/// The files and the exit code have the result too, so a closed pipe does not end the run.
fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", printable(text));
}
