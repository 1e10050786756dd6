//! The interface through which a request reads the uploaded files that its prompt refers to. The `batches` crate owns
//! the file store and implements it.

use crate::error::Error;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use store::batches::{File, Id};

/// The maximum number of different uploaded files that one request can refer to.
pub const FILES_MAX: usize = 500;

/// The store of the files that prompts can refer to.
pub trait PromptFiles: Send + Sync {
    /// Returns the files in `ids` that belong to `owner` and have not expired.
    fn find<'a>(&'a self, owner: Id, ids: &'a [Id]) -> BoxFuture<'a, Result<Vec<File>, Error>>;

    /// Reads the whole content of a file. The caller must have reserved the memory.
    fn read<'a>(&'a self, file: &'a File) -> BoxFuture<'a, Result<Bytes, Error>>;
}
