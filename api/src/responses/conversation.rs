//! Stores the conversations of OpenAI's Conversations API as stored responses.
//!
//! A conversation is a list of entries. The first entry contains the conversation object and its initial items, and
//! each later entry contains one turn or one batch of added items. Entries therefore have the same owner, encryption,
//! size limits, retention and erasure as stored responses. The first entry is the oldest, so it expires first.
//!
//! All entry IDs start with the conversation ID. Each entry also refers to the preceding entry, so that a response that
//! was created in a conversation can be continued with `previous_response_id`.

use super::owner::{OwnResponses, ReadMemory};
use super::store_unavailable_error;
use bytes::Bytes;
use dialects::responses::{compacted, compaction, items};
use engine::app::App;
use engine::error::Error;
use serde_json::{Value, json};
use store::conversations::{DEPTH_MAX, Selection, StoredResponse};

/// The prefix that distinguishes the gateway's conversation IDs from those of providers.
const ID_PREFIX: &str = "conv_tg";
/// The length of the part of an ID that comes from a request ID.
const SEED_LEN: usize = 32;

/// Returns whether `id` belongs to one of the gateway's conversations or to one of its entries.
pub(super) fn is_gateway_id(id: &str) -> bool {
    id.starts_with(ID_PREFIX)
}

pub(super) fn not_found(id: &str) -> Error {
    Error::UnknownObject { object_type: "conversation", id: id.to_owned() }
}

/// The conversations that one caller can access.
#[derive(Clone, Debug)]
pub(crate) struct OwnConversations(pub(crate) OwnResponses);

/// A conversation and all of its entries.
#[derive(Debug)]
pub(crate) struct Conversation {
    /// The store of the conversation's owner. All entries have the same owner, regardless of who adds them.
    store: OwnResponses,
    /// The entries, oldest first. There is always at least one.
    entries: Vec<StoredResponse>,
    memory: ReadMemory,
}

/// The position at which an entry is added to a conversation.
#[derive(Debug)]
pub(crate) struct NextEntry {
    store: OwnResponses,
    /// The IDs of the existing entries. The first is the conversation ID.
    pub(super) earlier_ids: Vec<String>,
    total_max: u64,
}

impl OwnConversations {
    /// Creates a conversation whose ID is generated from `seed`, and returns the conversation object.
    pub(crate) async fn create(
        &self,
        app: &App,
        seed: &str,
        items: &[String],
        metadata: Value,
    ) -> Result<String, Error> {
        let total_max = check_size(app, 0, items.iter().map(String::len).sum())?;
        let id = [ID_PREFIX, seed].concat();
        let created_at = base::clock::wall_us() / 1_000_000;
        let object = json!({"id": id, "object": "conversation", "created_at": created_at, "metadata": metadata});
        let mut entry = StoredResponse { id, previous: None, input: items::join(items), response: object.to_string() };
        saved(self.0.save(&mut entry, &[], total_max).await)?;
        Ok(object.to_string())
    }

    /// Returns the conversation object.
    pub(crate) async fn get(&self, id: &str) -> Result<String, Error> {
        let _memory = self.0.reserve(Selection::One(checked_id(id)?)).await?;
        self.read_object(id).await
    }

    async fn read_object(&self, id: &str) -> Result<String, Error> {
        let first = self.0.get(checked_id(id)?).await.map_err(|cause| store_unavailable_error(&cause))?;
        Ok(first.ok_or_else(|| not_found(id))?.response)
    }

    /// Replaces a conversation's metadata, and returns the conversation object.
    pub(crate) async fn set_metadata(&self, id: &str, metadata: &Value) -> Result<String, Error> {
        let _memory = self.0.reserve(Selection::One(checked_id(id)?)).await?;
        let updated = self.0.update(id, |first| {
            if let Ok(Value::Object(mut object)) = serde_json::from_str(&first.response) {
                object.insert("metadata".to_owned(), metadata.clone());
                first.response = Value::Object(object).to_string();
            }
        });
        let updated = updated.await.map_err(|cause| store_unavailable_error(&cause))?;
        if updated { self.read_object(id).await } else { Err(not_found(id)) }
    }

    /// Deletes a conversation and its items.
    pub(crate) async fn remove(&self, id: &str) -> Result<(), Error> {
        let _memory = self.0.reserve_for_deletion(checked_id(id)?).await?;
        self.read_object(id).await?;
        self.0.remove_with_prefix(id).await.map_err(|cause| store_unavailable_error(&cause))
    }

    pub(crate) async fn load(&self, id: &str) -> Result<Conversation, Error> {
        let memory = self.0.reserve(Selection::WithPrefix(checked_id(id)?)).await?;
        let found = self.0.with_prefix(id).await.map_err(|cause| store_unavailable_error(&cause))?;
        let (store, entries) = found.ok_or_else(|| not_found(id))?;
        Ok(Conversation { store, entries, memory })
    }
}

/// Returns `id` if it has the form of a conversation ID, which excludes the IDs of responses and of later entries.
fn checked_id(id: &str) -> Result<&str, Error> {
    let is_seed = |seed: &str| seed.len() == SEED_LEN && seed.bytes().all(|byte| byte.is_ascii_hexdigit());
    if id.strip_prefix(ID_PREFIX).is_some_and(is_seed) { Ok(id) } else { Err(not_found(id)) }
}

