//! Avro's object container files.
//!
//! Source: the Avro 1.12 specification, "Object Container Files".

use std::io::{self, Write};
use std::sync::Arc;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use highwater_connect_api::Result;
use highwater_connect_api::model::{Schema, Value};
use highwater_formats::SchemaType;
use highwater_formats::connect::{Encoding, Options};

/// A block ends with the row that takes it past this size.
const BLOCK_BYTES: usize = 256 << 10;

/// `avro.codec`.
#[derive(Clone, Copy)]
pub(super) enum Codec {
    Null,
    Deflate,
    Snappy,
    Zstandard,
}

/// How the rows of one schema are written.
pub(crate) struct Plan {
    encoding: Encoding,
    schema_text: String,
    codec: Codec,
}

/// The rows of one file.
pub(crate) struct Blocks {
    plan: Arc<Plan>,
    rows: Vec<u8>,
    /// The number of rows of each block, and where it starts.
    blocks: Vec<(usize, usize)>,
}

impl Codec {
    pub(super) fn named(name: &str) -> Self {
        [Self::Deflate, Self::Snappy, Self::Zstandard]
            .into_iter()
            .find(|codec| codec.name() == name)
            .unwrap_or(Self::Null)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Deflate => "deflate",
            Self::Snappy => "snappy",
            Self::Zstandard => "zstandard",
        }
    }

    fn compress(self, block: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Self::Null => Ok(block.to_vec()),
            Self::Deflate => {
                let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(block)?;
                encoder.finish()
            }
            Self::Snappy => {
                let mut compressed = snap::raw::Encoder::new().compress_vec(block)?;
                compressed.extend(crc32fast::hash(block).to_be_bytes());
                Ok(compressed)
            }
            Self::Zstandard => zstd::bulk::compress(block, zstd::DEFAULT_COMPRESSION_LEVEL),
        }
    }
}

impl Plan {
    pub(super) fn new(schema: &Schema, codec: Codec) -> Result<Self> {
        let encoding = Encoding::derive(SchemaType::Avro, schema, Options::default())?;
        Ok(Self { schema_text: encoding.target().canonical(), encoding, codec })
    }
}

impl Blocks {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        Self { plan, rows: Vec::new(), blocks: Vec::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn push(&mut self, row: &Value) -> Result<()> {
        let end = self.rows.len();
        if let Err(error) = self.plan.encoding.encode(row, &mut self.rows) {
            self.rows.truncate(end);
            return Err(error.into());
        }

        match self.blocks.last_mut() {
            Some((count, start)) if end - *start < BLOCK_BYTES => *count += 1,
            _ => self.blocks.push((1, end)),
        }
        Ok(())
    }

    pub(super) fn finish(self) -> io::Result<Vec<u8>> {
        let marker: [u8; 16] = crate::random();
        let metadata = [("avro.schema", self.plan.schema_text.as_str()), ("avro.codec", self.plan.codec.name())];

        let mut file = b"Obj\x01".to_vec();
        write_count(metadata.len(), &mut file);
        for (key, value) in metadata {
            write_bytes(key.as_bytes(), &mut file);
            write_bytes(value.as_bytes(), &mut file);
        }
        write_count(0, &mut file);
        file.extend(marker);

        let ends = self.blocks.iter().skip(1).map(|&(_, start)| start).chain([self.rows.len()]);
        for (&(count, start), end) in self.blocks.iter().zip(ends) {
            write_count(count, &mut file);
            write_bytes(&self.plan.codec.compress(&self.rows[start..end])?, &mut file);
            file.extend(marker);
        }
        Ok(file)
    }
}

/// Writes Avro's `long`, whose zigzag encoding doubles a number that is not negative.
fn write_count(count: usize, out: &mut Vec<u8>) {
    let mut rest = count * 2;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}
