//! Reads the duration of an audio file from its header. Supports WAV, MP3, MP4, AAC, FLAC, Ogg and `WebM`.
//!
//! If the duration is missing or implausible, it is estimated from the file size.

use lofty::config::ParseOptions;
use lofty::file::{AudioFile, FileType, TaggedFileExt};
use lofty::probe::Probe;
use matroska_demuxer::{Frame, MatroskaFile};
use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The data rate, in bytes per millisecond, that is assumed for an audio file whose duration cannot be read. It equals
/// 16 kbit/s, the lowest common bitrate for speech.
const BYTES_PER_MS_MIN: u64 = 2;

/// The highest plausible data rate of lossy audio such as MP3 and AAC, in bytes per millisecond. It equals 640 kbit/s.
///
/// Other formats use `BYTES_PER_MS_MAX`, which corresponds to two 32-bit channels at 192 kHz. Videos also stay below
/// that rate.
const LOSSY_BYTES_PER_MS_MAX: u64 = 80;
const BYTES_PER_MS_MAX: u64 = 1_536;

/// The allowance for non-audio data in an audio file, such as cover art, in bytes. It is added to the largest plausible
/// file size when the declared duration is checked against the actual size.
const OTHER_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of reads that the audio metadata parsers may make on one file. `READ_BYTES_MAX` limits the size
/// of each read.
///
/// These limits are needed because a header can point to itself or declare a title as large as the file.
const READS_MAX: u32 = 400_000;
const READ_BYTES_MAX: usize = 16 << 20;

/// The maximum size of a `WebM` file whose frames are scanned when its header has no duration.
const SCANNED_BYTES_MAX: u64 = 32 << 20;

/// The maximum duration of one audio frame, in milliseconds. It is the duration of the longest Opus packet. Source: RFC
/// 6716, 3.2.5.
const FRAME_MS_MAX: f64 = 120.0;

/// Returns `(duration in milliseconds, is_estimate)` for the audio in the byte range `range` of `file`. The duration is
/// estimated from the size if the file declares no plausible duration. This function does blocking I/O.
pub(super) fn duration_ms(file: &File, range: Range<u64>) -> (u64, bool) {
    let bytes = range.end - range.start;
    let reads = Cell::new(0);
    let part =
        || BufReader::with_capacity(1 << 10, RangeReader { file, range: range.clone(), position: 0, reads: &reads });
    // Treat a parser panic on client input as a failure to parse.
    let declared =
        catch_unwind(AssertUnwindSafe(|| duration_from_tags(part()).or_else(|| duration_from_webm(part(), bytes))))
            .ok()
            .flatten();
    let declared = declared.filter(|_| reads.get() < READS_MAX);
    let is_plausible = |(milliseconds, bytes_per_ms_max): &(u64, u64)| {
        *milliseconds > 0 && bytes <= milliseconds.saturating_mul(*bytes_per_ms_max).saturating_add(OTHER_BYTES_MAX)
    };
    declared
        .filter(is_plausible)
        .map_or((bytes.div_ceil(BYTES_PER_MS_MIN), true), |(milliseconds, _)| (milliseconds, false))
}

/// Reads an audio file's duration from its header. Returns `(duration in milliseconds, highest plausible bytes per
/// millisecond for its format)`, so that the caller can check the duration against the file size.
fn duration_from_tags(part: impl Read + Seek) -> Option<(u64, u64)> {
    let options = ParseOptions::new().read_tags(false).read_cover_art(false);
    let probe = Probe::new(part).options(options).guess_file_type().ok()?;
    let read = probe.read().ok()?;
    let of_head = read.properties().audio_bitrate();
    let bytes_per_ms_max = match read.file_type() {
        FileType::Mpeg | FileType::Aac | FileType::Opus | FileType::Vorbis => LOSSY_BYTES_PER_MS_MAX,
        // A WAV header specifies the bitrate, and servers keep reading if the header understates the length.
        FileType::Wav => of_head.map_or(BYTES_PER_MS_MAX, |kbit| u64::from(kbit) / 8 + 1),
        _ => BYTES_PER_MS_MAX,
    };
    Some((u64::try_from(read.properties().duration().as_millis()).ok()?, bytes_per_ms_max))
}