/// Checks that `added_bytes` can be added to a conversation of `stored_bytes`. Returns the size limit of the store.
fn check_size(app: &App, stored_bytes: usize, added_bytes: usize) -> Result<u64, Error> {
    let config = &app.settings.responses;
    let count = |bytes: usize| base::format::count(bytes as u64);
    let total_max = config.max_total_mb.saturating_mul(1 << 20);
    // One API key can use at most half of the store.
    let bytes_max = app.body_limits.bytes_max.min(usize::try_from(total_max / 2).unwrap_or(usize::MAX));
    let message = if !config.store || config.max_total_mb == 0 {
        "Conversations are unavailable because this gateway does not store responses. Send the whole conversation as \
         `input`, or ask an administrator to enable `responses.store`."
            .to_owned()
    } else if added_bytes > config.max_bytes {
        format!(
            "This request adds {} bytes to the conversation, but the limit is {} bytes. Add fewer or smaller items.",
            count(added_bytes),
            count(config.max_bytes)
        )
    } else if stored_bytes + added_bytes > bytes_max {
        format!(
            "This conversation would exceed its size limit of {} bytes. Delete some items, or create a new \
             conversation.",
            count(bytes_max)
        )
    } else {
        return Ok(total_max);
    };
    Err(Error::invalid("conversation", message))
}

fn saved(outcome: Result<bool, sqlx::Error>) -> Result<(), Error> {
    let message = "The conversation exceeds this API key's share of the gateway's storage. Delete some items, or ask \
                   an administrator to raise `responses.max_total_mb`.";
    let is_saved = outcome.map_err(|cause| store_unavailable_error(&cause))?;
    if is_saved { Ok(()) } else { Err(Error::invalid("conversation", message)) }
}

impl Conversation {
    /// Returns the response body that `render` builds from all items, which it receives oldest first.
    pub(crate) async fn render_items(
        self,
        render: impl FnOnce(Vec<String>) -> Result<String, Error> + Send + 'static,
    ) -> Result<Bytes, Error> {
        let Self { entries, memory, .. } = self;
        let text = memory.parse(move || render(entries.into_iter().flat_map(|entry| entry.items()).collect())).await?;
        Ok(memory.into_body(text?))
    }

    /// Returns the items that the model receives, which exclude those that a compaction has replaced.
    pub(super) fn history(&self) -> Vec<String> {
        compaction::join_turns(self.entries.iter().map(StoredResponse::input_and_output))
    }

    /// Returns the size in bytes of all entries.
    pub(super) fn bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.input.len() + entry.response.len()).sum()
    }

    /// Returns the position for an entry of about `added_bytes`.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the conversation is full.
    pub(crate) fn next_entry(&self, app: &App, added_bytes: usize) -> Result<NextEntry, Error> {
        if self.entries.len() >= DEPTH_MAX {
            let message = format!(
                "This conversation has reached the limit of {} responses and item batches. Create a new conversation.",
                base::format::count(DEPTH_MAX as u64)
            );
            return Err(Error::invalid("conversation", message));
        }
        let total_max = check_size(app, self.bytes(), added_bytes)?;
        let earlier_ids = self.entries.iter().map(|entry| entry.id.clone()).collect();
        Ok(NextEntry { store: self.store.clone(), earlier_ids, total_max })
    }

    /// Deletes an item. Returns whether the conversation contained the item.
    pub(crate) async fn remove_item(self, item_id: &str) -> Result<bool, Error> {
        let Self { store, entries, memory } = self;
        let wanted = item_id.to_owned();
        let find_entries = move || {
            let is_match = |item: &String| items::id(item).as_ref() == Some(&wanted);
            let matching = entries.into_iter().filter(|entry| entry.items().iter().any(is_match));
            matching.map(|entry| entry.id).collect::<Vec<_>>()
        };
        let entry_ids = memory.parse(find_entries).await?;
        let is_match = |item: &String| items::id(item).as_deref() == Some(item_id);
        let remove = |entry: &mut StoredResponse| {
            let (mut input, mut output) = entry.input_and_output();
            input.retain(|item| !is_match(item));
            entry.input = items::join(&input);
            if output.iter().any(is_match) {
                output.retain(|item| !is_match(item));
                entry.response = compacted::with_output("{}", &output);
            }
        };
        let mut is_found = false;
        for id in &entry_ids {
            is_found |= store.update(id, remove).await.map_err(|cause| store_unavailable_error(&cause))?;
        }
        Ok(is_found)
    }
}

impl NextEntry {
    pub(super) fn conversation_id(&self) -> &str {
        &self.earlier_ids[0]
    }

    /// Adds an entry with the items `input` and `output`. Entries that are added concurrently are ordered by `seed`,
    /// which comes from the request ID. Returns the ID of the entry.
    pub(crate) async fn append(&self, seed: &str, input: &[String], output: &[String]) -> Result<String, Error> {
        let id = self.conversation_id();
        let mut entry = StoredResponse {
            // Letters and digits sort alike in every database collation.
            id: format!("{id}i{:04}{seed}", self.earlier_ids.len()),
            previous: self.earlier_ids.last().cloned(),
            input: items::join(input),
            response: compacted::with_output("{}", output),
        };
        saved(self.store.save(&mut entry, &self.earlier_ids, self.total_max).await)?;
        // The conversation may have been deleted while the model was responding.
        if self.store.get(id).await.map_err(|cause| store_unavailable_error(&cause))?.is_none() {
            self.store.remove_with_prefix(id).await.map_err(|cause| store_unavailable_error(&cause))?;
            return Err(not_found(id));
        }
        Ok(entry.id)
    }
}
