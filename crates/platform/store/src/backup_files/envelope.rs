//! The encrypted forms of a backup file. "State" is an encoded `raft::Backup`: the ledger and the settings files.
//!
//! - A **stream** (version 3) needs little memory, whatever the size of the database. It has the header of a
//!   `raft::Backup` with the salt in place of the cluster ID, so that earlier releases report a newer version. The number
//!   of keys (1 byte) follows, then a random key that is encrypted with each of them, and then chunks that are encrypted
//!   with the random key. The chunks contain, compressed with gzip: the database rows, an empty line, and the state.
//! - A **message** is the format that 0.3.0 reads: magic, salt, and the encrypted state, which contains the rows.
//!
//! Releases up to 0.3.0 also wrote the state in plaintext.

use super::key::{FileKey, FileKeys, OVERHEAD, Salt, random};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, Write};

const MESSAGE_MAGIC: &[u8] = b"tokligence sealed by passphrase 1\n";
const STREAM_MAGIC: &[u8] = b"TKGWBACK\x03\0\0\0";
/// The size of a chunk's plaintext. Only the last chunk is shorter, so a truncated file is always detected.
const CHUNK_BYTES: usize = 64 << 10;

/// Writes `state` as a message, which only the first of the `keys` decrypts.
pub fn write_message(mut file: &File, keys: &FileKeys, state: &[u8]) -> io::Result<()> {
    file.write_all(&[MESSAGE_MAGIC, &keys.salt.0].concat())?;
    file.write_all(&keys.keys[0].encrypt(&[], state))
}

/// Writes a stream. Write the rows to it, and then call [`Self::finish`].
#[derive(Debug)]
pub struct StreamWriter(GzEncoder<ChunkWriter>);

impl StreamWriter {
    /// Starts a stream in an empty file.
    pub fn new(mut file: File, keys: &FileKeys) -> io::Result<Self> {
        let key = FileKey(random());
        let mut header = [stream_header(keys.salt), vec![keys.keys.len() as u8]].concat();
        header.extend(keys.keys.iter().flat_map(|outer| outer.encrypt(&[], &key.0)));
        file.write_all(&header)?;
        Ok(Self(GzEncoder::new(ChunkWriter { file, key, index: 0, buffer: Vec::new() }, Compression::fast())))
    }

    /// Ends the rows, appends the state, and returns the complete file.
    pub fn finish(mut self, state: &[u8]) -> io::Result<File> {
        self.0.write_all(b"\n")?;
        self.0.write_all(state)?;
        self.close()
    }

    fn close(self) -> io::Result<File> {
        let mut chunks = self.0.finish()?;
        chunks.write_chunk()?;
        Ok(chunks.file)
    }
}

impl Write for StreamWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn stream_header(salt: Salt) -> Vec<u8> {
    let header = [STREAM_MAGIC, &salt.0].concat();
    [&header[..], &crc32fast::hash(&header[8..]).to_le_bytes()].concat()
}

#[derive(Debug)]
struct ChunkWriter {
    file: File,
    key: FileKey,
    /// The position of the next chunk. It is the chunk's encryption context, so that chunks cannot be reordered.
    index: u64,
    buffer: Vec<u8>,
}

impl ChunkWriter {
    fn write_chunk(&mut self) -> io::Result<()> {
        self.file.write_all(&self.key.encrypt(&self.index.to_le_bytes(), &self.buffer))?;
        self.index += 1;
        self.buffer.clear();
        Ok(())
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        if self.buffer.len() == CHUNK_BYTES {
            self.write_chunk()?;
        }
        Ok(count)
    }

    /// Does nothing, because a short chunk would end the stream.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct ChunkReader {
    file: File,
    key: FileKey,
    index: u64,
    chunk: Cursor<Vec<u8>>,
    is_last: bool,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_last && self.chunk.fill_buf()?.is_empty() {
            let message = read_up_to(&self.file, CHUNK_BYTES + OVERHEAD)?;
            let chunk = self.key.decrypt(&self.index.to_le_bytes(), message).ok_or_else(corrupt)?;
            self.index += 1;
            self.is_last = chunk.len() < CHUNK_BYTES;
            self.chunk = Cursor::new(chunk);
        }
        self.chunk.read(buffer)
    }
}

fn read_up_to(file: &File, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(count as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn corrupt() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is truncated or corrupt")
}

/// The decrypted content of a backup file.
pub enum Content {
    /// The state, with the rows as one of its files.
    State(Vec<u8>),
    /// The rows, an empty line, and the state.
    Stream(Box<dyn BufRead + Send>),
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Content").finish_non_exhaustive()
    }
}

impl Content {
    /// Returns the salt of `file`, or `None` if the file is not encrypted.
    pub fn salt(file: &File) -> io::Result<Option<Salt>> {
        Ok(read_header(file)?.map(|(_, salt)| salt))
    }

