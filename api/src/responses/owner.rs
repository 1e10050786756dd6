//! Restricts stored responses to the end user who created them.
//!
//! Rows are stored, and their space is counted, per API key. For a key that names end users, the stored JSON starts
//! with one extra field that holds the end user's ID. A row without that field is available to the whole key.

use super::store_unavailable_error;
use crate::credential::END_USER_IN_BODY;
use bytes::Bytes;
use engine::app::App;
use engine::error::Error;
use engine::resources::blocking_work::run_sized;
use engine::resources::memory::{BodyMemory, MemoryReservation};
use engine::storage::encrypted_conversations::{END_USER_FIELD, EncryptedConversations};
use ledger::model::KeyId;
use store::conversations::{Selection, StoredResponse};
use store::identity::{Caller, Identity};

const FIELD_END: &str = r#"","#;

/// The stored responses that one caller can access.
#[derive(Clone, Debug)]
pub(crate) struct OwnResponses {
    store: EncryptedConversations,
    memory: BodyMemory,
    pub(super) key_id: KeyId,
    access: Access,
}

/// A reservation in the memory budget for stored responses that a request reads. It is released on drop.
#[derive(Debug, Default)]
pub(crate) struct ReadMemory {
    bytes: usize,
    reservation: Option<MemoryReservation>,
}

impl ReadMemory {
    /// Runs `work`, which parses the stored responses, on a blocking thread if they are large.
    pub(super) async fn parse<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Error> {
        run_sized(self.bytes, work).await
    }

    /// Converts `text` to a response body that keeps the reservation until the body has been sent.
    pub(super) fn into_body(self, text: String) -> Bytes {
        match self.reservation {
            Some(reservation) => reservation.attach_to(text),
            None => text.into(),
        }
    }
}

#[derive(Clone, Debug)]
enum Access {
    /// Access is limited to the responses of one end user. Contains that user's ID in hexadecimal, or an empty string
    /// if the request specifies no end user.
    EndUser(String),
    /// All responses of the API key are accessible, because the key does not distinguish end users or the request has
    /// no way to specify one.
    Key,
}

impl Access {
    /// Returns the access with which `stored` was saved.
    fn for_owner(stored: &StoredResponse) -> Self {
        let owner = stored.response.strip_prefix(END_USER_FIELD).and_then(|rest| rest.split_once(FIELD_END));
        owner.map_or(Self::Key, |(id, _)| Self::EndUser(id.to_owned()))
    }

    /// Adds the internal field that identifies the end user, if there is one.
    fn add_owner(&self, stored: &mut StoredResponse) {
        if let Self::EndUser(id) = self {
            let fields = stored.response.trim_start().strip_prefix('{').unwrap_or("}");
            stored.response = [END_USER_FIELD, id, FIELD_END, fields].concat();
        }
    }
}

impl OwnResponses {
    /// Creates a view of the stored responses that `caller` may access, for a request that has a body.
    pub(crate) fn new(app: &App, caller: &Caller) -> Self {
        let access = match caller.end_user_source() {
            Some(_) => Access::EndUser(Identity::named_end_user(caller).map(hex::encode).unwrap_or_default()),
            None => Access::Key,
        };
        Self {
            store: app.conversations.clone(),
            memory: app.body_limits.memory.clone(),
            key_id: caller.key_id(),
            access,
        }
    }

    /// Creates a view of the stored responses that `caller` may access, for a `GET` or `DELETE` request. Such a request
    /// has no body, so a key that takes its end user from the body can access all of its responses.
    pub(crate) fn without_body(app: &App, caller: &Caller) -> Self {
        let responses = Self::new(app, caller);
        if caller.end_user_source() == Some(END_USER_IN_BODY) {
            Self { access: Access::Key, ..responses }
        } else {
            responses
        }
    }

    /// Reserves the memory for the responses in `selection`. Call this before reading them, because a request of a few
    /// bytes can refer to a large conversation.
    ///
    /// # Errors
    /// Returns [`Error::ResponsesUnavailable`] if the store cannot be read, or any error of [`BodyMemory::reserve`].
    pub(super) async fn reserve(&self, selection: Selection<'_>) -> Result<ReadMemory, Error> {
        let bytes = self.store.stored_bytes(self.key_id, selection).await;
        let bytes = usize::try_from(bytes.map_err(|cause| store_unavailable_error(&cause))?).unwrap_or(usize::MAX);
        Ok(ReadMemory { bytes, reservation: self.memory.reserve(self.key_id, bytes)? })
    }

