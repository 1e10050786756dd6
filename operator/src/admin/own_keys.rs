//! `/api/v1/me/keys`: whoever has signed in makes, renews and ends keys alone, within what the team lets its members have.

use super::fields::{Fields, PathName};
use super::keys::{self, Created, KeyView};
use super::people::team_of;
use super::who::{Who, caller};
use super::{Admin, member_keys};
use crate::error::{AdminError, json};
use axum::Router;
use axum::extract::{Request, State};
use axum::response::Response;
use axum::routing::{delete, get, post};
use http::{HeaderMap, StatusCode};
use ledger::model::ScopeKind;
use serde_json::json as value;
use std::sync::Arc;
use store::identity::{
    Actor, Caller, Key, KeyChange, KeyRef, ListPage, NewKey, Owner, OwnerChange, OwnerRef, Role, RouteGroup,
};

/// What people say of their own keys. All else is for those who lead the team.
const SAID: [&str; 4] = ["name", "models", "tag", "expires_in_s"];

pub(super) fn router() -> Router<Admin> {
    Router::new()
        .route("/api/v1/me/keys", get(list).post(create))
        .route("/api/v1/me/keys/{key}/rotate", post(rotate))
        .route("/api/v1/me/keys/{key}", delete(revoke))
        .route("/api/v1/me/team", post(choose_team))
}

/// Somebody who may change keys of their own.
pub(super) struct Person {
    pub(super) caller: Arc<Caller>,
    pub(super) id: [u8; 16],
}

impl Person {
    pub(super) async fn of(admin: &Admin, headers: &HeaderMap) -> Result<Self, AdminError> {
        let caller = caller(admin, headers).await?;
        let id = caller.user.filter(|_| caller.scopes.allows(RouteGroup::Own));
        let problem = "sign in first, in the console or with `gateway login`: this key cannot make others";
        let id = id.ok_or_else(|| AdminError::Forbidden(problem.to_owned()))?;
        Ok(Self { caller, id })
    }

    /// With all rights, which only keys of their own are changed with.
    fn who(&self) -> Who {
        Who::of_own(Actor::user(&self.caller.key_name, &self.caller.key_prefix))
    }

    /// The keys that they have, without those that sign-ins and issuers made.
    async fn keys(&self, admin: &Admin) -> Result<Vec<Key>, AdminError> {
        let page = ListPage { user: Some(self.id), ..ListPage::default() };
        let keys = admin.identity.list_keys(false, page).await?;
        Ok(keys.into_iter().filter(|key| !key.is_of_sign_in()).collect())
    }

    async fn own(&self, admin: &Admin, named: &str) -> Result<Key, AdminError> {
        let key = admin.identity.key(&KeyRef::parse(named)?).await?;
        let may_more = key.caller.scopes.allows(RouteGroup::Admin) && !self.caller.scopes.allows(RouteGroup::Admin);
        let is_own = key.caller.user == Some(self.id) && !key.is_of_sign_in() && !may_more;
        is_own.then_some(key).ok_or_else(|| AdminError::NotFound("key of yours".to_owned()))
    }
}

async fn list(State(admin): State<Admin>, headers: HeaderMap) -> Result<Response, AdminError> {
    let person = Person::of(&admin, &headers).await?;
    let team = team_of(&admin, None, Some(person.id)).await?;
    let keys: Vec<KeyView> = person.keys(&admin).await?.iter().map(KeyView::from).collect();
    Ok(json(StatusCode::OK, &value!({ "keys": keys, "most": team.map_or(0, |team| team.members.most) })))
}

