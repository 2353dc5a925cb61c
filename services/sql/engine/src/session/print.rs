//! `PRINT`: the records of a topic as text.

use std::collections::BTreeSet;

use highwater_client_machine::Position;
use highwater_formats::framing::{Framed, SchemaRef};
use highwater_formats::transcoder::{JsonForm, Transcoder};
use highwater_sql_expr::Value;
use highwater_sql_syntax::ast::Name;
use highwater_sql_syntax::{Result, Span, Type};
use highwater_streams_engine::RawRecord;

use super::context::StatementContext;
use super::{Outcome, handling};
use crate::topics::{self, Subscription};
use crate::{Access, Columns, Output, PersistentQuery, Platform, Polled, Registry};

/// Turns the keys or the values of a topic into text.
struct Printer<'a> {
    registry: &'a dyn Registry,
    subject: String,
    /// The last schema, with its transcoder if the registry has it.
    last: Option<(SchemaRef, Option<Transcoder>)>,
}

pub(super) fn run(
    context: StatementContext<'_>,
    topic: &str,
    from_beginning: bool,
    interval: u64,
    limit: Option<u64>,
    output: &mut dyn Output,
) -> Result<Outcome> {
    let platform = context.platform;

    // No ACL names a query's dead-letter topic, so the server reads it for those who may read what it is made of.
    let query = context.catalog.queries.values().find(|query| handling::letters_of(platform, query) == topic);
    let is_visible = |id: &str| {
        context.catalog.visible_query(platform, &Name { text: id.to_owned(), span: Span::default() }).is_ok()
    };
    let query = query.filter(|query| is_visible(&query.id));
    let authorize = || query.map_or(Ok(()), |query| handling::authorize_letters(context, query));
    authorize()?;
    let reader: &dyn Platform = match platform.server() {
        Some(server) if query.is_some() => server,
        Some(_) | None => platform,
    };

    let from = if from_beginning { Position::Earliest } else { Position::Latest };
    let starts = topics::offsets(reader, topic, from)?;
    let mut subscription = Subscription::new(reader, vec![(topic, starts)])?;
    output.begin(&columns(), true)?;

    let registry = &*platform.services().registry;
    let mut keys = Printer { registry, subject: format!("{topic}-key"), last: None };
    let mut values = Printer { registry, subject: format!("{topic}-value"), last: None };
    let mut seen = 0;
    let mut rows_left = limit.unwrap_or(u64::MAX);

    while rows_left > 0 {
        output.progress(0, 0)?;
        let (partition, mut records) = match subscription.poll()? {
            Polled::Records(index, records, _) => (subscription.partitions[index].partition, records),
            Polled::Idle => continue,
            Polled::End => break,
        };

        if !records.is_empty() {
            authorize()?;
        }
        if let Some(query) = query {
            withhold_letters(platform, query, &mut records, output);
        }
        for record in records {
            if seen % interval == 0 && rows_left > 0 {
                let row = [
                    Value::Timestamp(record.timestamp),
                    Value::Int32(partition),
                    Value::Int64(record.offset),
                    keys.print(record.key.as_deref()),
                    values.print(record.value.as_deref()),
                ];
                output.row(&row, false)?;
                rows_left -= 1;
            }
            seen += 1;
        }
    }
    Ok(Outcome::Rows(rows_left == 0))
}

/// Removes the dead letters from a former source of their query that the caller may not read, with a warning.
fn withhold_letters(
    platform: &dyn Platform,
    query: &PersistentQuery,
    letters: &mut Vec<RawRecord>,
    output: &mut dyn Output,
) {
    let source_of = |letter: &RawRecord| handling::source_of_letter(platform, query, letter);
    let sources: BTreeSet<_> = letters.iter().filter_map(source_of).collect();
    for source in sources {
        if let Err(error) = platform.authorize(&source, Access::Read) {
            letters.retain(|letter| source_of(letter).as_ref() != Some(&source));
            output.warn(&format!("some dead letters are left out: {}", error.message));
        }
    }
}

impl Printer<'_> {
    /// As JSON if the bytes name a schema, else as text if they are that, and else in hexadecimal.
    fn print(&mut self, bytes: Option<&[u8]>) -> Value {
        let Some(bytes) = bytes else { return Value::Null };
        let as_text = || str::from_utf8(bytes).ok().filter(|text| !text.contains('\0')).map(str::to_owned);
        let in_hexadecimal = || format!("0x{}", hex::encode_upper(bytes));
        Value::String(self.transcode(bytes).or_else(as_text).unwrap_or_else(in_hexadecimal))
    }

    fn transcode(&mut self, bytes: &[u8]) -> Option<String> {
        let framed = Framed::with_header(None, bytes).ok().filter(|framed| framed.schema != SchemaRef::Id(0))?;
        if self.last.as_ref().is_none_or(|(schema, _)| *schema != framed.schema) {
            let parsed = self.registry.schema(framed.schema, &self.subject).ok();
            self.last = Some((framed.schema, parsed.map(|parsed| Transcoder::new(parsed, JsonForm::Plain))));
        }

        let (_, transcoder) = self.last.as_mut()?;
        transcoder.as_mut()?.decode(&framed).ok()
    }
}

pub(super) fn columns() -> Columns {
    let columns = [
        ("ROWTIME", Type::Timestamp),
        ("PARTITION", Type::Int),
        ("OFFSET", Type::BigInt),
        ("KEY", Type::String),
        ("VALUE", Type::String),
    ];
    columns.map(|(name, ty)| (name.to_owned(), ty)).into()
}
