//! Checks the examples in `--help` with the program's own parser, without running them.

/// Asserts that each of the `common` commands has an example, and that every example parses.
///
/// `program` is the program as a user types it. Commands are named without it, so `""` is the program itself.
pub(crate) fn check<T: clap::Parser>(program: &str, common: &[&str]) {
    let mut missing = common.to_vec();
    let root = T::command();
    let mut pending = vec![(String::new(), &root)];
    while let Some((path, command)) = pending.pop() {
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for example in help.lines().filter_map(|line| line.strip_prefix("Example: ")) {
            assert!(example.contains(&format!("{program}{path} ")), "`{example}` must show `{program}{path}`");
            assert_parses::<T>(program, example);
            missing.retain(|name| *name != path.trim_start());
        }

        for subcommand in command.get_subcommands() {
            pending.push((format!("{path} {}", subcommand.get_name()), subcommand));
        }
    }
    assert!(missing.is_empty(), "these commands need an example: {missing:?}");
}

/// Parses each call of the program in a line of shell.
fn assert_parses<T: clap::Parser>(program: &str, example: &str) {
    for arguments in example.split(['|', '&']).filter_map(|call| call.trim().strip_prefix(program)) {
        let mut words = vec![program];
        let mut is_quoted = false;
        for part in arguments.split('\'') {
            if is_quoted {
                words.push(part);
            } else {
                words.extend(part.split_whitespace());
            }
            is_quoted = !is_quoted;
        }

        if let Err(error) = T::try_parse_from(words) {
            panic!("`{example}` must parse: {error}");
        }
    }
}
