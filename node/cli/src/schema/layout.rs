//! Schemas laid out for people, and the difference between two of them.

use highwater_formats::SchemaType;
use highwater_formats::registry_client::Definition;

/// Unchanged lines shown before and after a change.
const CONTEXT_LINES: usize = 3;
/// The most pairs of lines that are compared. A larger change is shown as one replacement.
const COMPARISONS_MAX: usize = 4 << 20;
/// The deepest indentation, which keeps the output linear in the input.
const INDENT_LEVELS_MAX: usize = 40;

/// The text of a schema with one part on each line. A registry stores Avro and JSON Schema without white space.
pub fn readable(schema: &Definition) -> String {
    match schema.schema_type {
        SchemaType::Avro | SchemaType::Json => indent_json(&schema.text),
        SchemaType::Protobuf => schema.text.trim_end().to_owned(),
    }
}

/// Indents JSON. Only white space changes, so that the order of keys and the digits of numbers are kept.
fn indent_json(text: &str) -> String {
    let new_line = |depth: usize| format!("\n{}", "  ".repeat(depth.min(INDENT_LEVELS_MAX)));
    let mut out = String::new();
    let mut depth = 0;
    let mut is_in_string = false;

    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if is_in_string => {
                out.push(character);
                out.extend(characters.next());
            }
            '"' => {
                is_in_string = !is_in_string;
                out.push(character);
            }
            _ if is_in_string => out.push(character),
            '{' | '[' => {
                depth += 1;
                out.push_str(&format!("{character}{}", new_line(depth)));
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                out.truncate(out.trim_end().len());
                let gap = if out.ends_with(['{', '[']) { String::new() } else { new_line(depth) };
                out.push_str(&format!("{gap}{character}"));
            }
            ',' => out.push_str(&format!(",{}", new_line(depth))),
            ':' => out.push_str(": "),
            _ if character.is_whitespace() => {}
            _ => out.push(character),
        }
    }
    out
}

/// The changed lines after `-` or `+`, with their context after a space, and `...` for lines left out between them.
pub fn difference(old: &str, new: &str) -> Vec<String> {
    let edits = edits(&old.lines().collect::<Vec<_>>(), &new.lines().collect::<Vec<_>>());
    let is_shown = |index: &usize| {
        let near = index.saturating_sub(CONTEXT_LINES)..edits.len().min(index + CONTEXT_LINES + 1);
        edits[near].iter().any(|(sign, _)| *sign != ' ')
    };

    let mut lines = Vec::new();
    let mut previous: Option<usize> = None;
    for index in (0..edits.len()).filter(is_shown) {
        if previous.is_some_and(|previous| previous + 1 < index) {
            lines.push("...".to_owned());
        }
        let (sign, line) = edits[index];
        lines.push(format!("{sign}{line}"));
        previous = Some(index);
    }
    lines
}

/// Every line of both texts with its sign.
fn edits<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    // The common lines at both ends are left out of the alignment, which is quadratic.
    let head = old.iter().zip(new).take_while(|(old, new)| old == new).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(old, new)| old == new).count();
    let removed = &old[head..old.len() - tail];
    let added = &new[head..new.len() - tail];

    let middle = if removed.len().saturating_mul(added.len()) <= COMPARISONS_MAX {
        align(removed, added)
    } else {
        [signed('-', removed), signed('+', added)].concat()
    };
    [signed(' ', &old[..head]), middle, signed(' ', &old[old.len() - tail..])].concat()
}

/// The edits that keep a longest common subsequence.
fn align<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    // The length of that subsequence for `old[i..]` and `new[j..]`.
    let mut common = vec![vec![0_u32; new.len() + 1]; old.len() + 1];
    for i in (0..old.len()).rev() {
        for j in (0..new.len()).rev() {
            common[i][j] =
                if old[i] == new[j] { common[i + 1][j + 1] + 1 } else { common[i + 1][j].max(common[i][j + 1]) };
        }
    }

    let mut edits = Vec::new();
    let mut i = 0;
    let mut j = 0;
    while i < old.len() && j < new.len() {
        if old[i] == new[j] {
            edits.push((' ', old[i]));
            i += 1;
            j += 1;
        } else if common[i + 1][j] >= common[i][j + 1] {
            edits.push(('-', old[i]));
            i += 1;
        } else {
            edits.push(('+', new[j]));
            j += 1;
        }
    }
    [edits, signed('-', &old[i..]), signed('+', &new[j..])].concat()
}

fn signed<'a>(sign: char, lines: &[&'a str]) -> Vec<(char, &'a str)> {
    lines.iter().map(|line| (sign, *line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indenting_changes_no_string_number_or_order() {
        let expected = "{\n  \"z\": \"{ \\\", \",\n  \"a\": [\n    1.50,\n    {}\n  ]\n}";
        assert_eq!(indent_json(r#"{"z":"{ \", ","a":[1.50, { }]}"#), expected);
        assert_eq!(indent_json(expected), expected);
    }

    #[test]
    fn a_difference_shows_changes_with_three_lines_of_context() {
        let diff = |old: &str, new: &str| difference(&old.replace(' ', "\n"), &new.replace(' ', "\n")).join("|");
        assert_eq!(diff("a b", "a b"), "");
        assert_eq!(diff("a", "a a"), " a|+a");
        assert_eq!(diff("a 1 2 3 4 5 6 7 b", "x 1 2 3 4 5 6 7"), "-a|+x| 1| 2| 3|...| 5| 6| 7|-b");
    }
}
