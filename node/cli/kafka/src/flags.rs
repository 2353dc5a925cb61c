//! Command lines in the syntax of JOpt Simple, which Kafka's tools use and clap does not accept.
//!
//! A flag has one or two dashes, and may be abbreviated. Its value follows `=` or is the next word, even one with a
//! dash. Errors repeat no value, since it may be a password.

use std::str::FromStr;

use crate::error::{Result, note, usage};
use crate::java::join;

/// The flags of every tool.
const COMMON: &[Flag] = &[
    Flag::switch("help|h", "Print this help."),
    Flag::switch("version", "Print Highwater's version."),
    Flag::refused("zookeeper", "Highwater has no ZooKeeper; use --bootstrap-server"),
    Flag::refused("bootstrap-controller", "brokers serve these requests; use --bootstrap-server"),
];

pub const BOOTSTRAP_SERVER: Flag = Flag::value("bootstrap-server", "HOST:PORT,...", "The brokers to connect to.");
pub const COMMAND_CONFIG: Flag = Flag::value("command-config", "FILE", "Client properties, such as TLS and SASL.");
pub const COMMAND_PROPERTY: Flag = Flag::values("command-property", "KEY=VALUE", "A client property.");

/// A row in a tool's table of flags.
#[derive(Debug)]
pub struct Flag {
    /// The name and its other spellings, separated by `|`.
    names: &'static str,
    kind: Kind,
    placeholder: &'static str,
    /// What the flag does, or why it is refused.
    help: &'static str,
    /// If there are any, one of these flags must be given too.
    needs: &'static [&'static str],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Switch,
    Value,
    Values,
    OptionalValue,
    Refused,
}

/// A parsed command line. Flags are looked up by their first name.
#[derive(Debug)]
pub struct Arguments {
    table: &'static [Flag],
    given: Vec<(&'static Flag, Option<String>)>,
    /// What is neither a flag nor its value.
    words: Vec<String>,
}

impl Flag {
    pub const fn value(names: &'static str, placeholder: &'static str, help: &'static str) -> Self {
        Self { names, kind: Kind::Value, placeholder, help, needs: &[] }
    }

    /// A flag that may be repeated.
    pub const fn values(names: &'static str, placeholder: &'static str, help: &'static str) -> Self {
        Self { kind: Kind::Values, ..Self::value(names, placeholder, help) }
    }

    pub const fn optional_value(names: &'static str, placeholder: &'static str, help: &'static str) -> Self {
        Self { kind: Kind::OptionalValue, ..Self::value(names, placeholder, help) }
    }

    pub const fn switch(names: &'static str, help: &'static str) -> Self {
        Self { kind: Kind::Switch, ..Self::value(names, "", help) }
    }

    /// A flag of Kafka's tool that is not supported.
    pub const fn refused(names: &'static str, reason: &'static str) -> Self {
        Self { kind: Kind::Refused, ..Self::value(names, "", reason) }
    }

    pub const fn spelled(self, names: &'static str) -> Self {
        Self { names, ..self }
    }

    pub const fn only_with(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    fn name(&self) -> &'static str {
        self.names.split_once('|').map_or(self.names, |(first, _)| first)
    }
}

impl Arguments {
    pub fn parse(table: &'static [Flag], words: Vec<String>) -> Result<Self> {
        let mut arguments = Self { table, given: Vec::new(), words: Vec::new() };
        let mut words = words.into_iter().peekable();
        while let Some(word) = words.next_if(|word| word != "--") {
            let Some(text) = without_dashes(&word) else {
                arguments.words.push(word);
                continue;
            };
            let (spelling, attached) =
                text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
            let flag = find(table, spelling)?;

            let value = match flag.kind {
                Kind::Refused => return Err(usage(format!("--{} is not supported: {}", flag.name(), flag.help))),
                Kind::Switch if attached.is_some() => return Err(usage(format!("--{spelling} takes no value"))),
                Kind::Switch => None,
                Kind::Value | Kind::OptionalValue if arguments.has(flag.name()) => {
                    return Err(usage(format!("--{spelling} is given twice")));
                }
                Kind::OptionalValue => attached.or_else(|| words.next_if(|next| without_dashes(next).is_none())),
                Kind::Value | Kind::Values => {
                    let value = attached.or_else(|| words.next());
                    Some(value.ok_or_else(|| usage(format!("--{spelling} needs a value")))?)
                }
            };
            arguments.given.push((flag, value));
        }
        arguments.words.extend(words.skip(1));

        for (flag, _) in &arguments.given {
            if !flag.needs.is_empty() && !arguments.has_any(flag.needs) {
                return Err(usage(format!("--{} needs {}", flag.name(), dashed(flag.needs, " or "))));
            }
        }
        Ok(arguments)
    }

