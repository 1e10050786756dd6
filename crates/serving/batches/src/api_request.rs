//! An authenticated request to a file or batch route, and the parsing and response code that these routes share.

use crate::context::{BatchContext, database_error, now};
use axum::body::Body;
use dialects::Family;
use engine::error::Error;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Response};
use serde_json::{Value, json};
use std::sync::Arc;
use store::batches::{Batch, Dialect, EndReason, Id, Page, owner_id};
use store::identity::{Caller, RouteGroup};

pub(crate) struct BatchApiRequest {
    pub(crate) shared: Arc<BatchContext>,
    pub(crate) caller: Arc<Caller>,
    /// The owner ID that determines which files and batches the request can access. It is the API key's ID, combined
    /// with the end user's ID if the key identifies end users.
    pub(crate) owner: Id,
    /// The API format that the client uses.
    pub(crate) family: Family,
    pub(crate) head: Parts,
    /// The ID in the request path.
    pub(crate) id: String,
}

impl BatchApiRequest {
    pub(crate) fn new(
        shared: Arc<BatchContext>,
        caller: Arc<Caller>,
        family: Family,
        head: Parts,
        id: String,
    ) -> Result<Self, Error> {
        if ![RouteGroup::Chat, RouteGroup::Embeddings, RouteGroup::Images]
            .into_iter()
            .any(|group| caller.scopes.allows(group))
        {
            return Err(Error::RouteNotAllowed { group: RouteGroup::Chat.as_str() });
        }
        let owner = owner_id(caller.key_id(), caller.end_user_source().and(caller.user()));
        Ok(Self { shared, caller, owner, family, head, id })
    }

    /// Returns the value of a query parameter, unless it is missing or empty.
    pub(crate) fn query_parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = base::query::raw_pairs(self.head.uri.query()?);
        pairs.find(|(known, value)| *known == name && !value.is_empty()).map(|(_, value)| value)
    }

    /// Parses the pagination parameters of the query string. `after` is the name of the cursor parameter, whose value
    /// is parsed with `id_of`.
    ///
    /// The returned page size is one more than the client requested. The extra item shows whether more items follow.
    pub(crate) fn parse_page(
        &self,
        after: &'static str,
        id_of: fn(&str) -> Option<Id>,
        [default_limit, limit_max]: [u64; 2],
    ) -> Result<Page, Error> {
        let limit = self.query_parameter("limit").map_or(Some(default_limit), |limit| limit.parse().ok());
        let limit = limit.filter(|limit| (1..=limit_max).contains(limit));
        let limit =
            limit.ok_or_else(|| Error::invalid("limit", format!("`limit` must be between 1 and {limit_max}.")))?;
        let invalid_id = || {
            Error::invalid(
                after,
                format!("The `{after}` parameter is not a valid ID. Use an ID from the previous page of results."),
            )
        };
        let after = self.query_parameter(after).map(|id| id_of(id).ok_or_else(invalid_id)).transpose()?;
        Ok(Page { after, is_ascending: false, limit: limit + 1 })
    }

    /// Loads the batch whose ID is in the request path. Another owner's batch is reported as not found.
    pub(crate) async fn load_batch(&self, dialect: Dialect) -> Result<Batch, Error> {
        let unknown = || Error::UnknownObject { object_type: "batch", id: self.id.clone() };
        let id = Batch::parse_id(&self.id).ok_or_else(unknown)?;
        let batch = self.shared.store.batch(id, now()).await.map_err(database_error)?;
        batch.filter(|batch| batch.owner == self.owner && batch.dialect == dialect).ok_or_else(unknown)
    }

    /// Cancels the batch whose ID is in the request path, so that no more of its requests start. A finished batch is
    /// not changed.
    pub(crate) async fn cancel(&self, dialect: Dialect) -> Result<Batch, Error> {
        let batch = self.load_batch(dialect).await?;
        let changed = self
            .shared
            .store
            .update_progress(batch.id, |progress| _ = progress.stop_new_lines(EndReason::Cancelled, now()))
            .await;
        self.shared.chunks.batch_created.notify_one();
        Ok(changed.map_err(database_error)?.unwrap_or(batch))
    }

    /// Returns an error if no new file can be stored, because the API key has reached its storage limit or this node
    /// has not joined the cluster.
    pub(crate) async fn check_storage_limit(&self) -> Result<(), Error> {
        let BatchContext { app, config, store, .. } = &*self.shared;
        if !app.admission.has_ledger_state() {
            return Err(Error::BatchesUnavailable { reason: "this node has not joined the cluster yet" });
        }
        if store.bytes_used_by(self.caller.key_id(), now()).await.map_err(database_error)?
            < config.max_key_mb.saturating_mul(1 << 20)
        {
            return Ok(());
        }
        let problem = format!(
            "This API key has reached its file storage limit of {} MiB. Delete some files, or ask an administrator \
             to raise `batches.max_key_mb`.",
            config.max_key_mb
        );
        Err(Error::Rule { code: "storage_limit_reached", problem })
    }
}

pub(crate) fn json_reply(body: &Value) -> Response<Body> {
    let mut response = Response::new(Body::from(body.to_string()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Builds the response for one page of a list. See [`list_object`].
pub(crate) fn list_response(found: Vec<Value>, page: Page, is_reversed: bool) -> Response<Body> {
    json_reply(&list_object(found, page, is_reversed))
}

/// Builds one page of a list, in the format that OpenAI and Anthropic share. If `found` fills `page`,
/// its last item is dropped and only sets `has_more`. `is_reversed` reverses the order of the items.
pub(crate) fn list_object(mut found: Vec<Value>, page: Page, is_reversed: bool) -> Value {
    let has_more = found.len() as u64 == page.limit;
    found.truncate(found.len() - usize::from(has_more));
    if is_reversed {
        found.reverse();
    }
    let [first, last] = [found.first(), found.last()].map(|one| one.map(|one| one["id"].clone()));
    json!({ "object": "list", "data": found, "first_id": first, "last_id": last, "has_more": has_more })
}