    /// Reserves the memory for checking who owns the response `id`. A response that is too large for the memory budget
    /// gets no reservation, so that its owner can still delete it.
    pub(super) async fn reserve_for_deletion(&self, id: &str) -> Result<ReadMemory, Error> {
        match self.reserve(Selection::One(id)).await {
            Err(Error::NeedsTooMuchMemory { .. }) => Ok(ReadMemory::default()),
            outcome => outcome,
        }
    }

    /// Stores `response` for this caller. `before` lists the IDs of the conversation's earlier responses. Returns false
    /// if there is no space within `total_max`, the maximum total size of all stored responses in bytes.
    pub(super) async fn save(
        &self,
        response: &mut StoredResponse,
        before: &[String],
        total_max: u64,
    ) -> Result<bool, sqlx::Error> {
        self.access.add_owner(response);
        self.store.save(self.key_id, response, before, total_max).await
    }

    /// Applies `edit` to a response, which keeps its owner. Returns false if the caller has none with this ID.
    pub(super) async fn update(&self, id: &str, edit: impl Fn(&mut StoredResponse)) -> Result<bool, sqlx::Error> {
        let edit_owned = |stored: StoredResponse| {
            let owner = Access::for_owner(&stored);
            let mut stored = self.filter_owned(stored)?;
            edit(&mut stored);
            owner.add_owner(&mut stored);
            Some(stored)
        };
        self.store.update(self.key_id, id, edit_owned).await
    }

    /// Returns the response `id` and the responses whose IDs extend that ID, together with their owner's view of the
    /// store. Returns `None` if the caller has no response `id`.
    pub(super) async fn with_prefix(&self, id: &str) -> Result<Option<(Self, Vec<StoredResponse>)>, sqlx::Error> {
        let all = self.store.with_prefix(self.key_id, id).await?;
        let Some(access) = all.first().filter(|first| first.id == id).map(Access::for_owner) else { return Ok(None) };
        let owned = all.into_iter().map(|response| self.filter_owned(response)).collect::<Option<_>>();
        Ok(owned.map(|owned| (Self { access, ..self.clone() }, owned)))
    }

    /// Deletes the responses that [`Self::with_prefix`] returns, without checking their end user.
    pub(super) async fn remove_with_prefix(&self, id: &str) -> Result<(), sqlx::Error> {
        self.store.remove_with_prefix(self.key_id, id).await
    }

    pub(super) async fn get(&self, id: &str) -> Result<Option<StoredResponse>, sqlx::Error> {
        Ok(self.store.get(self.key_id, id).await?.and_then(|response| self.filter_owned(response)))
    }

    /// Returns a response and all earlier ones, oldest first. The list is empty if any of them is missing or belongs to
    /// another end user.
    pub(super) async fn conversation(&self, id: &str) -> Result<Vec<StoredResponse>, sqlx::Error> {
        let all = self.store.conversation(self.key_id, id).await?;
        Ok(all.into_iter().map(|response| self.filter_owned(response)).collect::<Option<_>>().unwrap_or_default())
    }

    /// Deletes a response. Returns false if the caller has none with this ID.
    pub(super) async fn remove(&self, id: &str) -> Result<bool, sqlx::Error> {
        if matches!(self.access, Access::EndUser(_)) && self.get(id).await?.is_none() {
            return Ok(false);
        }
        self.store.remove(self.key_id, id).await
    }

    /// Removes the internal field that identifies a stored response's end user, and returns the response. Returns
    /// `None` if it belongs to another end user.
    fn filter_owned(&self, mut stored: StoredResponse) -> Option<StoredResponse> {
        let Some(rest) = stored.response.strip_prefix(END_USER_FIELD) else { return Some(stored) };
        let (owner, fields) = rest.split_once(FIELD_END)?;
        if matches!(&self.access, Access::EndUser(id) if id != owner) {
            return None;
        }
        stored.response = ["{", fields].concat();
        Some(stored)
    }
}
