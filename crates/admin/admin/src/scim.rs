//! The SCIM 2.0 endpoints (RFC 7644), through which a company's directory provisions users and groups.

mod edit;
mod path;
mod query;
mod schema;
pub(crate) mod status;

use crate::error::{AdminError, scim_json};
use crate::input::fields::read_body;
use crate::oidc::ScimClient;
use crate::state::Admin;
use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use base::clock::wall_us;
use dialects::json_limits::parse_tree;
use http::header::LOCATION;
use http::request::Parts;
use http::{Method, StatusCode};
use query::Parameters;
use serde_json::{Value, json};
use std::time::Duration;
use store::db::for_revocation;
use store::error::StoreError;
use store::format::{parse_id, rfc3339};
use store::identity::{ScimCondition, ScimKind, ScimQuery, ScimRejection, ScimResource};

pub(crate) const PREFIX: &str = "/scim/v2";

/// The maximum time that a response waits until its request is recorded.
const RECORD_WAIT: Duration = Duration::from_secs(1);

/// Serves every path under `/scim/v2`, so that an unknown path also gets an error in SCIM's format.
pub(crate) async fn serve(
    State(admin): State<Admin>,
    Extension(client): Extension<ScimClient>,
    request: Request,
) -> Response {
    if let Err(error) = admin.capacity.require_ledger_state() {
        return error.into_scim_response();
    }
    let (head, body) = request.into_parts();
    let path = head.uri.path().strip_prefix(PREFIX).unwrap_or_default().trim_matches('/');
    let (collection, id) = path.split_once('/').map_or((path, None), |(collection, id)| (collection, Some(id)));
    let base_url = format!("{}{PREFIX}", client.public_url(&head));
    let kind = schema::KINDS.into_iter().find(|kind| collection.strip_suffix('s') == Some(kind.as_str()));
    let result = match kind {
        _ if ["Bulk", "Me", ".search"].contains(&id.unwrap_or(collection)) => Err(AdminError::NotImplemented),
        Some(kind) => Collection { admin: &admin, client: &client, kind, base_url }.serve(&head, id, body).await,
        None => match schema::discovery_document(collection, id, &base_url) {
            Some(document) if head.method == Method::GET => Ok(scim_json(StatusCode::OK, &document)),
            Some(_) => Err(AdminError::MethodNotAllowed),
            None => Err(not_found()),
        },
    };
    record_request(&admin, &client, &head.method, kind, result.as_ref().err()).await;
    result.unwrap_or_else(AdminError::into_scim_response)
}

fn not_found() -> AdminError {
    AdminError::NotFoundWithMessage("The SCIM resource was not found.".to_owned())
}

fn from_store(error: StoreError) -> AdminError {
    if matches!(error, StoreError::NotFound(_)) { not_found() } else { error.into() }
}

/// Records a request for `gateway doctor` and the console.
async fn record_request(
    admin: &Admin,
    client: &ScimClient,
    method: &Method,
    kind: Option<ScimKind>,
    error: Option<&AdminError>,
) {
    // Directories routinely look for resources that do not exist.
    let is_lookup = [Method::GET, Method::DELETE].contains(method) && error == Some(&not_found());
    let rejection = error.filter(|_| !is_lookup).map(|error| ScimRejection {
        at: wall_us(),
        request: kind.map_or_else(|| method.to_string(), |kind| format!("{method} /{}s", kind.as_str())),
        message: error.to_string(),
    });
    if !client.should_record(rejection.is_some()) {
        return;
    }
    let identity = admin.identity.clone();
    let issuer = client.directory.issuer.clone();
    let record = tokio::spawn(async move {
        if let Err(error) = identity.record_scim_request(&issuer, rejection).await {
            tracing::warn!(%error, "failed to record a SCIM request");
        }
    });
    // The record waits for the directory's other changes, but the response to a deactivation must not.
    let _ = tokio::time::timeout(RECORD_WAIT, record).await;
}

/// The users or the groups of the calling directory.
struct Collection<'a> {
    admin: &'a Admin,
    client: &'a ScimClient,
    kind: ScimKind,
    base_url: String,
}

