//! Compares `resolve` with the inheritance of the SQL view that 0.3.0 reads. Model lists are compared for each level.

use super::super::key_query::keys_where;
use super::super::rows::{
    self, BASE_SOFT_BITS, EXTRA_SOFT_COLUMN, allowed_ips, optional_priority, optional_role, strings,
};
use super::*;
use gateway_config::AllowedIps;
use ledger::model::Priority;
use std::sync::Arc;
use tenants::delegation::Delegation;
use tenants::limits::limit_table::{SOFT_INDEX, VALUE_COUNT, columns};
use tenants::limits::time_zone::ZoneName;
use tenants::model_quotas::{self, ModelQuotas};
use tenants::owner::MemberKeys;
use tenants::policy::{EndUserSettings, OwnerPolicy, Policy};
use tenants::tier::Tier;

const ANCESTOR_PREFIXES: [&str; 2] = ["parent_", "grandparent_"];

struct OwnerState {
    members: MemberKeys,
    is_primary_team: bool,
    is_member: bool,
}

fn apply(this: Delegation, record: &mut Policy, owner: &OwnerState, is_sign_in: bool) -> bool {
    // The lead role applies only to the team that the user currently leads.
    let leads_elsewhere = record.role == Some(Role::TeamLead) && !owner.is_primary_team;
    let limit = if leads_elsewhere { Some(Role::GatewayUser) } else { this.role_limit };
    record.role = record.role.map(|role| limit.map_or(role, |limit| role.intersect(limit)));
    let bound = this.fallback_priority.map_or(0, |it| owner.members.priority.unwrap_or(it).0);
    record.priority = record.priority.max(bound);
    record.ceiling = record.ceiling.max(bound);
    match this.creator {
        Some(Role::TeamLead) => owner.is_member,
        // Without a team, nothing would limit a key that a member created.
        Some(Role::GatewayUser) => is_sign_in || record.team.is_some() && owner.is_member,
        _ => true,
    }
}

fn effective_record(row: &Row) -> Result<Policy, StoreError> {
    let mut record = record(row)?;
    let suspended_at = suspended_since(row, &record)?;
    // If sign-ins must be renewed, a user's keys stop working when the sign-in lapses. A token counts as a sign-in.
    let origin = row.optional_text("origin")?.unwrap_or_default();
    let has_token = origin.starts_with("issuer:");
    let signed_in_until = row.optional_unsigned("user_signed_in_until")?.filter(|_| !has_token);
    if let Some(team) = &mut record.team {
        team.member_models = member_models(row)?;
        team.regions = optional_strings(row, "team_regions")?;
        team.allowed_ips = allow_lists(row, &["team_allowed_ips", "team_profile_allowed_ips"])?;
    }
    for (team, prefix) in record.ancestors.iter_mut().zip(ANCESTOR_PREFIXES) {
        let column = |name: &str| format!("{prefix}{name}");
        team.member_models = optional_strings(row, &column("member_models"))?;
        team.member_priority = optional_priority(row, &column("member_priority"))?.unwrap_or_default().0;
        team.regions = optional_strings(row, &column("regions"))?;
        team.allowed_ips = allow_lists(row, &[&column("allowed_ips"), &column("profile_allowed_ips")])?;
    }
    record.allowed_ips = allow_lists(row, &["allowed_ips", "profile_allowed_ips", "user_profile_allowed_ips"])?;
    let is_sign_in = has_token || origin.starts_with("sign-in");
    let has_rights = apply(delegation(row)?, &mut record, &owner_state(row)?, is_sign_in);
    let lost_team_at = (!has_rights).then_some(1);
    record.expires_at = [record.expires_at, suspended_at, signed_in_until, lost_team_at].into_iter().flatten().min();
    Ok(record)
}

fn suspended_since(row: &Row, record: &Policy) -> Result<Option<u64>, StoreError> {
    let mut since = row.optional_unsigned("suspended_at")?;
    for prefix in ANCESTOR_PREFIXES.iter().take(record.ancestors.len()) {
        since = since.or(row.optional_unsigned(&format!("{prefix}suspended_at"))?);
    }
    Ok(since)
}

