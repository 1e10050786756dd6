//! The users and groups that a company's directory provisions with SCIM, and the operations on them.

use super::{Identity, OwnerRef};
use crate::audit::Actor;
use crate::error::StoreError;
use crate::role::Role;
use ledger::model::UserId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The directory of one issuer, with the rules that map its groups to teams and roles.
#[derive(Clone, Debug)]
pub struct ScimDirectory {
    /// The issuer's name in the configuration.
    pub issuer: String,
    /// The `iss` claim of the issuer's tokens.
    pub issuer_url: String,
    /// The limits profile of new users. An empty string means no profile.
    pub user_profile: String,
    /// The email domains that belong only to other issuers.
    pub foreign_domains: Vec<String>,
    /// The team names by group, or `None` if groups do not assign teams. Without entries, groups match by name.
    pub teams: Option<BTreeMap<String, String>>,
    /// The groups that assign a role, starting with the most privileged role.
    pub roles: Vec<RoleMapping>,
}

/// An entry in an issuer's `roles`.
#[derive(Clone, Debug)]
pub struct RoleMapping {
    /// The group's name or `externalId`.
    pub group: String,
    /// The role of the group's members.
    pub role: Role,
    /// The team that a lead's role specifies.
    pub team: Option<String>,
}

impl ScimDirectory {
    pub(super) fn actor(&self) -> Actor {
        Actor::user("SCIM", &self.issuer)
    }

    /// Returns whether the directory can give a user this role. Only then can it decide who signs in as such a user.
    pub(super) fn can_grant(&self, role: Role) -> bool {
        role == Role::GatewayUser || role != Role::RootAdmin && self.roles.iter().any(|mapped| mapped.role == role)
    }

    /// Returns the email address for the gateway user of `resource`, unless it is invalid or belongs to another issuer.
    pub(super) fn email(&self, resource: &ScimResource) -> Option<String> {
        let OwnerRef::Email(email) = OwnerRef::parse(resource.email().or(resource.text("userName"))?) else {
            return None;
        };
        let (_, domain) = email.rsplit_once('@')?;
        let is_foreign = self.foreign_domains.iter().any(|foreign| foreign.eq_ignore_ascii_case(domain));
        (!is_foreign).then_some(email)
    }
}

/// The type of a SCIM resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScimKind {
    /// A user, which belongs to one gateway user.
    User,
    /// A group of users.
    Group,
}

impl ScimKind {
    /// Returns the name of the resource type in SCIM and SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::User => "User",
            Self::Group => "Group",
        }
    }

    /// Returns the attribute that is required, and unique within a directory.
    pub fn name_attribute(self) -> &'static str {
        match self {
            Self::User => "userName",
            Self::Group => "displayName",
        }
    }
}

/// A user or group as the directory sent it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScimResource {
    /// The resource's ID, which differs from the ID of the gateway user.
    pub id: [u8; 16],
    /// The attributes by their SCIM names, except for `members`.
    pub attributes: Map<String, Value>,
    /// The IDs of a group's users.
    pub members: BTreeSet<[u8; 16]>,
    /// The gateway user that a stored user belongs to.
    pub user: Option<UserId>,
    /// The creation time, in microseconds since the Unix epoch.
    pub created_at: u64,
    /// The time of the last change, in microseconds since the Unix epoch.
    pub updated_at: u64,
}

impl ScimResource {
    /// Returns a string attribute, unless it is missing or blank.
    pub fn text(&self, attribute: &str) -> Option<&str> {
        self.attributes.get(attribute)?.as_str().filter(|text| !text.trim().is_empty())
    }

    /// Returns the primary email address, or else the first.
    pub(super) fn email(&self) -> Option<&str> {
        let emails = self.attributes.get("emails")?.as_array()?;
        emails.iter().find(|email| email["primary"] == true).or(emails.first())?["value"].as_str()
    }
}

/// A condition that listed resources must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScimCondition {
    /// The resource has this ID.
    Id([u8; 16]),
    /// The resource has this unique name, in any case.
    Name(String),
    /// The resource has this `externalId`.
    ExternalId(String),
    /// The user has this primary email address, in any case.
    Email(String),
    /// The group contains the user with this ID.
    Member([u8; 16]),
}

/// A request for one page of resources, in creation order.
#[derive(Clone, Debug)]
pub struct ScimQuery {
    /// The type of the resources.
    pub kind: ScimKind,
    /// The conditions, all of which must be met.
    pub conditions: Vec<ScimCondition>,
    /// The number of resources to skip.
    pub offset: u64,
    /// The maximum number of resources to return.
    pub limit: u64,
    /// Whether to load the members of groups.
    pub with_members: bool,
}

/// One page of resources.
#[derive(Clone, Debug)]
pub struct ScimPage {
    /// The resources on this page.
    pub resources: Vec<ScimResource>,
    /// The number of resources on all pages.
    pub total: u64,
}

/// A function that changes a resource inside the transaction that stores it.
pub type ScimEdit<'a> = &'a (dyn Fn(&mut ScimResource) -> Result<(), StoreError> + Sync);

/// The recent requests of one directory.
#[derive(Clone, Debug, Default)]
pub struct ScimActivity {
    /// The time of the last request, in microseconds since the Unix epoch.
    pub last_request_at: Option<u64>,
    /// The latest rejections, newest first.
    pub rejections: Vec<ScimRejection>,
}

/// A request from a directory that the gateway rejected.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScimRejection {
    /// The time of the request, in microseconds since the Unix epoch.
    pub at: u64,
    /// The request's method and resource type, e.g. `POST /Users`.
    pub request: String,
    /// The error message.
    pub message: String,
}

impl Identity {
    /// Returns one page of an issuer's users or groups.
    pub async fn scim_resources(&self, issuer: &str, query: &ScimQuery) -> Result<ScimPage, StoreError> {
        self.read(self.store().scim_resources(issuer, query)).await
    }

    /// Changes the resource `id`, or creates one if `id` is `None`, and updates the gateway users that it affects.
    ///
    /// # Errors
    /// Returns the error of `edit`, or a [`StoreError`] if the operation fails.
    pub async fn save_scim_resource(
        &self,
        directory: &ScimDirectory,
        kind: ScimKind,
        id: Option<[u8; 16]>,
        edit: ScimEdit<'_>,
    ) -> Result<ScimResource, StoreError> {
        let resource = self.write(self.store().save_scim_resource(directory, kind, id, edit)).await?;
        resource.user.into_iter().for_each(|user| self.mark_stale(user.scope()));
        Ok(resource)
    }

    /// Deletes a resource and returns it. The gateway user of a deleted user is suspended.
    pub async fn delete_scim_resource(
        &self,
        directory: &ScimDirectory,
        kind: ScimKind,
        id: [u8; 16],
    ) -> Result<ScimResource, StoreError> {
        let resource = self.write(self.store().delete_scim_resource(directory, kind, id)).await?;
        resource.user.into_iter().for_each(|user| self.mark_stale(user.scope()));
        Ok(resource)
    }

    /// Records that an issuer's directory has sent a request, and its rejection if there was one.
    pub async fn record_scim_request(&self, issuer: &str, rejection: Option<ScimRejection>) -> Result<(), StoreError> {
        self.write(self.store().record_scim_request(issuer, rejection)).await
    }

    /// Returns the recent requests of an issuer's directory to all nodes.
    pub async fn scim_activity(&self, issuer: &str) -> Result<ScimActivity, StoreError> {
        self.read(self.store().scim_activity(issuer)).await
    }
}