/// Reads the duration of a `WebM` file of `bytes` bytes. Returns `(duration in milliseconds, highest plausible bytes
/// per millisecond)`. Browser recordings have no duration in their header, so their frame timestamps are used instead.
fn duration_from_webm(part: impl Read + Seek, bytes: u64) -> Option<(u64, u64)> {
    let mut read = MatroskaFile::open(part).ok()?;
    let ms_per_tick = read.info().timestamp_scale().get() as f64 / 1e6;
    if let Some(ticks) = read.info().duration() {
        return Some(((ticks * ms_per_tick).ceil() as u64, BYTES_PER_MS_MAX));
    }
    let mut frame = Frame::default();
    let mut last_ms = 0.0_f64;
    let mut frames = 0.0;
    while bytes <= SCANNED_BYTES_MAX && read.next_frame(&mut frame).ok()? {
        (last_ms, frames) = (last_ms.max(frame.timestamp as f64 * ms_per_tick), frames + 1.0);
    }
    let frame_ms = (last_ms / (frames - 1.0)).min(FRAME_MS_MAX);
    (last_ms > 0.0).then(|| ((last_ms + frame_ms).ceil() as u64, BYTES_PER_MS_MAX))
}

/// A reader that presents a byte range of a file as a whole file.
struct RangeReader<'a> {
    file: &'a File,
    range: Range<u64>,
    position: u64,
    reads: &'a Cell<u32>,
}

impl Read for RangeReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.reads.set(self.reads.get().saturating_add(1));
        if self.reads.get() >= READS_MAX || into.len() > READ_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let left = (self.range.end - self.range.start).saturating_sub(self.position);
        let length = into.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let read =
            if length == 0 { 0 } else { self.file.read_at(&mut into[..length], self.range.start + self.position)? };
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for RangeReader<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(by) => (self.range.end - self.range.start).checked_add_signed(by),
            SeekFrom::Current(by) => self.position.checked_add_signed(by),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    const UNKNOWN_SIZE: [u8; 8] = [1, 255, 255, 255, 255, 255, 255, 255];

    fn element(id: &[u8], inner: &[&[u8]]) -> Vec<u8> {
        let inner = inner.concat();
        [id, &[0x80 | u8::try_from(inner.len()).unwrap()], &inner].concat()
    }

    fn length_of_webm(segment: &[u8]) -> (u64, bool) {
        let kind = [element(b"\x42\x82", &[b"webm"]), element(b"\x42\x87", &[&[4]]), element(b"\x42\x85", &[&[2]])];
        let head = element(b"\x1a\x45\xdf\xa3", &[&kind.concat()]);
        let all = [&head[..], b"\x18\x53\x80\x67", &UNKNOWN_SIZE, segment].concat();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&all).unwrap();
        duration_ms(&file, 0..all.len() as u64)
    }

    #[test]
    fn a_browser_recording_lasts_until_the_end_of_its_last_frame() {
        let apps = [element(b"\x4d\x80", &[b"Chrome"]), element(b"\x57\x41", &[b"Chrome"])].concat();
        let track = [
            element(b"\xd7", &[&[1]]),
            element(b"\x73\xc5", &[&[1]]),
            element(b"\x83", &[&[2]]),
            element(b"\x86", &[b"A_OPUS"]),
        ];
        let tracks = element(b"\x16\x54\xae\x6b", &[&element(b"\xae", &[&track.concat()])]);
        let mut segment = [element(b"\x15\x49\xa9\x66", &[&apps]), tracks].concat();
        for begins_ms in [0_u16, 3_000] {
            segment.extend(
                [&b"\x1f\x43\xb6\x75"[..], &UNKNOWN_SIZE, &element(b"\xe7", &[&begins_ms.to_be_bytes()])].concat(),
            );
            segment.extend(
                (0..50_u16).flat_map(|at| element(b"\xa3", &[b"\x81", &(at * 60).to_be_bytes(), b"\x80", &[7; 100]])),
            );
        }
        assert_eq!(length_of_webm(&segment), (6_000, false));
    }

    #[test]
    fn parsing_gives_up_on_a_self_referencing_header() {
        let seek_head = b"\x11\x4d\x9b\x74";
        let seek = element(b"\x4d\xbb", &[&element(b"\x53\xab", &[seek_head]), &element(b"\x53\xac", &[&[0]])]);
        assert!(length_of_webm(&element(seek_head, &[&seek])).1);
    }
}