fn delegation(row: &Row) -> Result<Delegation, StoreError> {
    Ok(Delegation {
        creator: optional_role(row, "creator_role")?,
        role_limit: optional_role(row, "role_limit")?,
        team_fixed: row.optional_unsigned("team_fixed")?.is_some(),
        models_bounded: row.optional_unsigned("models_bounded")?.is_some(),
        fallback_priority: optional_priority(row, "fallback_priority")?,
        is_secret_shared: is_secret_shared(row)?,
    })
}

fn is_secret_shared(row: &Row) -> Result<bool, StoreError> {
    Ok(row.optional_unsigned("secret_private")?.is_none())
}

fn owner_state(row: &Row) -> Result<OwnerState, StoreError> {
    let is_primary_team = row.optional_bytes::<16>("team_id")? == row.optional_bytes("user_team_id")?;
    let has_user = row.optional_bytes::<16>("user_id")?.is_some();
    let priority = optional_priority(row, "member_priority")?;
    Ok(OwnerState {
        members: MemberKeys { models: member_models(row)?, priority, ..MemberKeys::default() },
        is_primary_team,
        is_member: !has_user || is_primary_team || row.unsigned("memberships")? > 0,
    })
}

fn allow_lists(row: &Row, columns: &[&str]) -> Result<Vec<AllowedIps>, StoreError> {
    let lists = columns.iter().map(|column| allowed_ips(row, column));
    lists.filter(|list| !list.as_ref().is_ok_and(AllowedIps::is_empty)).collect()
}

fn record(row: &Row) -> Result<Policy, StoreError> {
    let role = optional_role(row, "user_role")?;
    let user = owner_limits(row, "user_id", "user_")?;
    let ancestors = [owner_limits(row, "parent_id", "parent_")?, owner_limits(row, "grandparent_id", "grandparent_")?];
    // A shared secret needs the newest record format, and matters only for a key that can act as a user.
    let has_user = user.is_some() || row.optional_text("people_by")?.is_some();
    Ok(Policy {
        id: row.id("id")?,
        name: row.text("name")?,
        prefix: row.text("key_prefix")?,
        tier: tier(&row.text("tier")?)?,
        priority: priority_number(row.unsigned("priority")?)?,
        ceiling: priority_number(row.unsigned("priority_ceiling")?)?,
        version: row.unsigned("version")?,
        limits: limits(row, "")?,
        user,
        team: owner_limits(row, "team_id", "team_")?,
        ancestors: ancestors.into_iter().flatten().collect(),
        role,
        scopes: Scopes::parse(strings(row, "scopes")?).map_err(|_| StoreError::Corrupt("scopes".to_owned()))?,
        models_bounded: delegation(row)?.models_bounded,
        models: strings(row, "models")?,
        expires_at: row.optional_unsigned("expires_at")?,
        model_quotas: model_quotas(row, "")?,
        end_users: end_user_settings(row)?,
        mcp_profile: row.optional_text("mcp_profile")?,
        is_secret_shared: has_user && is_secret_shared(row)?,
        allowed_ips: Vec::new(),
    })
}

fn end_user_settings(row: &Row) -> Result<Option<EndUserSettings>, StoreError> {
    let Some(by) = row.optional_text("people_by")? else { return Ok(None) };
    let limits = row.optional_text("people_limits")?.map_or(Some(Limits::default()), |text| rows::parse_limits(&text));
    Ok(Some(EndUserSettings {
        source: by,
        limits: limits.ok_or_else(|| StoreError::Corrupt("people_profile".to_owned()))?,
    }))
}

fn model_quotas(row: &Row, prefix: &str) -> Result<Vec<ModelQuotas>, StoreError> {
    let text = row.optional_text(&format!("{prefix}model_quotas"))?.unwrap_or_default();
    model_quotas::decode(&text).ok_or_else(|| StoreError::Corrupt("model_quotas".to_owned()))
}

fn member_models(row: &Row) -> Result<Vec<String>, StoreError> {
    optional_strings(row, "member_models")
}

fn optional_strings(row: &Row, column: &str) -> Result<Vec<String>, StoreError> {
    if row.optional_text(column)?.is_some() { strings(row, column) } else { Ok(Vec::new()) }
}

fn owner_limits(row: &Row, id: &str, prefix: &str) -> Result<Option<OwnerPolicy>, StoreError> {
    let Some(id) = row.optional_bytes(id)? else { return Ok(None) };
    // If the ID has no matching row, the owner has version 0 and no limits.
    let version = row.optional_unsigned(&format!("{prefix}version"))?.unwrap_or(0);
    Ok(Some(OwnerPolicy {
        id,
        name: row.optional_text(&format!("{prefix}name"))?.map(Arc::from),
        version,
        limits: limits(row, prefix)?,
        model_quotas: model_quotas(row, prefix)?,
        mcp_profile: row.optional_text(&format!("{prefix}mcp_profile"))?,
        ..OwnerPolicy::default()
    }))
}

