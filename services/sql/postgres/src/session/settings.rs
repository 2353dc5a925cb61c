//! Run-time parameters. A value is accepted only if it has its effect, or if ignoring it changes no result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::types::{parse_bool, parse_offset, zone_name};
use crate::{Error, Result, SqlState};

pub(super) const TRANSACTION_ISOLATION: &str = "transaction_isolation";
pub(super) const READ_COMMITTED: &str = "read committed";
pub(super) const REPEATABLE_READ: &str = "repeatable read";

/// The size of all names and values of a session.
const BYTES_MAX: usize = 8 << 10;
const TIME_UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];
const ON: Rule = Rule::Only(&["on", "true", "yes", "1"]);
const OFF: Rule = Rule::Only(&["off", "false", "no", "0"]);
const ISOLATION: Rule = Rule::Only(&["read committed", "read uncommitted"]);
const LOCALE: Rule = Rule::Only(&["c", "posix", "c.utf-8", "en_us.utf-8"]);

/// Each parameter with its default.
const PARAMETERS: &[(&str, &str, Rule)] = &[
    ("application_name", "", Rule::Text),
    ("array_nulls", "on", ON),
    ("bytea_output", "hex", Rule::Only(&["hex"])),
    ("check_function_bodies", "on", Rule::Boolean),
    ("client_encoding", "UTF8", Rule::Only(&["utf8", "utf-8", "'utf-8'", "unicode", "sql_ascii"])),
    ("client_min_messages", "notice", Rule::Text),
    ("DateStyle", "ISO, MDY", Rule::Only(&["iso", "mdy", "us"])),
    ("default_table_access_method", "heap", Rule::Text),
    ("default_tablespace", "", Rule::Text),
    ("default_transaction_deferrable", "off", Rule::Boolean),
    ("default_transaction_isolation", "read committed", ISOLATION),
    ("default_transaction_read_only", "on", Rule::Boolean),
    ("enable_seqscan", "on", Rule::Boolean),
    ("escape_string_warning", "on", Rule::Boolean),
    ("extra_float_digits", "1", Rule::Only(&["1", "2", "3"])),
    ("idle_in_transaction_session_timeout", "0", Rule::Duration),
    ("idle_session_timeout", "0", Rule::Duration),
    ("in_hot_standby", "off", Rule::Constant),
    ("integer_datetimes", "on", Rule::Constant),
    ("IntervalStyle", "postgres", Rule::Only(&["postgres"])),
    ("is_superuser", "off", Rule::Constant),
    ("jit", "off", Rule::Boolean),
    ("lc_collate", "C", Rule::Constant),
    ("lc_ctype", "C.UTF-8", Rule::Constant),
    ("lc_messages", "C", Rule::Text),
    ("lc_monetary", "C", LOCALE),
    ("lc_numeric", "C", LOCALE),
    ("lc_time", "C", LOCALE),
    ("lock_timeout", "0", Rule::Duration),
    ("max_identifier_length", "63", Rule::Constant),
    ("max_index_keys", "32", Rule::Constant),
    ("max_parallel_workers_per_gather", "0", Rule::Text),
    ("plan_cache_mode", "auto", Rule::Text),
    ("role", "none", Rule::Only(&["none"])),
    ("row_security", "on", Rule::Boolean),
    ("search_path", "\"$user\", public", Rule::Text),
    ("server_encoding", "UTF8", Rule::Constant),
    ("server_version", "15.0", Rule::Constant),
    ("server_version_num", "150000", Rule::Constant),
    ("session_authorization", "", Rule::Only(&[])),
    ("skip_unreadable_records", "off", Rule::Boolean),
    ("standard_conforming_strings", "on", ON),
    ("statement_timeout", "0", Rule::Duration),
    ("synchronous_commit", "on", Rule::Text),
    ("TimeZone", "UTC", Rule::TimeZone),
    ("transaction_deferrable", "off", Rule::Boolean),
    (TRANSACTION_ISOLATION, READ_COMMITTED, Rule::Isolation),
    ("transaction_read_only", "on", Rule::Boolean),
    ("transform_null_equals", "off", OFF),
    ("work_mem", "4MB", Rule::Text),
];

/// The parameters whose values a client gets without asking.
pub(super) const REPORTED: [&str; 13] = [
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

/// By names in lower case.
type Values = Arc<BTreeMap<String, String>>;

/// The parameters of a session. A clone is a cheap snapshot.
#[derive(Clone)]
pub(super) struct Settings {
    pub current: Values,
    /// Without the effects of `SET LOCAL`.
    lasting: Values,
    /// What `RESET` restores.
    initial: Values,
}

/// The values that a parameter takes.
#[derive(Clone, Copy)]
enum Rule {
    Constant,
    /// These words, which all mean the same as the default here.
    Only(&'static [&'static str]),
    Text,
    Boolean,
    Duration,
    TimeZone,
    Isolation,
}

impl Settings {
    pub fn new(user: &str, given: &[(String, String)]) -> Result<Self> {
        let mut defaults: BTreeMap<_, _> =
            PARAMETERS.iter().map(|(name, default, _)| (name.to_lowercase(), (*default).to_owned())).collect();
        defaults.insert("session_authorization".to_owned(), user.to_owned());

        let initial = Arc::new(defaults);
        let mut settings = Self { current: Arc::clone(&initial), lasting: Arc::clone(&initial), initial };
        for (name, value) in given {
            settings.set(name, Some(value), false)?;
        }
        settings.initial = Arc::clone(&settings.current);
        Ok(settings)
    }

