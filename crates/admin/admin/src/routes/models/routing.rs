//! `/api/v1/admin/circuits` and `/api/v1/admin/routes`: the availability of targets, and the routing of a model's
//! requests.

use crate::auth::principal::AdminPrincipal;
use crate::error::AdminError;
use crate::input::fields::PathName;
use crate::input::handler::{BodyInput, Input, Outcome, Reply};
use crate::state::Admin;
use crate::targets::rule_view::SampleRequest;
use crate::targets::{circuits, route_view};
use crate::tenants;
use admin_api::models::circuits::{CircuitBreaker, CircuitList, SetCircuitRequest};
use admin_api::models::routes::{ExplainRouteQuery, RouteExplanation};
use axum::extract::State;
use base::clock::wall_us;
use gateway_config::RoutingRule;
use store::identity::{Key, KeyRef, Owners};

pub(crate) async fn list(State(admin): State<Admin>, _: Input) -> Outcome<CircuitList> {
    Ok(Reply::ok(&CircuitList { circuits: circuits::all(&admin.app) }))
}

pub(crate) async fn show(State(admin): State<Admin>, PathName(target): PathName, _: Input) -> Outcome<CircuitBreaker> {
    let found = circuits::all(&admin.app).into_iter().find(|circuit| circuit.target == target);
    Ok(Reply::ok(&found.ok_or_else(|| AdminError::not_found("target", &target))?))
}

pub(crate) async fn set(
    State(admin): State<Admin>,
    PathName(target): PathName,
    principal: AdminPrincipal,
    mut input: BodyInput<SetCircuitRequest>,
) -> Outcome<CircuitBreaker> {
    let SetCircuitRequest { state } = input.body().await?;
    let open = match state.as_deref() {
        Some("open") => true,
        Some("closed") => false,
        _ => return Err(AdminError::invalid("state", "must be `open` (stop requests) or `closed` (resume requests)")),
    };
    let circuit = circuits::set_for_target(&admin.app, &target, open, &principal.actor.to_string()).await?;
    tracing::info!(circuit = %target, open, by = %principal.actor, "an operator changed the state of a circuit breaker");
    Ok(Reply::ok(&circuit))
}

pub(crate) async fn explain(
    State(admin): State<Admin>,
    PathName(model): PathName,
    input: Input<ExplainRouteQuery>,
) -> Outcome<RouteExplanation> {
    let request = sample_request(&admin, input.query()?).await?;
    Ok(Reply::ok(&route_view::explain(&admin.app, &model, &request)))
}

/// Looks up the API key and the team of the request to explain.
async fn sample_request(admin: &Admin, query: ExplainRouteQuery) -> Result<SampleRequest, AdminError> {
    let endpoint = query.endpoint.unwrap_or_else(|| "chat".to_owned());
    if RoutingRule::endpoint_types().all(|known| known != endpoint) {
        let known = Vec::from_iter(RoutingRule::endpoint_types()).join(", ");
        return Err(AdminError::invalid("endpoint", format!("The endpoint type must be one of these: {known}.")));
    }
    let mut key = match &query.key {
        Some(key) => admin.identity.key(&KeyRef::parse(key)?).await.map_err(AdminError::from_lookup(key))?,
        None => tenants::member_key(admin, Owners::default()),
    };
    if let Some(team) = &query.team {
        let teams = tenants::team_with_ancestors(admin, Some(tenants::team_id(admin, team).await?)).await?;
        key = Key::new(key.stored, Owners { teams, ..key.owners }, wall_us());
    }
    Ok(SampleRequest {
        caller: key.caller,
        has_key: query.key.is_some(),
        tag: query.tag,
        endpoint,
        input_tokens: query.input_tokens.unwrap_or(1_000),
    })
}
