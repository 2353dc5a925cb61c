//! Consumer lag, as the metrics, the command line, the REST proxy and the console define it.

/// A special timestamp of ListOffsets that is Highwater's own. It asks for the *records end*: the offset from which a
/// partition has only transaction markers and aborted records, up to its high watermark.
///
/// The response repeats the timestamp, which tells it from that of a broker that has searched for a time.
pub const RECORDS_END: i64 = -1001;

/// The distance from a group's position to the high watermark, or 0 if no record is left to read.
///
/// The position is the committed offset. Without one it is the log start offset, since no broker knows where the
/// consumers have begun.
///
/// Many consumers commit the offset after their last record, and so never pass a trailing marker.
pub fn records(position: i64, high_watermark: i64, records_end: Option<i64>) -> i64 {
    if records_end.is_some_and(|end| position >= end) {
        return 0;
    }
    high_watermark.saturating_sub(position).max(0)
}
