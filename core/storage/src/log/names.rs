//! The names of a log's files.

use highwater_base::ids::Offset;

use crate::disk::LogPath;

/// Where the log starts, when that is not where its first segment does.
pub(super) const START: &str = "log-start-offset";
/// Where the log was created, and the producers' state there, if it was created with one.
pub(super) const INITIAL_PRODUCERS: &str = "initial-producers";
/// What recovery need not read again.
pub(super) const CHECKPOINT: &str = "checkpoint";
/// Where the log ends, while it recycles segments.
pub(super) const END: &str = "log-end";
/// From where on every tombstone is there, where compaction has dropped some.
pub(super) const TOMBSTONES: &str = "tombstones-from";
/// The first offset of each leader epoch, as earlier versions wrote it beside their checkpoints.
pub(super) const LEADER_EPOCHS: &str = "leader-epoch-checkpoint";

/// How often the batches of a segment were rewritten by compaction. Each generation has files of its own, so that the
/// checkpoint, which names the one that counts, changes all of them at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Generation(pub u32);

impl Generation {
    /// As the batches came.
    pub const ORIGINAL: Self = Self(0);
}

/// The batches of the segment that begins at `base`.
pub(super) fn log(dir: &LogPath, base: Offset, generation: Generation) -> LogPath {
    segment_file(dir, base, generation, "log")
}

/// The index of the segment that begins at `base`.
pub(super) fn index(dir: &LogPath, base: Offset, generation: Generation) -> LogPath {
    segment_file(dir, base, generation, "index")
}

fn segment_file(dir: &LogPath, base: Offset, generation: Generation, extension: &str) -> LogPath {
    let name = match generation {
        Generation::ORIGINAL => format!("{:020}.{extension}", base.0),
        Generation(rewritten) => format!("{:020}.{rewritten}.{extension}", base.0),
    };
    dir.join(&name)
}

/// The producers' state before `offset`.
pub(super) fn snapshot(dir: &LogPath, offset: Offset) -> LogPath {
    dir.join(&format!("{offset:020}.snapshot", offset = offset.0))
}

/// The file of the deleted segment that began at `base`, kept for reuse.
pub(super) fn spare(dir: &LogPath, base: Offset) -> LogPath {
    segment_file(dir, base, Generation::ORIGINAL, "spare")
}

/// What a file in a log's directory is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A segment's batches.
    Log(Offset, Generation),
    /// A segment's index.
    Index(Offset, Generation),
    /// A snapshot of the producers' state.
    Snapshot(Offset),
    /// A deleted segment's file, kept for reuse.
    Spare,
    /// The leader epochs, as earlier versions wrote them.
    LeaderEpochs,
    /// Anything else.
    Other,
}

/// Reads a file's name.
pub(super) fn parse(name: &str) -> Kind {
    if name == LEADER_EPOCHS {
        return Kind::LeaderEpochs;
    }
    let Some((number, rest)) = name.split_once('.') else { return Kind::Other };
    let is_canonical = |text: &str| text.bytes().all(|digit| digit.is_ascii_digit()) && !text.is_empty();
    let Some(offset) = number.parse().ok().filter(|_| number.len() == 20 && is_canonical(number)) else {
        return Kind::Other;
    };
    let (generation, extension) = rest.split_once('.').unwrap_or(("0", rest));
    let is_rewritten = rest.contains('.');
    let generation = generation.parse().ok().filter(|&number: &u32| {
        is_canonical(generation) && (number > 0) == is_rewritten && !(is_rewritten && generation.starts_with('0'))
    });
    match (generation.map(Generation), extension) {
        (Some(generation), "log") => Kind::Log(Offset(offset), generation),
        (Some(generation), "index") => Kind::Index(Offset(offset), generation),
        (Some(Generation::ORIGINAL), "snapshot") => Kind::Snapshot(Offset(offset)),
        (Some(Generation::ORIGINAL), "spare") => Kind::Spare,
        _ => Kind::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_it_is_written_and_no_other_is() {
        let dir = LogPath::root();
        for (base, generation) in [(0, 0), (7, 1), (i64::MAX, u32::MAX)] {
            let (base, generation) = (Offset(base), Generation(generation));
            assert_eq!(parse(log(&dir, base, generation).name()), Kind::Log(base, generation));
            assert_eq!(parse(index(&dir, base, generation).name()), Kind::Index(base, generation));
        }
        assert_eq!(parse(snapshot(&dir, Offset(3)).name()), Kind::Snapshot(Offset(3)));
        for name in [
            "0.log",
            "log",
            ".log",
            "1.2.log",
            "+1.log",
            "01.log",
            "0.snapshot",
            "1.snapshot",
            "x.log",
            "99999999999.log",
        ] {
            let name = if name.starts_with('l') { name.to_owned() } else { format!("{:020}.{name}", 5) };
            assert_eq!(parse(&name), Kind::Other, "{name}");
        }
    }
}