async fn create(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let person = Person::of(&admin, &head.headers).await?;
    let mut fields = Fields::of_body(body).await?;
    if let Some(other) = fields.names().find(|name| !SAID.contains(name)) {
        return Err(AdminError::invalid(other, "is set by whoever leads your team"));
    }
    let name = fields.text("name")?.ok_or_else(|| AdminError::invalid("name", "is missing"))?;
    let mut change = keys::change(&admin, &person.who(), None, &mut fields).await?;
    fields.done()?;
    let team = team_of(&admin, None, Some(person.id)).await?;
    let team = team.ok_or_else(|| AdminError::Forbidden("you are in no team: an admin gives you one".to_owned()))?;
    let (had, most) = (person.keys(&admin).await?.len() as u64, team.members.most);
    if had >= most {
        let problem = match most {
            0 => format!("keys of {} are made by whoever leads it", team.name),
            _ => format!("you have {had} keys, and {} lets each member have {most}: end one first", team.name),
        };
        return Err(AdminError::Forbidden(problem));
    }
    member_keys::given(&mut change, &team.members);
    member_keys::within(&admin, &team, &change)?;
    let mut new = NewKey::named(&name);
    new.user = Some(person.id);
    keys::fill(&admin, &mut new, change);
    let (key, secret) = admin.identity.create_key(&new, None, &person.who().actor).await?;
    if person.keys(&admin).await?.len() as u64 > most {
        // Several were made at once. Nobody has seen this secret.
        admin.identity.revoke_key(&KeyRef::Id(key.caller.key_id), &person.who().actor).await?;
        return Err(AdminError::Forbidden(format!(
            "{} lets each member have {most} keys: make one at a time",
            team.name
        )));
    }
    Ok(json(StatusCode::CREATED, &Created { key: secret.expose(), view: KeyView::from(&key) }))
}

async fn rotate(
    State(admin): State<Admin>,
    PathName(which): PathName,
    request: Request,
) -> Result<Response, AdminError> {
    let person = Person::of(&admin, request.headers()).await?;
    let key = person.own(&admin, &which).await?;
    keys::rotate(State(admin), person.who(), PathName(hex::encode(key.caller.key_id)), request).await
}

async fn revoke(
    State(admin): State<Admin>,
    PathName(which): PathName,
    headers: HeaderMap,
) -> Result<Response, AdminError> {
    let person = Person::of(&admin, &headers).await?;
    let key = person.own(&admin, &which).await?;
    keys::revoke(State(admin), person.who(), PathName(hex::encode(key.caller.key_id))).await
}

/// Chooses which of several teams pays for what somebody asks.
async fn choose_team(State(admin): State<Admin>, request: Request) -> Result<Response, AdminError> {
    let (head, body) = request.into_parts();
    let person = Person::of(&admin, &head.headers).await?;
    let mut fields = Fields::of_body(body).await?;
    let named = fields.text("team")?.ok_or_else(|| AdminError::invalid("team", "is missing"))?;
    fields.done()?;
    let teams = admin.identity.teams_of(person.id).await?;
    let Some((id, name)) = teams.iter().find(|(id, name)| *name == named || hex::encode(id) == named) else {
        let names: Vec<&str> = teams.iter().map(|(_, name)| name.as_str()).collect();
        return Err(AdminError::invalid("team", format!("must be one of yours: {}", names.join(", "))));
    };
    if person.caller.team != Some(*id) {
        if person.caller.role == Some(Role::TeamLead) {
            let problem =
                "you lead your team, and stay in it: the header X-Tokligence-Team has another one pay for a request";
            return Err(AdminError::Forbidden(problem.to_owned()));
        }
        let team = admin.identity.owner(ScopeKind::Team, &OwnerRef::Id(*id)).await?;
        for key in person.keys(&admin).await?.iter().filter(|key| key.own_team.is_none()) {
            let models = Some(key.caller.models.iter().map(str::to_owned).collect());
            member_keys::within(&admin, &team, &KeyChange { models, ..KeyChange::default() }).map_err(|why| {
                AdminError::Forbidden(format!("end your key {} first, since {why}", key.caller.key_name))
            })?;
        }
    }
    let change = OwnerChange { keeps_teams: true, team: Some(Some(*id)), ..OwnerChange::default() };
    let of = OwnerRef::Id(person.id);
    let changed: Owner = admin.identity.update_owner(ScopeKind::User, &of, &change, &person.who().actor).await?;
    Ok(json(StatusCode::OK, &value!({ "user": changed.name, "team": name })))
}