    pub fn value(&self, name: &str) -> Result<&str> {
        self.current.get(&name.to_lowercase()).map(String::as_str).ok_or_else(|| unknown(name))
    }

    /// Without a value, it resets the parameter. An application may define any name that has a dot.
    pub fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let name = name.to_lowercase();
        let is_servers_key = name.starts_with("highwater.") || name.starts_with("ksql.");
        let rule = match find(&name) {
            Some((.., rule)) => *rule,
            None if is_servers_key => Rule::Constant,
            None if name.contains('.') => Rule::Text,
            None => return Err(unknown(&name)),
        };
        let initial = self.initial.get(&name).map_or("", String::as_str);
        let value = rule.normalize(&name, value.unwrap_or(initial), initial)?;

        self.current = with_value(&self.current, &name, &value)?;
        if !is_local && name != TRANSACTION_ISOLATION {
            self.lasting = with_value(&self.lasting, &name, &value)?;
        }
        Ok(())
    }

    pub fn reset_all(&mut self) {
        self.lasting = Arc::clone(&self.initial);
        self.drop_local();
    }

    pub fn drop_local(&mut self) {
        self.current = Arc::clone(&self.lasting);
    }

    /// Those that differ from their values at the start.
    pub fn changed(&self) -> BTreeMap<String, String> {
        let mut changed = BTreeMap::clone(&self.current);
        changed.retain(|name, value| self.initial.get(name) != Some(value));
        changed
    }

    pub fn is_repeatable_read(&self) -> bool {
        self.current[TRANSACTION_ISOLATION] == REPEATABLE_READ
    }

    pub fn statement_timeout(&self) -> Option<Duration> {
        parse_ms(&self.current["statement_timeout"]).filter(|ms| *ms > 0).map(Duration::from_millis)
    }
}

impl Rule {
    /// The value as `SHOW` gives it.
    fn normalize(self, name: &str, value: &str, initial: &str) -> Result<String> {
        let normalized = match self {
            Self::Constant => {
                let message = format_args!("parameter \"{name}\" cannot be changed");
                return Err(SqlState::CANT_CHANGE_RUNTIME_PARAM.error(message));
            }
            Self::Only(words) => {
                if value != initial && !value.to_lowercase().split(',').all(|word| words.contains(&word.trim())) {
                    let message = format_args!("parameter \"{name}\" can only be \"{initial}\"");
                    return Err(SqlState::FEATURE_NOT_SUPPORTED.error(message));
                }
                Some(initial.to_owned())
            }
            Self::Isolation if value.eq_ignore_ascii_case(REPEATABLE_READ) => Some(REPEATABLE_READ.to_owned()),
            Self::Isolation => return ISOLATION.normalize(name, value, READ_COMMITTED),
            Self::Text => (!value.contains('\0')).then(|| value.to_owned()),
            Self::Boolean => parse_bool(value).map(|is_on| if is_on { "on" } else { "off" }.to_owned()),
            Self::Duration => parse_ms(value).map(duration_text),
            Self::TimeZone => zone_name(value).or_else(|| fixed_zone(value)),
        };
        normalized.ok_or_else(|| {
            SqlState::INVALID_PARAMETER_VALUE.error(format_args!("invalid value for parameter \"{name}\": \"{value}\""))
        })
    }
}

/// A parameter's name as PostgreSQL spells it, such as `TimeZone`.
pub(super) fn spelling(name: &str) -> &str {
    find(name).map_or(name, |(name, ..)| name)
}

fn find(name: &str) -> Option<&'static (&'static str, &'static str, Rule)> {
    PARAMETERS.iter().find(|(known, ..)| known.eq_ignore_ascii_case(name))
}

fn unknown(name: &str) -> Error {
    SqlState::UNDEFINED_OBJECT.error(format_args!("unrecognized configuration parameter \"{name}\""))
}

fn with_value(values: &Values, name: &str, value: &str) -> Result<Values> {
    let mut values = BTreeMap::clone(values);
    values.insert(name.to_owned(), value.to_owned());

    let bytes: usize = values.iter().map(|(name, value)| size_of::<[String; 2]>() + name.len() + value.len()).sum();
    if bytes > BYTES_MAX {
        let message = format_args!("the parameters of a session have at most {} KiB", BYTES_MAX >> 10);
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
    }
    Ok(Arc::new(values))
}

fn parse_ms(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit_ms = if unit.is_empty() { 1 } else { TIME_UNITS.iter().find(|(name, _)| *name == unit.trim())?.1 };
    let ms = (number.trim().parse::<f64>().ok()? * unit_ms as f64).round();
    (0.0..=f64::from(i32::MAX)).contains(&ms).then_some(ms as u64)
}

fn duration_text(ms: u64) -> String {
    let largest = TIME_UNITS.iter().find(|(_, unit_ms)| ms > 0 && ms.is_multiple_of(*unit_ms));
    largest.map_or_else(|| "0".to_owned(), |(unit, unit_ms)| format!("{}{unit}", ms / unit_ms))
}

/// The IANA name for an offset of whole hours. A plain number counts east, but `UTC+9` and `+09:00` count west.
fn fixed_zone(text: &str) -> Option<String> {
    let seconds_west = match text.parse::<i8>() {
        Ok(hours) => -3600 * i32::from(hours),
        Err(_) => parse_offset(text.trim_start_matches(char::is_alphabetic))?,
    };
    zone_name(&format!("Etc/GMT{:+}", seconds_west / 3600)).filter(|_| seconds_west % 3600 == 0)
}
