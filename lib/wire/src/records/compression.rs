//! The codecs of record batches.

use std::io::{self, BufRead, BufReader, Read, Write};

use zstd::zstd_safe::{CCtx, CParameter, DCtx, find_frame_compressed_size};

use super::record::Fault;
use super::{BatchError, BatchHeader, crc32c};

/// How the records of a batch are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compression {
    /// Not at all.
    #[default]
    None,
    /// gzip.
    Gzip,
    /// Snappy, in the blocks of snappy-java.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// Every codec, in the order of their ids.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec with this id in a batch's attributes.
    pub fn from_id(id: i16) -> Option<Self> {
        Self::ALL.get(usize::try_from(id).ok()?).copied()
    }

    /// The codec's id in a batch's attributes.
    pub fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    /// The codec's name in configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// Codec contexts that are reused from batch to batch. Code that reads or writes many batches should keep one.
///
/// The contexts of gzip and Zstandard are large, and creating one for Zstandard queries the processor's features, which
/// can take tens of microseconds on a virtual machine.
#[derive(Default)]
pub struct Codecs {
    pub(super) decoder: Option<DCtx<'static>>,
    pub(super) encoders: Encoders,
}

/// The contexts of the compressors.
#[derive(Default)]
pub(super) struct Encoders {
    zstd: Option<CCtx<'static>>,
    gzip: Option<GzipEncoder>,
}

/// An encoder that writes gzip, and its level.
struct GzipEncoder {
    level: flate2::Compression,
    encoder: flate2::write::ZlibEncoder<LimitedWriter>,
}

impl std::fmt::Debug for Codecs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Codecs").finish_non_exhaustive()
    }
}

/// Bytes that a decompressor holds ready.
const BUFFER_BYTES: usize = 32 * 1024;

/// Bytes that one block of framed snappy holds before compression, as in snappy-java.
const SNAPPY_BLOCK_BYTES: usize = 32 * 1024;

/// How many bytes one byte of snappy can stand for: a three-byte copy yields 64.
const SNAPPY_RATIO_MAX: usize = 22;

/// What starts the framing of snappy-java: a magic number, its version, the oldest version that can read it.
const SNAPPY_JAVA_HEADER: [u8; 16] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1];

/// Reads what `bytes` decompress to, failing with [`io::ErrorKind::FileTooLarge`] after `limit` bytes.
pub(super) fn decompressor<'a>(
    context: &'a mut Option<DCtx<'static>>,
    codec: Compression,
    bytes: &'a [u8],
    limit: u64,
) -> Box<dyn BufRead + 'a> {
    let reader: Box<dyn Read + 'a> = match codec {
        Compression::None => Box::new(bytes),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(bytes)),
        Compression::Snappy => Box::new(SnappyReader::new(bytes, limit)),
        Compression::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(bytes)),
        Compression::Zstd if has_legacy_frame(bytes) => Box::new(LegacyZstd),
        Compression::Zstd => {
            Box::new(zstd::stream::read::Decoder::with_context(bytes, context.get_or_insert_with(DCtx::create)))
        }
    };
    Box::new(BufReader::with_capacity(BUFFER_BYTES, Limited { reader, left: limit }))
}

/// Whether a frame is of zstd 0.1 to 0.7, which consumers may be unable to read. The library has those decoders only
/// because a dependency of Connect turns them on for the whole workspace.
fn has_legacy_frame(mut frames: &[u8]) -> bool {
    while !matches!(frames, [0xfd, 0x2f, 0xb5, 0x1e, ..] | [0x22..=0x27, 0xb5, 0x2f, 0xfd, ..]) {
        // The decoder reports a malformed frame, and reads nothing after it.
        let Ok(len @ 1..) = find_frame_compressed_size(frames) else { return false };
        frames = frames.get(len..).unwrap_or_default();
    }
    true
}

/// Fails every read.
struct LegacyZstd;

impl Read for LegacyZstd {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::new(io::ErrorKind::InvalidData, "a frame is older than zstd 0.8"))
    }
}

/// Passes on at most `left` bytes; one more is an error, not an end.
struct Limited<R> {
    reader: R,
    left: u64,
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.reader.read(out)?;
        self.left = self.left.checked_sub(read as u64).ok_or(io::ErrorKind::FileTooLarge)?;
        Ok(read)
    }
}