impl Collection<'_> {
    async fn serve(&self, head: &Parts, id: Option<&str>, body: Body) -> Result<Response, AdminError> {
        let parameters = Parameters::from_uri(&head.uri)?;
        let id = id.map(|id| parse_id(id).ok_or_else(not_found)).transpose()?;
        let identity = &self.admin.identity;
        let directory = &self.client.directory;
        let resource = match (head.method.as_str(), id) {
            ("GET", None) => return self.list(&parameters).await,
            ("GET", Some(id)) => self.find(id, &parameters).await?,
            ("POST", None) | ("PUT" | "PATCH", Some(_)) => {
                let body = read_json(body).await?;
                let apply = if head.method == Method::PATCH { edit::patch } else { edit::replace };
                let edit = |resource: &mut ScimResource| apply(self.kind, resource, &body);
                let resource =
                    identity.save_scim_resource(directory, self.kind, id, &edit).await.map_err(from_store)?;
                self.publish(&resource).await;
                resource
            }
            ("DELETE", Some(id)) => {
                self.publish(&identity.delete_scim_resource(directory, self.kind, id).await.map_err(from_store)?).await;
                return Ok(StatusCode::NO_CONTENT.into_response());
            }
            _ => return Err(AdminError::MethodNotAllowed),
        };
        let document = self.render(&resource, &parameters);
        Ok(match id {
            Some(_) => scim_json(StatusCode::OK, &document),
            None => {
                let location = [(LOCATION, self.location(self.kind, resource.id))];
                (location, scim_json(StatusCode::CREATED, &document)).into_response()
            }
        })
    }

    async fn list(&self, parameters: &Parameters) -> Result<Response, AdminError> {
        let query = parameters.to_query(self.kind)?;
        let page = self.admin.identity.scim_resources(&self.client.directory.issuer, &query).await?;
        let resources = page.resources.iter().map(|resource| self.render(resource, parameters)).collect();
        Ok(scim_json(StatusCode::OK, &schema::list_response(resources, page.total, query.offset + 1)))
    }

    async fn find(&self, id: [u8; 16], parameters: &Parameters) -> Result<ScimResource, AdminError> {
        let conditions = vec![ScimCondition::Id(id)];
        let with_members = parameters.returns("members");
        let query = ScimQuery { kind: self.kind, conditions, offset: 0, limit: 1, with_members };
        let mut page = self.admin.identity.scim_resources(&self.client.directory.issuer, &query).await?;
        page.resources.pop().ok_or_else(not_found)
    }

    /// Sends a user's change to all nodes, so that a deactivation does not wait behind other changes in the outbox.
    async fn publish(&self, resource: &ScimResource) {
        let Some(user) = resource.user else { return };
        if let Err(error) = for_revocation(self.admin.keys.publish_limits(&self.admin.identity, user.scope())).await {
            tracing::warn!(
                %error,
                "a SCIM change is saved, and will reach the other nodes when the leader is available"
            );
        }
    }

    fn location(&self, kind: ScimKind, id: [u8; 16]) -> String {
        format!("{}/{}s/{}", self.base_url, kind.as_str(), hex::encode(id))
    }

    fn render(&self, resource: &ScimResource, parameters: &Parameters) -> Value {
        let mut fields = resource.attributes.clone();
        if self.kind == ScimKind::Group {
            let member =
                |id: &[u8; 16]| json!({ "value": hex::encode(id), "$ref": self.location(ScimKind::User, *id) });
            fields.insert("members".to_owned(), resource.members.iter().map(member).collect());
        }
        let meta = json!({
            "resourceType": self.kind.as_str(),
            "created": rfc3339(resource.created_at),
            "lastModified": rfc3339(resource.updated_at),
            "location": self.location(self.kind, resource.id),
        });
        fields.insert("meta".to_owned(), meta);
        fields.retain(|name, _| parameters.returns(name));
        fields.insert("schemas".to_owned(), json!([schema::urn(self.kind.as_str())]));
        fields.insert("id".to_owned(), hex::encode(resource.id).into());
        fields.into()
    }
}

async fn read_json(body: Body) -> Result<Value, AdminError> {
    let json = parse_tree(&read_body(body).await?).filter(Value::is_object);
    json.ok_or_else(|| {
        AdminError::invalid("invalidSyntax", "The request body must be a JSON object with at most 100,000 values.")
    })
}