    /// Checks the words that belong to no flag.
    pub fn check_words(&self, subcommand: Option<&str>) -> Result<()> {
        match subcommand {
            Some(name) if self.words != [name] => Err(usage(format!("the only supported subcommand is `{name}`"))),
            // Kafka's tools accept them, and health checks without a shell pass words such as `|| exit 1`.
            None if !self.words.is_empty() => {
                note(format_args!("warning: ignoring arguments that belong to no flag ({})", self.words.len()));
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The flags with their values, in the order of the command line.
    pub fn in_order(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.given.iter().map(|(flag, value)| (flag.name(), value.as_deref()))
    }

    pub fn has(&self, name: &str) -> bool {
        !self.occurrences(name).is_empty()
    }

    pub fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.has(name))
    }

    pub fn values(&self, name: &str) -> Vec<&str> {
        self.occurrences(name).into_iter().flatten().collect()
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.values(name).pop()
    }

    pub fn required(&self, name: &str) -> Result<&str> {
        self.value(name).ok_or_else(|| usage(format!("--{name} is required")))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        self.value(name).map(str::parse).transpose().map_err(|_| usage(format!("--{name} has an invalid number")))
    }

    /// Which of some mutually exclusive flags is given.
    pub fn at_most_one(&self, names: &[&'static str]) -> Result<Option<&'static str>> {
        let given: Vec<_> = names.iter().copied().filter(|name| self.has(name)).collect();
        if given.len() > 1 {
            return Err(usage(format!("{} cannot be combined", dashed(&given, " and "))));
        }
        Ok(given.first().copied())
    }

    pub fn exactly_one(&self, names: &[&'static str]) -> Result<&'static str> {
        self.at_most_one(names)?.ok_or_else(|| usage(format!("one of {} is required", dashed(names, ", "))))
    }

    fn occurrences(&self, name: &str) -> Vec<Option<&str>> {
        assert!(self.table.iter().chain(COMMON).any(|flag| flag.name() == name), "--{name} must be in the table");
        self.in_order().filter(|(given, _)| *given == name).map(|(_, value)| value).collect()
    }
}

/// The help for the supported flags.
pub fn help(table: &[Flag]) -> String {
    let entry = |flag: &Flag| {
        let names: Vec<_> = flag.names.split('|').collect();
        let synopsis = format!("{} {}", dashed(&names, ", "), flag.placeholder);
        let repeatable = if flag.kind == Kind::Values { " Repeatable." } else { "" };
        format!("  {}\n      {}{repeatable}", synopsis.trim_end(), flag.help)
    };
    join(table.iter().chain(COMMON).filter(|flag| flag.kind != Kind::Refused).map(entry), "\n")
}

fn without_dashes(word: &str) -> Option<&str> {
    word.strip_prefix("--").or_else(|| word.strip_prefix('-')).filter(|rest| !rest.is_empty())
}

fn find(table: &'static [Flag], spelling: &str) -> Result<&'static Flag> {
    let flags = || table.iter().chain(COMMON);
    if let Some(flag) = flags().find(|flag| flag.names.split('|').any(|name| name == spelling)) {
        return Ok(flag);
    }

    let is_abbreviated = |flag: &Flag| flag.names.split('|').any(|name| name.starts_with(spelling));
    let candidates: Vec<_> = flags().filter(|flag| flag.kind != Kind::Refused && is_abbreviated(flag)).collect();
    match candidates[..] {
        [] => Err(usage(format!("--{spelling} is not a flag of this tool"))),
        [flag] => Ok(flag),
        _ => {
            let names: Vec<_> = candidates.iter().map(|flag| flag.name()).collect();
            Err(usage(format!("--{spelling} may mean {}", dashed(&names, " or "))))
        }
    }
}

fn dashed(names: &[&str], separator: &str) -> String {
    join(names.iter().map(|name| if name.len() == 1 { format!("-{name}") } else { format!("--{name}") }), separator)
}