/// Reads snappy in the framing of snappy-java, or as one raw block, which other clients send.
struct SnappyReader<'a> {
    rest: &'a [u8],
    framed: bool,
    block: Vec<u8>,
    taken: usize,
    limit: u64,
}

impl<'a> SnappyReader<'a> {
    fn new(bytes: &'a [u8], limit: u64) -> Self {
        let framed = bytes.len() >= SNAPPY_JAVA_HEADER.len() && bytes.starts_with(&SNAPPY_JAVA_HEADER[..8]);
        let rest = if framed { &bytes[SNAPPY_JAVA_HEADER.len()..] } else { bytes };
        Self { rest, framed, block: Vec::new(), taken: 0, limit }
    }

    fn next_block(&mut self) -> io::Result<()> {
        let compressed = if self.framed { self.next_framed()? } else { std::mem::take(&mut self.rest) };
        let len = snap::raw::decompress_len(compressed)?;
        // The block says itself how long it will be, so what it cannot reach is not allocated.
        if len as u64 > self.limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if len > compressed.len().saturating_mul(SNAPPY_RATIO_MAX) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a snappy block is shorter than it claims"));
        }
        self.block.resize(len, 0);
        self.taken = 0;
        snap::raw::Decoder::new().decompress(compressed, &mut self.block)?;
        Ok(())
    }

    fn next_framed(&mut self) -> io::Result<&'a [u8]> {
        let (len, rest) = self.rest.split_first_chunk::<4>().ok_or(io::ErrorKind::UnexpectedEof)?;
        let len = usize::try_from(u32::from_be_bytes(*len)).map_err(|_| io::ErrorKind::UnexpectedEof)?;
        let (block, rest) = rest.split_at_checked(len).ok_or(io::ErrorKind::UnexpectedEof)?;
        self.rest = rest;
        Ok(block)
    }
}

impl Read for SnappyReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.block.len() {
            if self.rest.is_empty() {
                return Ok(0);
            }
            self.next_block()?;
        }
        let count = out.len().min(self.block.len() - self.taken);
        out[..count].copy_from_slice(&self.block[self.taken..self.taken + count]);
        self.taken += count;
        Ok(count)
    }
}

/// Collects at most `left` bytes; one more is an error.
#[derive(Default)]
struct LimitedWriter {
    out: Vec<u8>,
    left: usize,
}

impl Write for LimitedWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.left = self.left.checked_sub(bytes.len()).ok_or(io::ErrorKind::FileTooLarge)?;
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl GzipEncoder {
    /// Bits of the largest window that gzip has.
    const WINDOW_BITS: u8 = 15;

    fn new(level: flate2::Compression) -> Self {
        let compress = flate2::Compress::new_gzip(level, Self::WINDOW_BITS);
        Self { level, encoder: flate2::write::ZlibEncoder::new_with_compress(LimitedWriter::default(), compress) }
    }

    /// After an error it is of no more use.
    fn compress(&mut self, source: &mut impl Read, out: LimitedWriter) -> io::Result<LimitedWriter> {
        *self.encoder.get_mut() = out;
        io::copy(source, &mut self.encoder)?;
        self.encoder.reset(LimitedWriter::default())
    }
}

/// Appends the compressed content of `source` to `out`, at most `limit` bytes of it.
///
/// Given the source's `size`, a codec allocates no larger tables than it needs. `level` is on the codec's own scale,
/// and `None` is its default. LZ4 has one level here: its crate has no slower search.
pub(super) fn compress(
    encoders: &mut Encoders,
    codec: Compression,
    level: Option<i32>,
    source: &mut impl Read,
    size: Option<usize>,
    out: Vec<u8>,
    limit: usize,
) -> io::Result<Vec<u8>> {
    let mut out = LimitedWriter { out, left: limit };
    let out = match codec {
        Compression::None => {
            io::copy(source, &mut out)?;
            out
        }
        Compression::Gzip => {
            let level = level.and_then(|level| u32::try_from(level).ok());
            let level = level.map_or_else(flate2::Compression::default, |level| flate2::Compression::new(level.min(9)));
            let known = encoders.gzip.take().filter(|known| known.level == level);
            let mut encoder = known.unwrap_or_else(|| GzipEncoder::new(level));
            let out = encoder.compress(source, out)?;
            encoders.gzip = Some(encoder);
            out
        }
        Compression::Snappy => {
            compress_snappy(source, &mut out)?;
            out
        }
        Compression::Lz4 => {
            let info = lz4_flex::frame::FrameInfo::new()
                .block_size(lz4_flex::frame::BlockSize::Max64KB)
                .block_mode(lz4_flex::frame::BlockMode::Independent);
            let mut encoder = lz4_flex::frame::FrameEncoder::with_frame_info(info, out);
            io::copy(source, &mut encoder)?;
            encoder.finish()?
        }
        Compression::Zstd => {
            let context = encoders.zstd.get_or_insert_with(CCtx::create);
            let mut encoder = zstd::stream::write::Encoder::with_context(out, context);
            let level = level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL);
            encoder.set_parameter(CParameter::CompressionLevel(level))?;
            encoder.set_pledged_src_size(size.map(|size| size as u64))?;
            io::copy(source, &mut encoder)?;
            encoder.finish()?
        }
    };
    Ok(out.out)
}

