//! Tests inheritance without a database.

use crate::allowed_ips::AllowedIps;
use crate::caller::Caller;
use crate::delegation::Delegation;
use crate::key::{KeySettings, StoredKey};
use crate::limits::soft_quotas::SoftQuotas;
use crate::narrowing::widened_rule;
use crate::owner::{Owner, OwnerSettings};
use crate::resolve::{Key, Owners, Stop, has_access};
use crate::role::Role;
use crate::source::Source;
use ledger::model::{KeyId, Priority, QuotaWindow, Scope, ScopeKind, TeamId, UserId};
use std::sync::Arc;

fn list(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn owner(kind: ScopeKind, id: u8, change: impl FnOnce(&mut OwnerSettings)) -> Arc<Owner> {
    let mut settings = OwnerSettings::named(kind, &format!("owner {id}"));
    change(&mut settings);
    Arc::new(Owner {
        scope: Scope { kind, id: [id; 16] },
        settings,
        team_name: None,
        parent_name: None,
        version: 1,
        created_at: 0,
        updated_at: 0,
        removed_at: None,
        source: None,
        signed_in_until: None,
        model_quotas: Vec::new(),
        profile_rules: Default::default(),
        is_linked: false,
        email_set_by: None,
        admin_settings: Default::default(),
    })
}

/// Returns a team from rules such as `models=a b;regions=eu`. The parent of team `id` is team `id + 1`.
fn team(id: u8, rules: &str, has_parent: bool) -> Arc<Owner> {
    owner(ScopeKind::Team, id, |team| {
        team.parent = has_parent.then_some(TeamId([id + 1; 16]));
        for (name, value) in rules.split(';').filter_map(|rule| rule.split_once('=')) {
            match name {
                "models" => team.members.models = list(value),
                "regions" => team.regions = list(value),
                "ips" => team.allowed_ips = AllowedIps::parse(&list(&value.replace('%', "/"))).unwrap(),
                "priority" => team.members.priority = Some(Priority(value.parse().unwrap())),
                "suspended" => team.suspended_at = Some(value.parse().unwrap()),
                other => panic!("{other}"),
            }
        }
    })
}

/// Returns a key of a user in the first of `teams`, which are separated by `/`. A network has `%` instead.
fn key(teams: &str, change: impl FnOnce(&mut KeySettings)) -> Key {
    let count = teams.split('/').count();
    let teams = teams.split('/').zip(1..).map(|(rules, id)| team(id, rules, usize::from(id) < count));
    let all: Vec<_> = teams.chain([owner(ScopeKind::User, 9, |user| user.team = Some(TeamId([1; 16])))]).collect();
    let mut settings = KeySettings { user: Some(UserId([9; 16])), ..KeySettings::named("app") };
    change(&mut settings);
    let owners = Owners::find(&settings, |scope| all.iter().find(|owner| owner.scope == scope).cloned());
    Key::new(StoredKey::new(KeyId([8; 16]), settings), owners, 0)
}

fn allows(caller: &Caller, model: &str) -> bool {
    caller.model_lists().all(|list| list.allows(model))
}

#[test]
fn every_level_narrows_the_models_of_a_key_whoever_created_it() {
    for creator in Role::ALL {
        let key = key("models=a b c/models=a b d/models=a c d", |key| {
            key.team = Some(TeamId([1; 16]));
            key.models = list("a b c d e");
            key.delegation =
                Delegation { creator: Some(creator), ..Delegation::default() }.restricted_to(creator, Priority(5));
        });
        assert_eq!(
            ["a", "b", "c", "d", "e"].map(|model| allows(&key.caller, model)),
            [true, false, false, false, false]
        );
    }
}

#[test]
fn only_an_admins_key_escapes_the_priority_of_its_own_team() {
    let urgent = |fallback_priority| {
        move |key: &mut KeySettings| {
            (key.priority, key.ceiling) = (Priority(1), Priority(0));
            key.delegation.fallback_priority = fallback_priority;
        }
    };
    for (teams, fallback, expected) in [
        ("priority=6", None, 0),
        ("priority=6/priority=3", None, 3),
        ("priority=6/priority=3", Some(Priority(5)), 6),
        ("/priority=3", Some(Priority(5)), 5),
        ("priority=2//priority=7", Some(Priority(5)), 7),
    ] {
        assert_eq!(key(teams, urgent(fallback)).caller.ceiling, Priority(expected), "{teams} {fallback:?}");
    }
}

#[test]
fn a_stopped_key_names_its_reason_and_counts_as_expired() {
    let suspended = key("//suspended=40", |_| {});
    assert!(matches!(suspended.stop(50), Some(Stop::Suspended(Some(team))) if team.name == "owner 3"));
    assert_eq!(suspended.caller.expires_at, Some(40));
    let expiring = key("", |key| key.expires_at = Some(40));
    assert_eq!((expiring.stop(39), expiring.stop(40)), (None, Some(Stop::Expired)));
    let outside = key("/", |key| (key.team, key.delegation.creator) = (Some(TeamId([2; 16])), Some(Role::TeamLead)));
    assert_eq!((outside.stop(50), outside.caller.expires_at), (Some(Stop::NotInTeam), Some(1)));
    assert_eq!(key("", |key| key.team = Some(TeamId([7; 16]))).stop(0), Some(Stop::OwnerDeleted));
}

#[test]
fn a_change_is_judged_by_the_effective_rules() {
    for (before, after, expected) in [
        ("models=a b", "models=a", None),
        ("models=a", "models=a b", Some("allowed models")),
        ("models=a", "", Some("allowed models")),
        ("models=a", "models=a b/models=a c", None),
        ("models=gpt-*", "models=gpt-4*", None),
        ("models=gpt-4", "models=gpt-*", Some("allowed models")),
        ("regions=eu", "regions=eu-west-1", None),
        ("regions=eu/", "", Some("regions")),
        ("regions=eu/regions=eu", "regions=eu", None),
        ("regions=eu-west-1", "regions=eu", Some("regions")),
        ("regions=eu", "regions=us/regions=eu", None),
        ("ips=10.0.0.0%8", "ips=10.1.0.0%16", None),
        ("ips=10.0.0.1", "ips=10.0.0.1 10.0.0.2", Some("allowed IPs")),
        ("/priority=7", "priority=7", Some("priority")),
        ("priority=7", "/priority=7", None),
    ] {
        let [old, new] = [before, after].map(|teams| key(teams, |_| {}));
        assert_eq!(widened_rule(&old.caller, &new.caller, allows), expected, "{before} to {after}");
    }
}

#[test]
fn without_a_team_a_sign_in_needs_a_profile_or_a_hard_budget_and_only_an_admins_key_needs_nothing() {
    let budget = QuotaWindow::Day.budget();
    for (setting, is_limited) in
        [("none", false), ("rpm", false), ("soft budget", false), ("budget", true), ("profile", true)]
    {
        let user = owner(ScopeKind::User, 9, |user| {
            user.limits.rpm = u64::from(setting == "rpm");
            user.limits = user.limits.with_quota(budget, u64::from(setting.ends_with("budget")));
            user.limits.soft_quotas = SoftQuotas::from_kinds((setting == "soft budget").then_some(budget));
            user.profile = if setting == "profile" { "developer".into() } else { String::new() };
        });
        assert_eq!(has_access(&user), is_limited, "{setting}");
        for (origin, creator, expected) in [
            ("sign-in", Role::GatewayUser, is_limited),
            ("sign-in:link:program", Role::RootAdmin, is_limited),
            ("issuer:company", Role::GatewayUser, is_limited),
            ("", Role::GatewayUser, false),
            ("", Role::GatewayAdmin, true),
        ] {
            let mut stored = StoredKey::new(KeyId([8; 16]), KeySettings::named("key"));
            stored.settings.delegation.creator = Some(creator);
            stored.settings.profile = "from a former team".into();
            stored.source = Some(Source { origin: origin.into(), imported_json: String::new() });
            let key = Key::new(stored, Owners { user: Some(user.clone()), ..Owners::default() }, 0);
            let stop = (!expected).then_some(Stop::NoAccess);
            assert_eq!((key.stop(50), key.caller.expires_at), (stop, None), "{setting}, {origin}, {creator:?}");
        }
    }
}
