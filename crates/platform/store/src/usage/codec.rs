//! Encodes and decodes journal records. This module performs no I/O.
//!
//! The layout is `length u32 | crc32 u32 | synced u64 | version u8 | kind u8 | fields`, little endian. `length` and the
//! checksum both cover the bytes after the checksum.
//!
//! `synced` is the length of the segment that was known to be on disk when the record was written. Invalid data before
//! that offset is corruption. Invalid data after it may be a torn write.

mod reader;

use super::billing_details::{BillingDetails, JOURNAL_ORDER};
use super::record::{CallId, IncompleteReason, Intent, SettledAttempt, Status};
use super::request_log::{BINCODE_CONFIG, Decision, LogRecord, encode_log_record};
use reader::RecordReader;

/// The version in which records are written. `reader` reads every earlier version too.
const VERSION: u8 = 10;
const HEADER_LEN: usize = 8;
const LENGTH_MIN: usize = 10;
const LENGTH_MAX: usize = 10 * 1024;
const STRING_MAX: usize = 512;
const GUARDRAIL_MATCH_BYTES_MAX: usize = 4 * 1024;

const KIND_HEADER: u8 = 0;
const KIND_INTENT: u8 = 1;
const KIND_SETTLED: u8 = 2;
const KIND_VOID: u8 = 3;
const KIND_DECISION: u8 = 4;
const KIND_LOG: u8 = 5;

/// A decoded journal record.
#[expect(clippy::large_enum_variant, reason = "one at a time, taken apart at once")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record {
    /// The header, which is the first record of every journal segment file.
    Header { segment: u64, boot_id: String },
    /// The start of an upstream attempt, written just before the request is sent to the provider.
    Intent(Intent),
    /// A completed upstream attempt. It repeats the `Intent` that was written before the attempt, so that a usage
    /// record can be built from this record alone.
    Settled(Intent, SettledAttempt),
    /// Cancels the earlier `Intent` of an attempt that was never sent, so that the attempt gets no usage record.
    Void(CallId),
    /// A bincode-encoded `Decision`, which records why the gateway served or rejected a request.
    Decision(Vec<u8>),
    /// An encoded `LogRecord`, which describes a finished request.
    Log(Vec<u8>),
}

/// The result of decoding one record from the bytes of a journal segment file.
#[expect(clippy::large_enum_variant, reason = "one at a time, taken apart at once")]
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    /// A complete, valid record. `bytes` is its encoded length, and `synced` is how many bytes of the segment were
    /// known to be on disk when the record was written.
    Complete { record: Record, bytes: usize, synced: u64 },
    /// The data is empty or ends in the middle of a record.
    Incomplete,
    /// Invalid data, with a description of the problem.
    Invalid(&'static str),
    /// The record has a format version that is newer than this build supports. Contains that version.
    Newer(u8),
}

