//! `PRINT`: the records of a topic as text.

use highwater_client_machine::Position;
use highwater_formats::framing::{Framed, SchemaRef};
use highwater_formats::transcoder::{JsonForm, Transcoder};
use highwater_sql_expr::Value;
use highwater_sql_syntax::{Result, Type};

use super::{Execution, Outcome};
use crate::batch::partition_count;
use crate::{Columns, Output, Polled};

impl Execution<'_> {
    pub(super) fn print(
        &self,
        topic: &str,
        from_beginning: bool,
        (interval, limit): (u64, Option<u64>),
        output: &mut dyn Output,
    ) -> Result<Outcome> {
        let partitions: Vec<_> = (0..partition_count(self.platform, topic)?).collect();
        let starts = self.platform.offsets(
            topic,
            &partitions,
            if from_beginning { Position::Earliest } else { Position::Latest },
        )?;
        let mut feed = self
            .platform
            .consume(&partitions.iter().zip(starts).map(|(it, start)| (topic, *it, start)).collect::<Vec<_>>())?;
        let (mut seen, mut wanted, mut transcoder) = (0, limit.unwrap_or(u64::MAX), None);
        output.begin(&columns(), true)?;
        while wanted > 0 {
            output.progress(0, 0)?;
            let (index, records) = match feed.poll()? {
                Polled::Records(index, records, _) => (index, records),
                Polled::Idle => continue,
                Polled::End => break,
            };
            for record in records
                .into_iter()
                .filter(|_| (seen % interval == 0, seen += 1).0)
                .take(wanted.try_into().unwrap_or(usize::MAX))
            {
                let [key, value] = [record.key, record.value]
                    .map(|it| it.map_or(Value::Null, |it| Value::String(self.text_of(&it, &mut transcoder))));
                output.row(
                    &[
                        Value::Timestamp(record.timestamp),
                        Value::Int32(partitions[index]),
                        Value::Int64(record.offset),
                        key,
                        value,
                    ],
                    false,
                )?;
                wanted -= 1;
            }
        }
        Ok(Outcome::Rows(wanted == 0))
    }

    /// As JSON if it names a schema, else as text if it is that, and else in hexadecimal.
    fn text_of(&self, bytes: &[u8], last: &mut Option<(SchemaRef, Option<Transcoder>)>) -> String {
        let framed = Framed::with_header(None, bytes).ok().filter(|it| it.schema != SchemaRef::Id(0));
        let decoded = framed.and_then(|framed| {
            last.take_if(|(schema, _)| *schema != framed.schema);
            let fetch = || {
                (
                    framed.schema,
                    self.platform
                        .services()
                        .registry
                        .schema(framed.schema)
                        .ok()
                        .map(|it| Transcoder::new(it, JsonForm::Plain)),
                )
            };
            last.get_or_insert_with(fetch).1.as_mut()?.decode(&framed).ok()
        });
        let plain = || str::from_utf8(bytes).ok().filter(|it| !it.contains('\0')).map(str::to_owned);
        decoded.or_else(plain).unwrap_or_else(|| {
            ["0x".to_owned()].into_iter().chain(bytes.iter().map(|it| format!("{it:02X}"))).collect()
        })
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
