mod binary;
mod compatibility;
mod text;

use super::Schema;

/// Tests write `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

fn schema(text: &str) -> Schema {
    Schema::parse(&json(text), &[]).unwrap_or_else(|error| panic!("{text:.500}: {error}"))
}

/// `attributes` follow the name.
fn record(name: &str, attributes: &str, fields: &[&str]) -> String {
    let fields: Vec<_> = fields.iter().map(|field| format!("{{{field}}}")).collect();
    format!("{{'type':'record','name':'{name}'{attributes},'fields':[{}]}}", fields.join(","))
}

fn joined(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

/// A record with the fields `all`, which defines `T0` to `T{last}`, and `last`. Each type has the one before it
/// `width` times, and `T0` has a `leaf`.
fn chain(last: usize, width: usize, leaf: &str) -> String {
    let link = |level: usize| {
        let fields = joined(width, |field| format!("{{'name':'f{field}','type':'T{level}'}}"));
        format!("{{'type':'record','name':'T{}','fields':[{fields}]}}", level + 1)
    };
    let all = format!("[{},{}]", record("T0", "", &[&format!("'name':'leaf','type':'{leaf}'")]), joined(last, link));
    record("Chain", "", &[&format!("'name':'all','type':{all}"), &format!("'name':'last','type':'T{last}'")])
}