fn limits(row: &Row, prefix: &str) -> Result<Limits, StoreError> {
    let mut values = [0; VALUE_COUNT];
    for (value, column) in values.iter_mut().zip(columns()) {
        *value = row.optional_unsigned(&format!("{prefix}{column}"))?.unwrap_or(0);
    }
    values[SOFT_INDEX] |=
        row.optional_unsigned(&format!("{prefix}{EXTRA_SOFT_COLUMN}"))?.unwrap_or(0) << BASE_SOFT_BITS;
    let zone = row.optional_text(&format!("{prefix}time_zone"))?.unwrap_or_default();
    let time_zone = ZoneName::parse(&zone).map_err(|_| StoreError::Corrupt(format!("time zone {zone}")))?;
    Ok(Limits { time_zone, ..Limits::from_values(values) })
}

fn tier(name: &str) -> Result<Tier, StoreError> {
    Tier::parse(name).ok_or_else(|| StoreError::Corrupt(format!("tier {name}")))
}

fn priority_number(value: u64) -> Result<u8, StoreError> {
    u8::try_from(value).map_err(|_| StoreError::Corrupt("priority".to_owned()))
}

async fn compare(store: &Store) -> usize {
    let rows = store.fetch_all(sql("SELECT * FROM callers_with_parents ORDER BY created_at, id")).await.unwrap();
    let keys = store.key_rows(keys_where("1 = 1")).await.unwrap();
    assert_eq!(rows.len(), keys.len());
    for (row, key) in rows.iter().zip(keys) {
        let old = effective_record(row).unwrap();
        assert_eq!(key.policy(None), old);
        let alone = store.key_rows(keys_where("id = $1").bind(old.id)).await.unwrap();
        assert_eq!(alone[0].policy(None), old);
        let key = key.into_key();
        assert_eq!(key.is_disabled(), row.optional_unsigned("disabled_at").unwrap().is_some());
        assert_eq!(key.is_suspended(), suspended_since(row, &old).unwrap().is_some());
        assert_eq!(key.owner_is_member(), owner_state(row).unwrap().is_member);
    }
    rows.len()
}

#[tokio::test]
async fn the_keys_of_every_release_resolve_as_in_the_view() {
    let server = PostgresServer::start().unwrap();
    for (fixture, number) in support::StorageFixture::all().unwrap().iter().zip(0..) {
        let dir = tempfile::tempdir().unwrap();
        fixture.unpack(dir.path()).unwrap();
        let name = format!("release{number}");
        let postgres = server.create_database(&name).unwrap();
        server.restore(&name, &fixture.text("postgres.sql").unwrap()).unwrap();
        for url in [format!("sqlite:{}", dir.path().join("identity.db").display()), postgres] {
            assert!(compare(&opened(&url).await).await > 0, "{url}");
        }
    }
}

struct Random(u64);

impl Random {
    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        items[(self.0 >> 33) as usize % items.len()].clone()
    }

    fn list(&mut self, lists: &[&str]) -> Vec<String> {
        self.pick(lists).split_whitespace().map(str::to_owned).collect()
    }

    fn ips(&mut self) -> AllowedIps {
        AllowedIps::parse(&self.list(&["", "", "10.0.0.0/8", "10.1.0.0/16 ::1"])).unwrap()
    }
}