fn compress_snappy(source: &mut impl Read, out: &mut impl Write) -> io::Result<()> {
    out.write_all(&SNAPPY_JAVA_HEADER)?;
    let mut encoder = snap::raw::Encoder::new();
    let (mut plain, mut compressed) = (Vec::new(), Vec::new());
    loop {
        plain.clear();
        source.by_ref().take(SNAPPY_BLOCK_BYTES as u64).read_to_end(&mut plain)?;
        if plain.is_empty() {
            return Ok(());
        }
        compressed.resize(snap::raw::max_compress_len(plain.len()), 0);
        let len = encoder.compress(&plain, &mut compressed)?;
        out.write_all(&u32::try_from(len).expect("a block is small").to_be_bytes())?;
        out.write_all(&compressed[..len])?;
    }
}

/// Recompresses one whole batch with another codec (`compression.type`). Only the header fields that depend on the
/// codec change.
///
/// # Errors
/// Invalid compressed bytes; [`BatchError::TooLarge`] if the records exceed `limit` bytes before compression, or the
/// new batch exceeds `batch_bytes_max` after it.
pub fn recompress(
    codecs: &mut Codecs,
    batch: &[u8],
    codec: Compression,
    level: Option<i32>,
    limit: u64,
    batch_bytes_max: usize,
) -> Result<Vec<u8>, BatchError> {
    let mut header = BatchHeader::parse(batch)?;
    let (have, need) = (batch.len(), header.size_in_bytes());
    let body = batch.get(BatchHeader::LEN..need).ok_or(BatchError::Truncated { have, need })?;
    let mut source = decompressor(&mut codecs.decoder, header.compression()?, body, limit);
    let out = vec![0; BatchHeader::LEN];
    let out_max = batch_bytes_max.min(i32::MAX as usize).saturating_sub(BatchHeader::LEN);
    let mut out = compress(&mut codecs.encoders, codec, level, &mut source, None, out, out_max)
        .map_err(|error| Fault::from(error).into_error(0, limit.min(batch_bytes_max as u64)))?;
    header.set_compression(codec);
    seal(&mut out, header);
    Ok(out)
}

/// Writes the header in front of the records in `batch`, with the length and checksum that they have.
pub(super) fn seal(batch: &mut [u8], mut header: BatchHeader) {
    header.batch_length = i32::try_from(batch.len() - BatchHeader::LENGTH_END).expect("batches stay below 2 GiB");
    let (front, records) = batch.split_at_mut(BatchHeader::LEN);
    header.crc = crc32c(&[&header.to_bytes()[BatchHeader::CHECKSUMMED_FROM..], records]);
    front.copy_from_slice(&header.to_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_legacy_frame_of_zstd_is_rejected() {
        let legacy = [0x27, 0xb5, 0x2f, 0xfd, 0, 0, 0x40, 0, 1, b'x', 0xc0, 0, 0];
        let current = zstd::bulk::compress(b"x", 1).unwrap();
        let read = |bytes: &[u8]| decompressor(&mut None, Compression::Zstd, bytes, 9).read_to_end(&mut Vec::new());

        assert_eq!(zstd::decode_all(&legacy[..]).unwrap(), b"x", "without these decoders, the check can go");
        assert_eq!(read(&current.repeat(2)).unwrap(), 2);
        assert!(read(&legacy).is_err());
        assert!(read(&[&current[..], &legacy].concat()).is_err());
    }
}