/// A record to encode, which borrows its data.
#[derive(Clone, Copy)]
pub(super) enum RecordRef<'a> {
    Header { segment: u64, boot_id: &'a str },
    Intent(&'a Intent),
    Settled(&'a Intent, &'a SettledAttempt),
    Void(CallId),
    Decision(&'a Decision),
    Log { record: &'a LogRecord, is_stored: bool },
}

/// Replaces the content of `buffer` with one encoded journal record. `synced` is how many bytes of the segment are
/// known to be on disk.
pub(super) fn encode(buffer: &mut Vec<u8>, write: RecordRef<'_>, synced: u64) {
    buffer.clear();
    append(buffer, write, synced);
}

/// Appends one encoded journal record to `buffer`. `synced` is how many bytes of the segment are known to be on disk.
pub(super) fn append(buffer: &mut Vec<u8>, write: RecordRef<'_>, synced: u64) {
    let begin = buffer.len();
    buffer.extend_from_slice(&[0; HEADER_LEN]);
    buffer.extend_from_slice(&synced.to_le_bytes());
    buffer.push(VERSION);
    match write {
        RecordRef::Header { segment, boot_id } => {
            buffer.push(KIND_HEADER);
            put(buffer, segment);
            put_string(buffer, boot_id);
        }
        RecordRef::Intent(intent) => {
            buffer.push(KIND_INTENT);
            put_intent(buffer, intent);
        }
        RecordRef::Settled(intent, settled) => {
            buffer.push(KIND_SETTLED);
            put_intent(buffer, intent);
            put_settled(buffer, settled);
            put_guardrail_matches(buffer, settled.guardrail_matches.as_deref().unwrap_or_default());
            put_string(buffer, settled.provider_request_id.as_deref().unwrap_or_default());
            // Zero means that no cost was reported.
            put(buffer, settled.reported_nano_usd.map_or(0, |cost| cost.saturating_add(1)));
            settled.billing_details.iter().for_each(|billed| put_billing_details(buffer, billed));
        }
        RecordRef::Void(call) => {
            buffer.push(KIND_VOID);
            put_call(buffer, call);
        }
        RecordRef::Decision(decision) => {
            buffer.push(KIND_DECISION);
            bincode::encode_into_std_write(decision, buffer, BINCODE_CONFIG)
                .expect("memory takes all that is written to it");
        }
        RecordRef::Log { record, is_stored } => {
            buffer.push(KIND_LOG);
            encode_log_record(buffer, record, is_stored);
        }
    }
    let buffer = &mut buffer[begin..];
    // Strings are truncated, so a record is far smaller than 4 GiB.
    let length = u32::try_from(buffer.len() - HEADER_LEN).unwrap_or(u32::MAX);
    let crc = crc32fast::hash(&buffer[HEADER_LEN..]);
    buffer[..4].copy_from_slice(&length.to_le_bytes());
    buffer[4..HEADER_LEN].copy_from_slice(&crc.to_le_bytes());
}

/// Decodes the record at the start of `bytes`.
pub(super) fn decode(bytes: &[u8]) -> Frame {
    let mut head = RecordReader { rest: bytes, version: VERSION };
    let (Some(length), Some(crc)) = (head.u32(), head.u32()) else { return Frame::Incomplete };
    let length = length as usize;
    if !(LENGTH_MIN..=LENGTH_MAX).contains(&length) {
        return Frame::Invalid("invalid record length");
    }
    let Some(body) = head.take(length) else { return Frame::Incomplete };
    if crc32fast::hash(body) != crc {
        return Frame::Invalid("checksum mismatch");
    }
    let mut fields = RecordReader { rest: body, version: VERSION };
    let (Some(synced), Some(version), Some(kind)) = (fields.u64(), fields.u8(), fields.u8()) else {
        return Frame::Invalid("incomplete record");
    };
    if !(1..=VERSION).contains(&version) {
        return Frame::Newer(version);
    }
    fields.version = version;
    match fields.record(kind) {
        Some(record) if fields.rest.is_empty() => Frame::Complete { record, bytes: HEADER_LEN + length, synced },
        _ => Frame::Invalid("unknown record format"),
    }
}

fn put(buffer: &mut Vec<u8>, value: u64) {
    buffer.extend_from_slice(&value.to_le_bytes());
}

fn put_string(buffer: &mut Vec<u8>, text: &str) {
    let mut end = text.len().min(STRING_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    buffer.extend_from_slice(&(end as u16).to_le_bytes());
    buffer.extend_from_slice(&text.as_bytes()[..end]);
}

/// Appends billing details to `buffer` as two groups of numbers (see `JOURNAL_ORDER`), followed by the `words` text.
/// The second group is omitted if all its numbers are zero and `words` is empty.
fn put_billing_details(buffer: &mut Vec<u8>, BillingDetails { numbers, words }: &BillingDetails) {
    for (nth, indexes) in JOURNAL_ORDER.into_iter().enumerate() {
        let numbers = indexes.iter().map(|index| numbers[*index]);
        let set = numbers.clone().enumerate().fold(0u16, |set, (bit, number)| set | u16::from(number > 0) << bit);
        if nth == 0 || set != 0 || !words.is_empty() {
            buffer.extend_from_slice(&set.to_le_bytes());
            buffer.extend(numbers.filter(|number| *number > 0).flat_map(u32::to_le_bytes));
        }
    }
    // The words end the record. A usage has few sub-requests with short names, so they take less than 2 KiB.
    buffer.extend_from_slice(words.as_bytes());
}

/// Appends a space-separated list of guardrail matches to `buffer`. A list longer than `GUARDRAIL_MATCH_BYTES_MAX` is
/// truncated after the last match that fits.
fn put_guardrail_matches(buffer: &mut Vec<u8>, text: &str) {
    let end = match text.as_bytes().get(..=GUARDRAIL_MATCH_BYTES_MAX) {
        Some(start) => start.iter().rposition(|&byte| byte == b' ').unwrap_or(0),
        None => text.len(),
    };
    buffer.extend_from_slice(&(end as u16).to_le_bytes());
    buffer.extend_from_slice(&text.as_bytes()[..end]);
}

fn put_id(buffer: &mut Vec<u8>, id: Option<[u8; 16]>) {
    buffer.push(id.is_some().into());
    buffer.extend_from_slice(id.as_ref().map_or(&[], |id| &id[..]));
}

fn put_call(buffer: &mut Vec<u8>, call: CallId) {
    buffer.extend_from_slice(&call.request.0);
    buffer.push(call.attempt);
}

fn put_intent(buffer: &mut Vec<u8>, intent: &Intent) {
    put_call(buffer, intent.call);
    put(buffer, intent.incarnation.0);
    put(buffer, intent.reservation);
    put_string(buffer, &intent.pool);
    put_string(buffer, &intent.model);
    put_string(buffer, &intent.target);
    buffer.extend_from_slice(&intent.key_id.0);
    put_id(buffer, intent.user.map(|id| id.0));
    put_id(buffer, intent.team.map(|id| id.0));
    buffer.push(intent.priority.0);
    put(buffer, intent.tokens_reserved);
    put(buffer, intent.started_wall_us);
    put(buffer, intent.epoch.0);
    put(buffer, intent.spent);
    put(buffer, intent.cost_reserved_nano_usd);
    put(buffer, intent.counted.windows.day);
    put(buffer, intent.counted.windows.month);
    put(buffer, intent.counted.quotas);
    put_id(buffer, intent.session);
    put_string(buffer, intent.tag.as_deref().unwrap_or_default());
    put(buffer, intent.counted.windows.quarter);
    buffer.push(u8::from(intent.served.is_some()));
    if let Some(served) = &intent.served {
        put_string(buffer, &served.model);
        put_string(buffer, &served.upstream_model);
        buffer.extend([served.via_alias, served.has_fallback_price].map(u8::from));
    }
    buffer.push(intent.counted.listed_teams().count() as u8);
    for ancestor in intent.counted.listed_teams() {
        buffer.extend_from_slice(&ancestor.team.0);
        buffer.extend_from_slice(&ancestor.kinds.to_le_bytes());
    }
}

/// The reasons why an attempt's recorded cost can be incomplete, with `None` for a complete cost. The journal stores a
/// reason as its index in this array, in the bits of the flags byte above the `streamed` bit.
const INCOMPLETE: [Option<IncompleteReason>; 4] =
    [None, Some(IncompleteReason::Unpriced), Some(IncompleteReason::Estimated), Some(IncompleteReason::Implausible)];

fn flags(settled: &SettledAttempt) -> u8 {
    let reason = INCOMPLETE.iter().position(|reason| *reason == settled.incomplete).unwrap_or(0);
    (reason as u8) << 1 | u8::from(settled.streamed)
}

fn put_settled(buffer: &mut Vec<u8>, settled: &SettledAttempt) {
    buffer.push(match settled.status {
        Status::Ok => 0,
        Status::Cut => 1,
        Status::Lost => 2,
    });
    put(buffer, settled.prompt_tokens);
    put(buffer, settled.completion_tokens);
    put(buffer, settled.charged_tokens);
    buffer.extend_from_slice(&settled.http_status.to_le_bytes());
    buffer.push(flags(settled));
    put(buffer, settled.latency_us);
    put(buffer, settled.wait_us);
    put(buffer, settled.cost_nano_usd);
}

#[cfg(test)]
mod tests {
    use super::super::request_log::tests::refused;
    use super::super::tests::{intent, settled};
    use super::*;
    use ledger::model::CountedQuotas;
    use ledger::model::TeamId;
    use ledger::model::UserId;
    use ledger::model::{Epoch, Windows};
    use std::collections::BTreeSet;

    #[test]
    fn chat_terms_keep_the_encoding_from_before_endpoint_types() {
        let chat: &[u8] = &[0b1, 0b100, 7, 0, 0, 0, 2, 0, 0, 0];
        let drawn: &[u8] = &[0, 0, 0b100, 0, 3, 0, 0, 0];
        for (said, bytes) in [("cached=7 class=flex", chat), ("images=3", drawn)] {
            let billed = BillingDetails::parse(said).unwrap();
            let mut written = Vec::new();
            put_billing_details(&mut written, &billed);
            assert_eq!(written, bytes);
            assert_eq!(RecordReader { rest: bytes, version: 8 }.billing_details(), Some(billed));
        }
    }

    fn samples() -> Vec<Record> {
        let mut full = intent(7);
        full.user = Some(UserId([2; 16]));
        full.team = Some(TeamId([3; 16]));
        full.reservation = 9;
        full.epoch = Epoch(4);
        full.spent = 1_234;
        full.cost_reserved_nano_usd = 11;
        full.counted = CountedQuotas {
            windows: Windows { day: 20_000, month: 680, quarter: 0 },
            quotas: 0x0fff,
            ..CountedQuotas::default()
        };
        let mut many = full.clone();
        many.counted.quotas = 1 << 60;
        let mut of_session = full.clone();
        of_session.session = Some([4; 16]);
        let unsure = |reason| SettledAttempt { incomplete: Some(reason), ..settled(6) };
        let found = SettledAttempt { guardrail_matches: Some("card=monitor:1 email=redact:2".into()), ..settled(8) };
        let (model, upstream_model) = ("large".into(), "acme-9".into());
        let served = crate::usage::ServedAs { model, upstream_model, via_alias: true, has_fallback_price: false };
        let mut served = Intent { served: Some(served), ..full.clone() };
        served.counted.list_team(ledger::model::TeamQuotas { team: TeamId([4; 16]), kinds: 0x4008 });
        let tagged = Intent { tag: Some("größer".into()), ..full.clone() };
        let mut of_hour = full.clone();
        of_hour.counted.windows.quarter = 1_992_763;
        let named =
            SettledAttempt { provider_request_id: Some("req_011CSHoEeqs5C35K2UUqR7Fy".into()), ..found.clone() };
        vec![
            Record::Intent(tagged.clone()),
            Record::Intent(of_hour),
            Record::Settled(
                tagged.clone(),
                SettledAttempt { billing_details: BillingDetails::parse("cached=7 class=flex"), ..settled(9) },
            ),
            Record::Settled(
                tagged.clone(),
                SettledAttempt { billing_details: BillingDetails::parse("cached=7 sub_call=m,1,2,3"), ..settled(9) },
            ),
            Record::Settled(tagged.clone(), settled(9)),
            Record::Settled(tagged.clone(), named),
            Record::Settled(tagged, found.clone()),
            Record::Settled(many, unsure(IncompleteReason::Unpriced)),
            Record::Header { segment: 3, boot_id: "boot".into() },
            Record::Intent(intent(1)),
            Record::Void(intent(3).call),
            Record::Intent(full.clone()),
            Record::Settled(full, settled(5)),
            Record::Intent(of_session.clone()),
            Record::Intent(served.clone()),
            Record::Settled(served.clone(), settled(1)),
            Record::Settled(served, SettledAttempt { reported_nano_usd: Some(0), ..settled(1) }),
            Record::Settled(of_session, SettledAttempt { streamed: true, ..unsure(IncompleteReason::Implausible) }),
            Record::Settled(intent(4), unsure(IncompleteReason::Estimated)),
            Record::Settled(intent(2), SettledAttempt { status: Status::Lost, streamed: true, ..settled(u64::MAX) }),
            Record::Settled(intent(8), found),
            Record::Decision(bincode::encode_to_vec(refused(1, 7), BINCODE_CONFIG).unwrap()),
        ]
    }

    fn bytes_of(record: &Record) -> Vec<u8> {
        written(record, 77)
    }

    fn written(record: &Record, synced: u64) -> Vec<u8> {
        let mut buffer = vec![1, 2, 3];
        let write = match record {
            Record::Header { segment, boot_id } => RecordRef::Header { segment: *segment, boot_id },
            Record::Intent(intent) => RecordRef::Intent(intent),
            Record::Settled(intent, settled) => RecordRef::Settled(intent, settled),
            Record::Void(call) => RecordRef::Void(*call),
            Record::Decision(bytes) => {
                RecordRef::Decision(&bincode::decode_from_slice(bytes, BINCODE_CONFIG).unwrap().0)
            }
            Record::Log(_) => unreachable!("`request_log/tests.rs` tests these records"),
        };
        encode(&mut buffer, write, synced);
        buffer
    }

    #[test]
    fn journals_from_earlier_builds_are_fully_decoded() {
        let mut versions = BTreeSet::new();
        for stored in support::StorageFixture::all().unwrap() {
            let dir = tempfile::tempdir().unwrap();
            stored.unpack(dir.path()).unwrap();
            let mut ended = 0;
            let mut begun = 0;
            for segment in ["usage-000000000001.journal", "usage-000000000002.journal"] {
                let bytes = std::fs::read(dir.path().join("usage").join(segment)).unwrap();
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    let Frame::Complete { record, bytes, synced } = decode(rest) else { panic!("{:?}", decode(rest)) };
                    versions.insert(rest[HEADER_LEN + 8]);
                    if !matches!(record, Record::Log(_)) {
                        let Frame::Complete { record: again, .. } = decode(&written(&record, synced)) else {
                            panic!("{record:?}")
                        };
                        assert_eq!(again, record);
                    }
                    ended += usize::from(matches!(record, Record::Settled(..)));
                    begun += usize::from(matches!(record, Record::Intent(_)));
                    rest = &rest[bytes..];
                }
            }
            assert!(begun > 90 && ended >= 95, "{begun} {ended}");
        }
        assert_eq!(versions, [3, 4, 5, 6, 7, 8, 9, 10].into(), "the versions that releases write");
    }

    #[test]
    fn records_round_trip() {
        for record in samples() {
            let bytes = bytes_of(&record);
            assert_eq!(bytes[HEADER_LEN + 8], 10, "a rollback to 0.3.0 must be able to read the record");
            let whole = Frame::Complete { record, bytes: bytes.len(), synced: 77 };
            assert_eq!(decode(&bytes), whole);
            let more = [&bytes[..], &[9; 40]].concat();
            assert_eq!(decode(&more), whole);
        }
    }

    #[test]
    fn a_truncated_record_is_incomplete_and_a_flipped_bit_is_corruption() {
        for record in samples() {
            let bytes = bytes_of(&record);
            for end in 0..bytes.len() {
                assert_eq!(decode(&bytes[..end]), Frame::Incomplete, "{end}");
            }
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(matches!(decode(&flipped), Frame::Invalid(_) | Frame::Incomplete), "bit {bit}");
            }
        }
    }

    #[test]
    fn a_newer_version_is_distinguished_from_corruption() {
        let mut bytes = bytes_of(&samples()[6]);
        set_version(&mut bytes, VERSION + 1);
        assert_eq!(decode(&bytes), Frame::Newer(VERSION + 1));
    }

    #[test]
    fn records_of_versions_before_the_first_release_are_read() {
        let record = Record::Settled(intent(1), SettledAttempt { cost_nano_usd: 0, ..settled(5) });
        for (version, added) in [(2, MONEY), (1, MONEY + LEASE)] {
            let mut bytes = bytes_of(&record);
            // The cost, the guardrail matches, the provider request ID and the reported cost.
            bytes.truncate(bytes.len() - 8 - 2 - 2 - 8);
            let at = bytes.len() - SETTLED;
            bytes.drain(at - LATER - added..at);
            let length = u32::try_from(bytes.len() - HEADER_LEN).unwrap();
            bytes[..4].copy_from_slice(&length.to_le_bytes());
            set_version(&mut bytes, version);
            assert_eq!(
                decode(&bytes),
                Frame::Complete { record: record.clone(), bytes: bytes.len(), synced: 77 },
                "{version}"
            );
        }
    }

    /// The size of a settlement in version 1. The following constants are the bytes added to an intent in version 2, in
    /// version 3 and later.
    const SETTLED: usize = 1 + 3 * 8 + 2 + 1 + 2 * 8;
    const LEASE: usize = 2 * 8;
    const MONEY: usize = 3 * 8 + 2;
    const LATER: usize = 6 + 1 + 2 + 8 + 2;

    fn set_version(bytes: &mut [u8], version: u8) {
        bytes[HEADER_LEN + 8] = version;
        let crc = crc32fast::hash(&bytes[HEADER_LEN..]);
        bytes[4..HEADER_LEN].copy_from_slice(&crc.to_le_bytes());
    }

    #[test]
    fn findings_that_do_not_fit_are_omitted_entirely() {
        let text = (0..400).map(|rule| format!("rule_{rule:03}=monitor:1")).collect::<Vec<_>>().join(" ");
        let found = SettledAttempt { guardrail_matches: Some(text.as_str().into()), ..settled(1) };
        let Frame::Complete { record: Record::Settled(_, read), .. } =
            decode(&bytes_of(&Record::Settled(intent(1), found)))
        else {
            panic!("not an end")
        };
        // 4 KiB holds 215 matches, separated by spaces.
        assert_eq!(read.guardrail_matches.as_deref(), Some(&text[..215 * 19 - 1]));
    }

    #[test]
    fn a_long_name_is_truncated_at_a_character_boundary() {
        let mut long = intent(1);
        long.model = "\u{20ac}".repeat(100_000).into();
        let Frame::Complete { record: Record::Intent(read), .. } = decode(&bytes_of(&Record::Intent(long))) else {
            panic!("not an intent")
        };
        assert_eq!(&*read.model, "\u{20ac}".repeat(STRING_MAX / 3));
    }
}