async fn random_company(store: &Store, random: &mut Random) {
    let mut rpm = LimitsChange::default();
    rpm.set("input_tpm", Some(9));
    for name in ["p", "q"] {
        store.set_profile(name, &rpm, Some(&random.ips()), &actor()).await.unwrap();
    }
    let priorities = [None, Some(Priority(2)), Some(Priority(7))];
    let suspensions = [None, None, None, None, None, Some(5)];
    let mut teams = vec![None];
    let mut users = vec![None];
    let mut scopes = Vec::new();
    for number in 0..30 {
        let kind = if number < 12 { ScopeKind::Team } else { ScopeKind::User };
        let mut new = OwnerSettings::named(kind, &format!("owner {number}"));
        new.limits.session_tokens = random.pick(&[0, 5, 6]);
        new.limits.time_zone = ZoneName::parse(random.pick(&["", "Asia/Tokyo"])).unwrap();
        new.profile = random.pick(&["", "p", "q"]).to_owned();
        new.suspended_at = random.pick(&suspensions);
        if kind == ScopeKind::Team {
            new.parent = random.pick(&teams);
            new.members.models = random.list(&["", "a b", "a*"]);
            new.members.priority = random.pick(&priorities);
            new.regions = random.list(&["", "eu", "us eu"]);
            new.allowed_ips = random.ips();
        } else {
            new.team = random.pick(&teams);
            new.role = random.pick(&Role::ALL);
        }
        // A fourth level of teams is rejected.
        let Ok(owner) = store.create_owner(new, None, &actor()).await else { continue };
        teams.extend(owner.scope.team().map(Some));
        users.extend(owner.scope.user().map(Some));
        scopes.push(owner.scope);
    }
    for number in 0..120 {
        let mut new = KeySettings::named(&format!("key {number}"));
        (new.user, new.team) = (random.pick(&users), random.pick(&teams).filter(|_| number % 2 == 0));
        new.priority = Priority(random.pick(&[1, 5, 9]));
        new.ceiling = Priority(random.pick(&[0, 1]));
        new.models = random.list(&["", "a c", "ab"]);
        new.profile = random.pick(&["", "p", "q"]).to_owned();
        new.allowed_ips = random.ips();
        new.suspended_at = random.pick(&suspensions);
        new.expires_at = random.pick(&[None, Some(1 << 60)]);
        if new.user.is_none() {
            (new.end_user_source, new.end_user_profile) = ("user".to_owned(), random.pick(&["", "p"]).to_owned());
        }
        new.delegation = Delegation {
            creator: Some(random.pick(&Role::ALL)),
            role_limit: random.pick(&[None, Some(Role::GatewayUser), Some(Role::GatewayAdmin)]),
            team_fixed: random.pick(&[false, false, true]),
            models_bounded: random.pick(&[false, true]),
            fallback_priority: random.pick(&priorities),
            is_secret_shared: random.pick(&[false, true]),
        };
        let (key, _) = store.create_key(&new, None, &actor()).await.unwrap();
        let origin = random.pick(&[None, None, Some("issuer:x"), Some("sign-in"), Some("litellm:1")]);
        store
            .database
            .run(sql("UPDATE api_keys SET origin = $2 WHERE id = $1").bind(key.id).bind(origin))
            .await
            .unwrap();
        if new.user.is_some() && new.team.is_some() && number % 4 == 0 {
            let member = sql("INSERT INTO more_teams (user_id, team_id) VALUES ($1, $2) ON CONFLICT DO NOTHING");
            store.database.run(member.bind(new.user).bind(new.team)).await.unwrap();
        }
        scopes.push(key.id.scope());
    }
    let mut quota = LimitsChange::default();
    quota.set("tokens_per_day", Some(7));
    for _ in 0..8 {
        store.set_model_quotas(random.pick(&scopes), &["a".to_owned()], &quota, &actor()).await.unwrap();
        let lapse = sql("UPDATE users SET signed_in_until = 77 WHERE id = $1").bind(random.pick(&users));
        store.database.run(lapse).await.unwrap();
        let patch = OwnerPatch { parent: Some(random.pick(&teams)), ..OwnerPatch::default() };
        let moved = OwnerRef::Id(random.pick(&teams[1..]).unwrap().0);
        _ = store.update_owner(ScopeKind::Team, &moved, &patch, &actor()).await;
    }
    for _ in 0..4 {
        _ = store.remove_owner(random.pick(&scopes[..20]), "gone", &actor()).await;
    }
}

#[tokio::test]
async fn the_keys_of_random_companies_resolve_as_in_the_view() {
    let server = PostgresServer::start().unwrap();
    let dir = tempfile::tempdir().unwrap();
    for seed in 0..12 {
        let name = format!("company{seed}");
        let sqlite = format!("sqlite:{}", dir.path().join(&name).display());
        let store = opened(&if seed % 3 == 0 { server.create_database(&name).unwrap() } else { sqlite }).await;
        random_company(&store, &mut Random(seed)).await;
        assert_eq!(compare(&store).await, 120, "seed {seed}");
    }
}