    /// Reads `file` from its start. Returns `None` if the file is encrypted and `key` does not decrypt it.
    pub fn read(mut file: &File, key: Option<&FileKey>) -> io::Result<Option<Self>> {
        let Some((magic, _)) = read_header(file)? else {
            file.rewind()?;
            return Ok(Some(Self::State(read_up_to(file, usize::MAX)?)));
        };
        let Some(key) = key else { return Ok(None) };
        if magic == MESSAGE_MAGIC {
            return Ok(key.decrypt(&[], read_up_to(file, usize::MAX)?).map(Self::State));
        }
        let count = read_up_to(file, 1)?.pop().ok_or_else(corrupt)?;
        let slots = read_up_to(file, usize::from(count) * (32 + OVERHEAD))?;
        let inner = slots.chunks(32 + OVERHEAD).find_map(|slot| key.decrypt(&[], slot.to_vec())?.try_into().ok());
        let Some(key) = inner.map(FileKey) else { return Ok(None) };
        let chunks = ChunkReader { file: file.try_clone()?, key, index: 0, chunk: Cursor::default(), is_last: false };
        Ok(Some(Self::Stream(Box::new(BufReader::new(GzDecoder::new(chunks))))))
    }

    /// Writes this content to an empty file, encrypted with other keys.
    pub fn write(self, file: &File, keys: &FileKeys) -> io::Result<()> {
        match self {
            Self::State(state) => write_message(file, keys, &state),
            Self::Stream(mut stream) => {
                let mut writer = StreamWriter::new(file.try_clone()?, keys)?;
                io::copy(&mut stream, &mut writer)?;
                writer.close().map(drop)
            }
        }
    }
}

/// Returns the lines at the start of a stream's content that are database rows. The state remains in `stream`.
pub fn row_lines(stream: impl BufRead) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    stream.split(b'\n').take_while(|line| !line.as_ref().is_ok_and(Vec::is_empty))
}

/// Returns the magic and the salt of an encrypted file, and positions the file after its header.
fn read_header(mut file: &File) -> io::Result<Option<(&'static [u8], Salt)>> {
    for magic in [MESSAGE_MAGIC, STREAM_MAGIC] {
        file.rewind()?;
        if read_up_to(file, magic.len())? != magic {
            continue;
        }
        let salt = Salt(read_up_to(file, 16)?.try_into().map_err(|_| corrupt())?);
        if magic == STREAM_MAGIC && read_up_to(file, 4)? != stream_header(salt)[magic.len() + 16..] {
            return Err(corrupt());
        }
        return Ok(Some((magic, salt)));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup_files::KeyKind;

    fn keys() -> FileKeys {
        FileKeys { salt: Salt([7; 16]), keys: vec![FileKey([1; 32]), FileKey([2; 32])] }
    }

    fn file_with(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    /// Returns the rows and the state, or `None` if the stream cannot be read to its end.
    fn read(bytes: &[u8], key: u8) -> Option<(Vec<Vec<u8>>, Vec<u8>)> {
        let content = Content::read(&file_with(bytes), Some(&FileKey([key; 32]))).ok()??;
        let Content::Stream(mut stream) = content else { return None };
        let rows = row_lines(&mut stream).collect::<io::Result<_>>().ok()?;
        let mut state = Vec::new();
        stream.read_to_end(&mut state).ok()?;
        Some((rows, state))
    }

    #[test]
    fn a_stream_opens_with_each_of_its_keys_and_only_if_it_is_intact() {
        // Random bytes do not compress, so the stream has three chunks.
        let state = random::<{ 2 * CHUNK_BYTES + 9 }>();
        let mut writer = StreamWriter::new(file_with(&[]), &keys()).unwrap();
        writer.write_all(b"one\ntwo\n").unwrap();
        let mut file = writer.finish(&state).unwrap();
        file.rewind().unwrap();
        let bytes = read_up_to(&file, usize::MAX).unwrap();
        let expected = Some((vec![b"one".to_vec(), b"two".to_vec()], state.to_vec()));
        assert!(read(&bytes, 1) == expected && read(&bytes, 2) == expected && read(&bytes, 3).is_none());

        let (header, body) = bytes.split_at(33 + 2 * (32 + OVERHEAD));
        let chunks: Vec<&[u8]> = body.chunks(CHUNK_BYTES + OVERHEAD).collect();
        for order in [&[0, 1][..], &[1, 0, 2], &[0, 2], &[0, 1, 2, 2]] {
            let body = order.iter().flat_map(|index| chunks[*index]);
            assert!(read(&header.iter().chain(body).copied().collect::<Vec<_>>(), 1).is_none(), "{order:?}");
        }
        for at in [12, 30, 40, header.len() + 20, bytes.len() - 1] {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(read(&changed, 1).is_none() && read(&bytes[..at], 1).is_none(), "byte {at}");
        }
    }

    #[test]
    fn a_message_identifies_its_key_and_opens_only_with_that_key() {
        let file = file_with(&[]);
        write_message(&file, &FileKeys::derive(KeyKind::Configured, "correct horse", None), b"state").unwrap();
        let salt = Content::salt(&file).unwrap().unwrap();
        assert_eq!((salt.kind(), salt.key_id().as_deref()), (KeyKind::Configured, Some("56d056a3")));
        let content = Content::read(&file, Some(&salt.derive("correct horse"))).unwrap();
        assert!(matches!(content, Some(Content::State(state)) if state == b"state"));
        assert!(Content::read(&file, Some(&FileKey([1; 32]))).unwrap().is_none());
    }
}
