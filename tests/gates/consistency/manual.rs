//! The manual uses the field's terms, and what it links to or names exists.

use std::path::Path;

use highwater_tests::words::retired_in;

use crate::repository::{files_ending_with, root};

#[test]
fn no_page_uses_a_retired_term() {
    check_pages(|_, text| retired_in(text));
}

#[test]
fn a_retired_term_is_found_in_prose_only() {
    for (text, count) in [
        ("The Ring is full.", 1),
        ("A client is kept\nout after a time-out.", 2),
        ("A string during `ring` with --dice, [a page](ring.md).\n```\nring\n```", 0),
    ] {
        assert_eq!(retired_in(text).len(), count, "{text}");
    }
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    check_pages(|page, text| {
        let targets = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        targets.filter(|target| !target.contains("://") && !exists(page, target)).map(str::to_owned).collect()
    });
}

#[test]
fn every_path_in_the_repository_that_a_page_names_exists() {
    check_pages(|_, text| {
        let spans = text.split("```").step_by(2).flat_map(|prose| prose.split('`').skip(1).step_by(2));
        let paths = spans.filter_map(|span| span.split_whitespace().next()).filter(|path| is_in_repository(path));
        paths.filter(|path| !root().join(path).exists()).map(str::to_owned).collect()
    });
}

#[test]
fn every_page_of_the_manual_is_a_chapter_of_the_book() {
    let docs = root().join("docs");
    let summary = std::fs::read_to_string(docs.join("SUMMARY.md")).unwrap();
    for page in files_ending_with(".md") {
        let Ok(name) = page.strip_prefix(&docs) else { continue };
        let is_listed = summary.contains(&format!("]({})", name.display()));
        assert!(is_listed || name == Path::new("SUMMARY.md"), "docs/SUMMARY.md lacks {}", name.display());
    }
}

fn check_pages(faults_of: impl Fn(&Path, &str) -> Vec<String>) {
    let mut faults = Vec::new();
    for page in files_ending_with(".md") {
        let name = page.strip_prefix(root()).unwrap().display();
        let text = std::fs::read_to_string(&page).unwrap();
        faults.extend(faults_of(&page, &text).into_iter().map(|fault| format!("{name}: {fault}")));
    }
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

fn exists(page: &Path, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if anchor.is_empty() {
        return path.exists();
    }
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().filter(|line| line.starts_with('#')).any(|heading| anchor_of(heading) == anchor)
}

/// As GitHub derives it.
fn anchor_of(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

fn is_in_repository(path: &str) -> bool {
    let is_pattern = path.contains(['*', '<', '{']);
    let top = path.split_once('/').map(|(top, _)| top).filter(|top| !matches!(*top, "" | "." | ".." | "target"));
    !is_pattern && top.is_some_and(|top| root().join(top).is_dir() && !top.starts_with("highwater-"))
}
