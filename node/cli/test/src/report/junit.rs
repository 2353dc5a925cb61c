//! JUnit's XML, with a case for each round. A violation is a failure, and an undecided round an error.

use std::collections::BTreeSet;

use highwater_program::terminal::sanitize::printable;

use super::{Case, Verdict};
use crate::Undecided;
use crate::traffic::Hazard;

pub fn document(title: &str, cases: &[&Case], warnings: &BTreeSet<Hazard>) -> String {
    let warnings: Vec<_> = warnings.iter().map(|hazard| format!("Warning: {}", hazard.text())).collect();
    let count = |is: fn(&Verdict) -> bool| cases.iter().filter(|case| is(&case.verdict)).count();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <testsuite name=\"{}\" tests=\"{}\" failures=\"{}\" errors=\"{}\" skipped=\"{}\">\n{}  \
         <system-out>{}</system-out>\n</testsuite>\n",
        escape(title),
        cases.len(),
        count(|verdict| matches!(verdict, Verdict::Violated(_))),
        count(|verdict| matches!(verdict, Verdict::Undecided(_))),
        count(|verdict| matches!(verdict, Verdict::Skipped(_))),
        cases.iter().copied().map(test_case).collect::<String>(),
        escape(&warnings.join("\n")),
    )
}

fn test_case(case: &Case) -> String {
    let result = match &case.verdict {
        Verdict::Passed => String::new(),
        Verdict::Skipped(reason) => format!("<skipped message=\"{}\"/>", escape(reason)),
        Verdict::Undecided(Undecided(reason)) => problem("error", "undecided", reason),
        Verdict::Violated(story) => problem("failure", story.kind.name(), &story.to_string()),
    };
    let name = escape(&case.name);
    let seconds = case.duration.as_secs_f64();
    format!("  <testcase classname=\"highwater\" name=\"{name}\" time=\"{seconds:.3}\">{result}</testcase>\n")
}

fn problem(element: &str, kind: &str, text: &str) -> String {
    let message = escape(text.lines().next().unwrap_or_default());
    format!("<{element} type=\"{kind}\" message=\"{message}\">{}</{element}>", escape(text))
}

/// XML cannot hold control characters, U+FFFE or U+FFFF, not even as references.
fn escape(text: &str) -> String {
    let text = printable(text).replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
