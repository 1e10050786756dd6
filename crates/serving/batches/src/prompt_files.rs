//! Gives inference requests access to the files that their prompts refer to.

use crate::chunk_store::ChunkStore;
use crate::content::Reader;
use crate::context::{BatchContext, database_error, now};
use crate::files::is_for_prompts;
use bytes::Bytes;
use engine::error::Error;
use engine::storage::prompt_files::PromptFiles;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use store::batches::{BatchStore, File, Id};

struct PromptFileStore {
    store: BatchStore,
    chunks: Arc<ChunkStore>,
}

/// Makes the file store available to the node's inference requests.
pub(crate) fn register(shared: &BatchContext) {
    // A separate store has its own connection limit, so requests do not wait behind the queries of batches.
    let store = BatchStore::new(shared.app.identity.clone());
    // The value is set only once, at startup, so this cannot fail.
    let _ = shared.app.prompt_files.set(Box::new(PromptFileStore { store, chunks: shared.chunks.clone() }));
}

impl PromptFiles for PromptFileStore {
    fn find<'a>(&'a self, owner: Id, ids: &'a [Id]) -> BoxFuture<'a, Result<Vec<File>, Error>> {
        Box::pin(async move {
            let mut files = self.store.files_among(owner, ids, now()).await.map_err(database_error)?;
            files.retain(is_for_prompts);
            Ok(files)
        })
    }

    fn read<'a>(&'a self, file: &'a File) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move { Reader::new(self.chunks.clone(), file.id).read(0, file.bytes).await })
    }
}
