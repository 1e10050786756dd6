//! How long a recording is, by its own head: WAV, MP3, MP4, AAC, FLAC, Ogg and WebM. What says nothing, or what cannot be, counts by its size.

use lofty::config::ParseOptions;
use lofty::file::{AudioFile, FileType, TaggedFileExt};
use lofty::probe::Probe;
use matroska_demuxer::MatroskaFile;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// What a recording is taken to have that does not say: 16 kbit/s, the least at which speech is commonly sent.
const BYTES_PER_MS_LEAST: u64 = 2;

/// The most that one has: MP3 and AAC up to 640 kbit/s, others as two channels of 32 bits at 192 kHz. Videos have less.
const BYTES_PER_MS_PACKED: u64 = 80;
const BYTES_PER_MS_MOST: u64 = 1_536;

/// What a file may have beside its sound, as a cover.
const OTHER_BYTES_MAX: u64 = 1 << 20;

/// The length in milliseconds of what stands there in a file, and whether that is a guess. Blocks.
pub(super) fn length(file: &File, at: Range<u64>) -> (u64, bool) {
    let bytes = at.end - at.start;
    let part = || BufReader::new(Part { file, at: at.clone(), place: 0 });
    // A parser that stumbles over a client's bytes has not read them.
    let said = catch_unwind(AssertUnwindSafe(|| of_tags(part()).or_else(|| of_webm(part())))).ok().flatten();
    let can_be = |(milliseconds, most): &(u64, u64)| {
        *milliseconds > 0 && bytes <= milliseconds.saturating_mul(*most).saturating_add(OTHER_BYTES_MAX)
    };
    said.filter(can_be).map_or((bytes.div_ceil(BYTES_PER_MS_LEAST), true), |(milliseconds, _)| (milliseconds, false))
}

/// Its length, and the most bytes that its form has in a millisecond.
fn of_tags(part: impl Read + Seek) -> Option<(u64, u64)> {
    let options = ParseOptions::new().read_tags(false).read_cover_art(false);
    let probe = Probe::new(part).options(options).guess_file_type().ok()?;
    let read = probe.read().ok()?;
    let of_head = read.properties().audio_bitrate();
    let most = match read.file_type() {
        FileType::Mpeg | FileType::Aac | FileType::Opus | FileType::Vorbis => BYTES_PER_MS_PACKED,
        // Its head says how many it has, and servers read on where it names too few.
        FileType::Wav => of_head.map_or(BYTES_PER_MS_MOST, |kbit| u64::from(kbit) / 8 + 1),
        _ => BYTES_PER_MS_MOST,
    };
    Some((u64::try_from(read.properties().duration().as_millis()).ok()?, most))
}

/// What a browser records does not say how long it is.
fn of_webm(part: impl Read + Seek) -> Option<(u64, u64)> {
    let read = MatroskaFile::open(part).ok()?;
    let nanoseconds = read.info().duration()? * read.info().timestamp_scale().get() as f64;
    Some(((nanoseconds / 1e6).ceil() as u64, BYTES_PER_MS_MOST))
}

/// A part of a file, as if it were all.
struct Part<'a> {
    file: &'a File,
    at: Range<u64>,
    place: u64,
}

impl Read for Part<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let left = (self.at.end - self.at.start).saturating_sub(self.place);
        let most = into.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let read = if most == 0 { 0 } else { self.file.read_at(&mut into[..most], self.at.start + self.place)? };
        self.place += read as u64;
        Ok(read)
    }
}

impl Seek for Part<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let place = match to {
            SeekFrom::Start(place) => Some(place),
            SeekFrom::End(by) => (self.at.end - self.at.start).checked_add_signed(by),
            SeekFrom::Current(by) => self.place.checked_add_signed(by),
        };
        self.place = place.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.place)
    }
}
