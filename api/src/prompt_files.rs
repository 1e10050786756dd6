//! Replaces a request's references to uploaded files with the files' content.
//!
//! This happens before guardrails, the cost estimate and routing, so all of them apply to the content. Stored
//! conversations keep the references, and each later turn reads the files again.

use base::format::count;
use bytes::Bytes;
use dialects::Route;
use dialects::files::{self, FileContent, FileId, InlinedFiles, Reference};
use dialects::json_limits::Input;
use engine::app::App;
use engine::error::Error;
use engine::request::body::{ParsingMemory, reserve_for_parsing};
use engine::resources::blocking_work::{is_large, off_reactor, run_sized};
use engine::storage::prompt_files::{FILES_MAX, PromptFiles};
use ledger::model::{KeyId, UserId};
use std::collections::{BTreeMap, BTreeSet};
use store::batches::{File, owner_id};
use store::identity::Caller;

/// The API key and the end user whose files a request can use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileOwner {
    key_id: KeyId,
    end_user: Option<UserId>,
}

impl FileOwner {
    /// Returns the owner of the files that `caller` uploads. Call this before an end user is taken from the request's
    /// body. An upload has no such field, so its file belongs to the whole key.
    pub(crate) fn new(caller: &Caller) -> Self {
        Self { key_id: caller.key_id(), end_user: caller.end_user_source().and(caller.user()) }
    }
}

/// Returns the request with its uploaded files inlined, and a summary of those files if there are any.
///
/// # Errors
/// Returns [`Error::UnknownObject`] if the owner has no such file, [`Error::Invalid`] if the files are too large or
/// cannot be inlined, and [`Error::NoMemory`] or [`Error::BatchesUnavailable`] if they cannot be read now.
pub(crate) async fn inline_files(
    app: &App,
    route: &Route,
    owner: FileOwner,
    body: Bytes,
    parsing: &mut ParsingMemory,
) -> Result<(Bytes, Option<Box<InlinedFiles>>), Error> {
    if !is_large(&body) && !files::may_have_references(&body) {
        return Ok((body, None));
    }
    Box::pin(resolve_references(app, route, owner, body, parsing)).await
}

async fn resolve_references(
    app: &App,
    route: &Route,
    owner: FileOwner,
    body: Bytes,
    parsing: &mut ParsingMemory,
) -> Result<(Bytes, Option<Box<InlinedFiles>>), Error> {
    let wire = route.wire;
    let references = off_reactor(&body, move |body| files::find_references(wire, body)).await??;
    if references.is_empty() {
        return Ok((body, None));
    }
    let store = app.prompt_files.get().ok_or(Error::BatchesUnavailable { reason: "the node is starting" })?;
    let stored = find_files(&**store, route, owner, &references).await?;
    let encoded_bytes = |file: &File| files::encoded_bytes_min(&file.media_type, file.bytes as usize);
    let bytes_min =
        references.iter().map(|reference| encoded_bytes(&stored[&reference.id])).sum::<usize>() + body.len();
    check_size(app, bytes_min)?;

    // The files and the new request are in memory at the same time.
    let memory = &app.body_limits.memory;
    let file_bytes: usize = stored.values().map(|file| file.bytes as usize).sum();
    let reserved = memory.reserve(owner.key_id, file_bytes + bytes_min)?;
    let mut contents = BTreeMap::new();
    for (id, file) in stored {
        let data = store.read(&file).await?;
        contents.insert(id, FileContent { name: file.filename, media_type: file.media_type, data });
    }
    let budget = memory.clone();
    let inlined = run_sized(bytes_min, move || {
        // The reservation lasts as long as the files, even if the client disconnects.
        let _reserved = reserved;
        let needed = files::inlined_bytes_max(&body, &references, &contents);
        let _for_escapes = budget.reserve(owner.key_id, needed.saturating_sub(bytes_min))?;
        Ok::<_, Error>(files::inline_files(wire, &body, &references, &contents)?)
    });
    let (mut inlined, summary) = inlined.await??;
    check_size(app, inlined.len())?;
    inlined.shrink_to_fit();
    let inlined = memory.track_body(owner.key_id, inlined)?;
    // The first reservation is released before the second is made.
    *parsing = ParsingMemory::default();
    *parsing = reserve_for_parsing(memory, owner.key_id, Input::from_route(route), &inlined).await?;
    Ok((inlined, Some(Box::new(summary))))
}

/// Returns the metadata of every file that `references` contains.
async fn find_files(
    store: &dyn PromptFiles,
    route: &Route,
    owner: FileOwner,
    references: &[Reference],
) -> Result<BTreeMap<FileId, File>, Error> {
    let ids = Vec::from_iter(references.iter().map(|reference| reference.id).collect::<BTreeSet<_>>());
    if ids.len() > FILES_MAX {
        let message = format!(
            "This request refers to {} uploaded files, but the limit is {FILES_MAX}. Use fewer files.",
            count(ids.len() as u64)
        );
        return Err(Error::invalid("file_id", message));
    }
    let found = store.find(owner_id(owner.key_id, owner.end_user), &ids).await?;
    let found: BTreeMap<_, _> = found.into_iter().map(|file| (file.id, file)).collect();
    match ids.into_iter().find(|id| !found.contains_key(id)) {
        Some(id) => Err(Error::UnknownObject { object_type: "file", id: files::format_id(route.wire.family(), id) }),
        None => Ok(found),
    }
}

/// The body size limit applies to the whole request, even if its files were sent separately.
fn check_size(app: &App, bytes: usize) -> Result<(), Error> {
    let limit = app.body_limits.bytes_max;
    if bytes <= limit {
        return Ok(());
    }
    let message = format!(
        "Including its files, this request is at least {} bytes, which exceeds the gateway's limit of {} bytes. Use \
         fewer or smaller files.",
        count(bytes as u64),
        count(limit as u64)
    );
    Err(Error::invalid("file_id", message))
}
