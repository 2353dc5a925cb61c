//! Keeps the retired terms of `docs/glossary.md` out of the manual and of `--help`.

use std::process::Command;

/// The retired terms in the prose of `text`, each with its line. Code spans, fenced blocks, link targets and flags are not prose.
pub fn retired_in(text: &str) -> Vec<String> {
    let terms = retired_terms();
    let mut found = Vec::new();
    let prose = text.split("```").step_by(2).flat_map(|part| part.split("\n\n"));
    for paragraph in prose {
        let words = words_of(paragraph);
        for term in terms.iter().filter(|term| words.contains(&format!(" {term} "))) {
            let first_word = term.split(' ').next().unwrap_or(term);
            let line = paragraph.lines().find(|line| line.to_lowercase().contains(first_word));
            found.push(format!("\"{term}\" in: {}", line.unwrap_or(paragraph).trim()));
        }
    }
    found
}

/// Asserts that the help of a program and of all its subcommands has no retired term, and returns how many texts there are.
///
/// # Panics
/// A retired term occurs, or the program cannot be run.
pub fn check_help(program: &str) -> usize {
    let (mut pending, mut checked, mut found) = (vec![Vec::new()], 0, Vec::new());
    while let Some(path) = pending.pop() {
        let output = Command::new(program).args(&path).arg("--help").output().unwrap();
        assert!(output.status.success(), "{path:?} --help: {}", String::from_utf8_lossy(&output.stderr));
        let help = String::from_utf8(output.stdout).unwrap();
        found.extend(retired_in(&help).into_iter().map(|term| format!("{path:?}: {term}")));
        pending.extend(subcommands(&help).map(|name| [path.clone(), vec![name.to_owned()]].concat()));
        checked += 1;
    }
    assert!(found.is_empty(), "docs/glossary.md says what to write instead:\n{}", found.join("\n"));
    checked
}

fn retired_terms() -> Vec<String> {
    let glossary = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/glossary.md")).unwrap();
    let (_, table) = glossary.split_once("## Retired terms").expect("the glossary lists the retired terms");
    let first_cells = table.lines().filter_map(|row| row.strip_prefix('|')?.split('|').next());
    first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(str::to_lowercase).collect()
}

/// The words of a paragraph's prose in lower case, each between spaces.
fn words_of(paragraph: &str) -> String {
    let outside_code: Vec<&str> = paragraph.split('`').step_by(2).collect();
    let outside_code = outside_code.join(" code ").to_lowercase();
    let chunks = outside_code.split_whitespace().map(|chunk| chunk.split_once("](").map_or(chunk, |(text, _)| text));
    let words = chunks.flat_map(|chunk| chunk.split(|c: char| !c.is_alphanumeric() && !matches!(c, '-' | '_')));
    words.filter(|word| !word.is_empty()).fold(String::from(" "), |all, word| all + word + " ")
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| line.starts_with(' '));
    // A line that is indented further continues a description.
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !matches!(*name, "" | "help"))
}
