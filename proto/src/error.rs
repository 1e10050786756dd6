//! Errors from decoding a log entry.

/// An error from decoding a log entry. A node that encounters this error in its log leaves the Raft group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The version byte in the entry's header is not supported by this build. The value is the version that was found.
    #[error("the log holds an entry in envelope version {0}; this node knows version 1")]
    Version(u8),
    /// The checksum does not match, so the bytes are corrupt.
    #[error("an entry of the log fails its checksum")]
    Checksum,
    /// The bytes do not form a valid entry, although no corruption was detected.
    #[error("an entry of the log is malformed: {0}")]
    Malformed(String),
    /// The entry is intact but contains an event type, field or value that this build does not recognize.
    #[error("the log holds an event of a newer version; upgrade this node")]
    UnknownEvent,
}
