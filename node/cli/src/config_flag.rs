//! The two meanings of `--config`.

use std::ffi::OsString;
use std::path::Path;

/// Rewrites a client's `--config FILE` as `--command-config FILE`. The parser allows a flag only one meaning, and
/// `topic`, `group` and `broker alter` have `--config KEY=VALUE`.
pub fn spell_out_config(mut args: Vec<OsString>) -> Vec<OsString> {
    let subcommand = args.get(1).and_then(|arg| arg.to_str()).unwrap_or("serve").to_owned();
    if subcommand == "serve" || subcommand.starts_with('-') {
        return args;
    }
    if subcommand == "bucket" || subcommand == "cluster" && args.get(2).is_some_and(|arg| arg == "restore") {
        return args;
    }
    let has_pairs = matches!(subcommand.as_str(), "topic" | "group")
        || subcommand == "broker" && args.get(2).is_some_and(|arg| arg == "alter");
    let is_file = |value: &str| !has_pairs || !value.contains('=') && Path::new(value).exists();
    let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
    for at in 2..end {
        let next = args.get(at + 1).and_then(|next| next.to_str());
        let Some(rest) = args[at].to_str().and_then(|arg| arg.strip_prefix("--config")) else { continue };
        let value = if rest.is_empty() { next } else { rest.strip_prefix('=') };
        if value.is_some_and(is_file) {
            args[at] = format!("--command-config{rest}").into();
        }
    }
    args
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_names_a_file_wherever_it_is_no_key_and_no_broker_is_meant() {
        let check = |line: &str, expected: &str| {
            let args = spell_out_config(["highwater"].into_iter().chain(line.split(' ')).map(Into::into).collect());
            assert_eq!(args[1..].join(" ".as_ref()), expected);
        };
        check("consume t --config c.properties", "consume t --command-config c.properties");
        check("broker alter 1 --config a=b --config /", "broker alter 1 --config a=b --command-config /");
        check("status --config=a=b", "status --command-config=a=b");
        check("topic create t --config a=b --config /", "topic create t --config a=b --command-config /");
        for same in ["serve --config /", "--config /", "topic create t --config retention.ms", "produce -- --config /"]
        {
            check(same, same);
        }
    }
}
