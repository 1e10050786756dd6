//! The binary record in which Redis and the snapshot store a key's policy.
//!
//! Shape: `version u8 | hash 32 | fields`. Integers use LEB128, and strings and lists are length-prefixed. A corrupt
//! record or one with an unsupported version counts as a miss, and the next layer is queried.

use super::secret::KeyHash;
use crate::role::Role;
use gateway_config::AllowedIps;
use ledger::model::KeyId;
use tenants::limits::Limits;
use tenants::limits::limit_table::VALUE_COUNT;
use tenants::limits::time_zone::ZoneName;
use tenants::model_patterns::ModelPatterns;
use tenants::model_quotas;
use tenants::policy::{EndUserSettings, OwnerPolicy, Policy};
use tenants::scopes::Scopes;
use tenants::tier::Tier;

/// The version in which records are written. Each earlier version ends sooner, and `decode` reads them all.
const VERSION: u8 = 7;
const OLDEST_VERSION: u8 = 2;

/// The index of the time zone's bit in the bit set that marks which limits are present in an encoded record. The bits
/// of the limits that were added after version 5 follow it.
const ZONE_INDEX: usize = 29;

/// The prefix of a list entry that 0.3.0 must not match. No model name contains it.
const HIDDEN: char = '\0';

/// Encodes the flags, and the fields that MCP grants depend on. 0.3.0 reads any flag as a shared secret, which only
/// removes rights.
fn encode_mcp(record: &Policy, out: &mut Vec<u8>) {
    out.push(u8::from(record.is_secret_shared) | u8::from(record.lacks_access) << 1);
    let owners = record.user.iter().chain(&record.team).map(|owner| &owner.mcp_profile);
    for profile in owners.chain([&record.mcp_profile]) {
        put_text(out, profile.as_deref().unwrap_or_default());
    }
}

fn decode_mcp(record: &mut Policy, fields: &mut FieldReader<'_>) -> Option<()> {
    let flags = fields.byte()?;
    record.is_secret_shared = flags & 1 > 0;
    record.lacks_access = flags & 2 > 0;
    let owners = record.user.iter_mut().chain(&mut record.team).map(|owner| &mut owner.mcp_profile);
    for profile in owners.chain([&mut record.mcp_profile]) {
        *profile = Some(fields.text()?).filter(|name| !name.is_empty());
    }
    Some(())
}

/// Encodes the record and its key hash in the binary format that Redis and the snapshot file use.
pub(super) fn encode(record: &Policy, hash: &KeyHash) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    out.push(VERSION);
    out.extend_from_slice(&hash.0);
    out.extend_from_slice(&record.id.0);
    put_text(&mut out, &record.name);
    put_text(&mut out, &record.prefix);
    let tier = Tier::ALL.iter().position(|tier| *tier == record.tier).unwrap_or_default() as u8;
    let role = record.role.map_or(0, |role| 1 + role as u8);
    out.extend_from_slice(&[tier, record.priority, record.ceiling, role, record.scopes.bits()]);
    put_varint(&mut out, record.expires_at.unwrap_or(0));
    put_limits(&mut out, record.version, &record.limits);
    for owner in [&record.user, &record.team] {
        out.push(u8::from(owner.is_some()));
        if let Some(owner) = owner {
            out.extend_from_slice(&owner.id);
            put_limits(&mut out, owner.version, &owner.limits);
        }
    }
    put_texts(&mut out, &stored_models(record));
    encode_extended(record, &mut out);
    encode_mcp(record, &mut out);
    put_allow_lists(&mut out, &record.allowed_ips);
    put_allow_lists(&mut out, record.team.as_ref().map_or(&[], |team| &team.allowed_ips));
    put_varint(&mut out, record.ancestors.len() as u64);
    record.ancestors.iter().for_each(|ancestor| put_ancestor(&mut out, ancestor));
    out
}

/// Encodes the per-model quotas, the teams' models and regions, and the end-user settings.
fn encode_extended(record: &Policy, out: &mut Vec<u8>) {
    put_text(out, &model_quotas::encode(&record.model_quotas).unwrap_or_default());
    for owner in [&record.user, &record.team].into_iter().flatten() {
        put_text(out, &model_quotas::encode(&owner.model_quotas).unwrap_or_default());
        put_texts(out, &owner.member_models);
        put_texts(out, &owner.regions);
    }
    out.push(u8::from(record.end_users.is_some()));
    if let Some(end_users) = &record.end_users {
        put_text(out, &end_users.source);
        put_limits(out, 0, &end_users.limits);
    }
}

fn decode_extended(record: &mut Policy, fields: &mut FieldReader<'_>) -> Option<()> {
    record.model_quotas = model_quotas::decode(&fields.text()?)?;
    for owner in [&mut record.user, &mut record.team].into_iter().flatten() {
        owner.model_quotas = model_quotas::decode(&fields.text()?)?;
        owner.member_models = fields.texts()?;
        owner.regions = fields.texts()?;
    }
    if fields.byte()? > 0 {
        record.end_users = Some(EndUserSettings { source: fields.text()?, limits: fields.limits()?.1 });
    }
    Some(())
}

/// Decodes a record. Returns `None` if the bytes belong to another key, have an unsupported version or are corrupt.
pub(super) fn decode(hash: &KeyHash, bytes: &[u8]) -> Option<Policy> {
    let mut fields = FieldReader(bytes);
    let format_version = fields.byte()?;
    if !(OLDEST_VERSION..=VERSION).contains(&format_version) || KeyHash(fields.array()?) != *hash {
        return None;
    }
    let id = fields.array()?;
    let name = fields.text()?;
    let prefix = fields.text()?;
    let [tier, priority, ceiling, role, scopes] = fields.array()?;
    let expires_at = Some(fields.varint()?).filter(|at| *at > 0);
    let (version, limits) = fields.limits()?;
    let user = fields.owner()?;
    let team = fields.owner()?;
    let models = fields.texts()?;
    let hidden: Vec<String> = models.iter().filter_map(|model| model.strip_prefix(HIDDEN)).map(Into::into).collect();
    let role = match role {
        0 => None,
        role => Some(*Role::ALL.get(usize::from(role) - 1)?),
    };
    let tier = *Tier::ALL.get(usize::from(tier))?;
    let scopes = Scopes::from_bits(scopes);
    let mut record = Policy {
        id: KeyId(id),
        name,
        prefix,
        tier,
        priority,
        ceiling,
        version,
        limits,
        user,
        team,
        ancestors: Vec::new(),
        role,
        scopes,
        models_bounded: !hidden.is_empty(),
        models: if hidden.is_empty() { models } else { hidden },
        expires_at,
        lacks_access: false,
        model_quotas: Vec::new(),
        end_users: None,
        mcp_profile: None,
        is_secret_shared: false,
        allowed_ips: Vec::new(),
    };
    if format_version >= 5 {
        decode_extended(&mut record, &mut fields)?;
    }
    if format_version >= 6 {
        decode_mcp(&mut record, &mut fields)?;
        record.allowed_ips = fields.allow_lists()?;
        let team_lists = fields.allow_lists()?;
        if let Some(team) = &mut record.team {
            team.allowed_ips = team_lists;
        }
    }
    if format_version >= 7 {
        record.ancestors = (0..fields.varint()?).map(|_| fields.ancestor()).collect::<Option<_>>()?;
    }
    fields.0.is_empty().then_some(record)
}

/// Returns the key's model list for the record. 0.3.0 shares Redis during an upgrade, and lets a key's list replace its
/// team's. If a member's list exceeds the team's, it therefore gets the names that both have, and the list is hidden.
fn stored_models(record: &Policy) -> Vec<String> {
    let team = ModelPatterns::new(record.team.iter().flat_map(|team| &team.member_models));
    if !record.models_bounded || record.models.iter().all(|model| team.allows(model)) {
        return record.models.clone();
    }
    let own = ModelPatterns::new(&record.models);
    let common = own.iter().filter(|model| team.allows(model)).chain(team.iter().filter(|model| own.allows(model)));
    common.map(str::to_owned).chain(own.iter().map(|model| format!("{HIDDEN}{model}"))).collect()
}

fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_varint(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

fn put_texts(out: &mut Vec<u8>, texts: &[String]) {
    put_varint(out, texts.len() as u64);
    texts.iter().for_each(|text| put_text(out, text));
}

fn put_allow_lists(out: &mut Vec<u8>, lists: &[AllowedIps]) {
    put_varint(out, lists.len() as u64);
    lists.iter().for_each(|list| put_text(out, &list.encode().unwrap_or_default()));
}

fn put_ancestor(out: &mut Vec<u8>, team: &OwnerPolicy) {
    put_limits(out, team.version, &team.limits);
    out.extend_from_slice(&team.id);
    put_text(out, team.name.as_deref().unwrap_or_default());
    put_text(out, &model_quotas::encode(&team.model_quotas).unwrap_or_default());
    put_text(out, team.mcp_profile.as_deref().unwrap_or_default());
    put_texts(out, &team.member_models);
    out.push(team.member_priority);
    put_texts(out, &team.regions);
    put_allow_lists(out, &team.allowed_ips);
}

/// Returns the bit that marks the limit at `index` of [`Limits::values`] as present.
fn limit_bit(index: usize) -> u64 {
    1 << (index + usize::from(index >= ZONE_INDEX))
}

fn put_limits(out: &mut Vec<u8>, version: u64, limits: &Limits) {
    put_varint(out, version);
    let present = limits.values().into_iter().enumerate().filter(|(_, value)| *value > 0);
    let set = present.fold(0, |set, (index, _)| set | limit_bit(index));
    put_varint(out, set | u64::from(!limits.time_zone.is_none()) << ZONE_INDEX);
    limits.values().into_iter().filter(|value| *value > 0).for_each(|value| put_varint(out, value));
    limits.time_zone.name().into_iter().for_each(|name| put_text(out, name));
}

struct FieldReader<'a>(&'a [u8]);

impl FieldReader<'_> {
    fn byte(&mut self) -> Option<u8> {
        let (&byte, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(byte)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*array)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(self.varint()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        String::from_utf8(text.to_vec()).ok()
    }

    fn texts(&mut self) -> Option<Vec<String>> {
        (0..self.varint()?).map(|_| self.text()).collect()
    }

    fn ancestor(&mut self) -> Option<OwnerPolicy> {
        let (version, limits) = self.limits()?;
        Some(OwnerPolicy {
            version,
            limits,
            id: self.array()?,
            name: Some(self.text()?.into()),
            model_quotas: model_quotas::decode(&self.text()?)?,
            mcp_profile: Some(self.text()?).filter(|name| !name.is_empty()),
            member_models: self.texts()?,
            member_priority: self.byte()?,
            regions: self.texts()?,
            allowed_ips: self.allow_lists()?,
        })
    }

    fn allow_lists(&mut self) -> Option<Vec<AllowedIps>> {
        (0..self.varint()?).map(|_| AllowedIps::decode(&self.text()?)).collect()
    }

    fn limits(&mut self) -> Option<(u64, Limits)> {
        let version = self.varint()?;
        let set = self.varint()?;
        let mut values = [0; VALUE_COUNT];
        for (index, value) in values.iter_mut().enumerate() {
            if set & limit_bit(index) != 0 {
                *value = self.varint()?;
            }
        }
        let zone =
            if set & (1 << ZONE_INDEX) == 0 { ZoneName::default() } else { ZoneName::parse(&self.text()?).ok()? };
        Some((version, Limits { time_zone: zone, ..Limits::from_values(values) }))
    }

    #[expect(clippy::option_option, reason = "broken, absent and there are three things")]
    fn owner(&mut self) -> Option<Option<OwnerPolicy>> {
        if self.byte()? == 0 {
            return Some(None);
        }
        let id = self.array()?;
        let (version, limits) = self.limits()?;
        Some(Some(OwnerPolicy { id, version, limits, ..OwnerPolicy::default() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::SoftQuotas;
    use crate::identity::owner_names::OwnerNames;
    use ledger::model::QuotaWindow;
    use ledger::model::{Scope, ScopeKind};
    use std::collections::BTreeSet;

    fn record() -> Policy {
        let soft_quotas = SoftQuotas::parse(["tokens_per_day"]).unwrap();
        let limits = Limits { rps: 10, soft_quotas, ..Limits::default() }
            .with_quota(QuotaWindow::Day.tokens(), 1 << 40)
            .with_quota(QuotaWindow::Day.budget(), 7);
        Policy {
            id: KeyId([1; 16]),
            name: "größe".into(),
            prefix: "tok_12345678".into(),
            tier: Tier::Partner,
            priority: 3,
            ceiling: 1,
            version: 300,
            limits,
            user: Some(OwnerPolicy { id: [2; 16], version: 1, ..OwnerPolicy::default() }),
            team: Some(OwnerPolicy { id: [3; 16], version: 2, limits, ..OwnerPolicy::default() }),
            ancestors: Vec::new(),
            role: Some(Role::GatewayAdmin),
            scopes: Scopes::parse(["chat", "admin"]).unwrap(),
            models: vec!["gpt-*".into(), String::new()],
            models_bounded: false,
            expires_at: Some(u64::MAX),
            lacks_access: false,
            model_quotas: Vec::new(),
            end_users: None,
            mcp_profile: None,
            is_secret_shared: false,
            allowed_ips: Vec::new(),
        }
    }

    #[test]
    fn the_fields_that_mcp_grants_depend_on_round_trip() {
        let owner = OwnerPolicy { mcp_profile: Some("dev".into()), ..OwnerPolicy::default() };
        for record in [
            Policy { is_secret_shared: true, ..record() },
            Policy { lacks_access: true, ..record() },
            Policy { mcp_profile: Some("dev".into()), ..record() },
            Policy { user: Some(owner.clone()), ..record() },
            Policy { user: None, team: Some(owner), ..record() },
        ] {
            assert_eq!(decode(&HASH, &encode(&record, &HASH)), Some(record));
        }
    }

    #[test]
    fn ancestors_round_trip() {
        let parent = OwnerPolicy {
            name: Some("eng".into()),
            mcp_profile: Some("dev".into()),
            member_models: vec!["gpt-5".into()],
            member_priority: 4,
            regions: vec!["eu".into()],
            allowed_ips: vec![AllowedIps::decode(r#"["10.0.0.0/8"]"#).unwrap()],
            ..record().team.unwrap()
        };
        let record = Policy { ancestors: vec![parent.clone(), OwnerPolicy { id: [5; 16], ..parent }], ..record() };
        let bytes = encode(&record, &HASH);
        assert_eq!((bytes[0], decode(&HASH, &bytes)), (7, Some(record)));
    }

    const HASH: KeyHash = KeyHash([9; 32]);

    #[test]
    fn owner_names_are_not_stored_and_are_restored_only_for_the_same_owner_and_version() {
        let mut named = record();
        named.user.as_mut().unwrap().name = Some("ann".into());
        named.team.as_mut().unwrap().name = Some("research".into());
        assert_eq!(encode(&named, &HASH), encode(&record(), &HASH));

        let names = OwnerNames::default();
        assert_eq!(names.fill_names(record()), record());
        names.remember(&named);
        let caller = names.fill_names(record()).to_caller(None, 0);
        assert_eq!((caller.user_name(), caller.team_name()), (Some("ann"), Some("research")));

        let mut other = record();
        other.user.as_mut().unwrap().version += 1;
        other.team.as_mut().unwrap().id = [4; 16];
        assert_eq!(names.fill_names(other.clone()), other);
    }

    #[test]
    fn redis_records_from_earlier_builds_are_fully_decoded() {
        let mut versions = BTreeSet::new();
        for stored in support::StorageFixture::all().unwrap() {
            for line in stored.text("redis.txt").unwrap().lines() {
                let (name, value) = line.split_once(' ').unwrap();
                let mut hash = KeyHash([0; 32]);
                let bytes = hex::decode(value).unwrap();
                hex::decode_to_slice(name.strip_prefix("tokligence:key:").unwrap(), &mut hash.0).unwrap();
                let read = decode(&hash, &bytes).unwrap();
                assert!(read.name != "app" || read.user.is_some() && read.team.is_some(), "{read:?}");
                let written = encode(&read, &hash);
                let (same, added) = written.split_at(bytes.len());
                assert_eq!(same[1..], bytes[1..], "all of it is there");
                assert!(added.iter().all(|byte| *byte == 0), "{added:?}");
                versions.insert(bytes[0]);
            }
        }
        assert_eq!(versions, [2, 3, 4, 5, 6, 7].into(), "the versions that releases write");
    }

    #[test]
    fn a_limit_on_tool_calls_round_trips() {
        let limits = Limits { time_zone: ZoneName::parse("Asia/Tokyo").unwrap(), ..Limits::default() };
        let mut bytes = Vec::new();
        put_limits(&mut bytes, 0, &limits);
        assert_eq!(bytes[1..6], [0x80, 0x80, 0x80, 0x80, 2], "the time zone keeps its released bit");
        let limits = Limits { session_tool_calls: 7, ..limits };
        let team = Some(OwnerPolicy { limits, ..OwnerPolicy::default() });
        for capped in [Policy { limits, ..record() }, Policy { team, ..record() }] {
            let bytes = encode(&capped, &HASH);
            assert_eq!((bytes[0], decode(&HASH, &bytes)), (7, Some(capped)));
        }
    }

    #[test]
    fn a_record_round_trips() {
        let record = record();
        assert_eq!(decode(&HASH, &encode(&record, &HASH)), Some(record.clone()));
        let bare = Policy { user: None, team: None, role: None, models: Vec::new(), expires_at: None, ..record };
        assert_eq!(decode(&HASH, &encode(&bare, &HASH)), Some(bare.clone()));
        let time_zone = ZoneName::parse("Asia/Tokyo").unwrap();
        let limits = Limits { input_tpm: 8, time_zone, ..bare.limits }.with_quota(QuotaWindow::Total.requests(), 9);
        let owner = OwnerPolicy { id: [2; 16], version: 1, limits, ..OwnerPolicy::default() };
        for zoned in [Policy { user: Some(owner), ..bare.clone() }, Policy { limits, ..bare }] {
            assert_eq!(decode(&HASH, &encode(&zoned, &HASH)), Some(zoned));
        }
    }

    #[test]
    fn model_quotas_regions_and_end_users_round_trip() {
        let mut asked = crate::identity::LimitsChange::default();
        asked.set("budget_nano_usd", Some(5));
        let mut groups = Vec::new();
        let owner = Scope { kind: ScopeKind::Key, id: [1; 16] };
        model_quotas::set(&mut groups, owner, &["gpt-*".to_owned()], &asked, 7).unwrap();
        assert_eq!(encode(&record(), &HASH)[0], 7, "a rollback to 0.3.0 must be able to read the record");
        for more in [
            Policy { model_quotas: groups.clone(), ..record() },
            Policy { user: Some(OwnerPolicy { model_quotas: groups, ..OwnerPolicy::default() }), ..record() },
            Policy {
                team: Some(OwnerPolicy { member_models: vec!["m".into()], ..OwnerPolicy::default() }),
                ..record()
            },
            Policy { team: Some(OwnerPolicy { regions: vec!["eu".into()], ..OwnerPolicy::default() }), ..record() },
            Policy { end_users: Some(EndUserSettings { source: "user".into(), limits: record().limits }), ..record() },
        ] {
            let bytes = encode(&more, &HASH);
            assert_eq!((bytes[0], decode(&HASH, &bytes)), (7, Some(more)));
        }
    }

    #[test]
    fn a_members_list_is_whole_here_and_within_the_teams_list_for_the_previous_release() {
        let team = Some(OwnerPolicy { member_models: vec!["gpt-4".into(), "cloud".into()], ..OwnerPolicy::default() });
        let member = Policy { models: vec!["gpt-*".into(), "fast".into()], models_bounded: true, team, ..record() };
        assert_eq!(decode(&HASH, &encode(&member, &HASH)).as_ref(), Some(&member));
        let released = ModelPatterns::new(stored_models(&member));
        assert_eq!(
            ["gpt-4", "gpt-5", "fast", "cloud"].map(|model| released.allows(model)),
            [true, false, false, false]
        );
    }

    #[test]
    fn allow_lists_round_trip() {
        let allowed_ips = vec![AllowedIps::parse(&["10.0.0.0/8"]).unwrap()];
        for listed in [
            Policy { allowed_ips: allowed_ips.clone(), ..record() },
            Policy { team: Some(OwnerPolicy { allowed_ips, ..OwnerPolicy::default() }), ..record() },
        ] {
            let bytes = encode(&listed, &HASH);
            assert!(!listed.to_caller(None, 0).allows_address(Some([11, 0, 0, 1].into())));
            assert_eq!((bytes[0], decode(&HASH, &bytes)), (7, Some(listed)));
        }
    }

    #[test]
    fn a_corrupt_record_or_another_keys_record_decodes_to_none() {
        let bytes = encode(&record(), &HASH);
        assert_eq!(decode(&KeyHash([8; 32]), &bytes), None);
        for length in 0..bytes.len() {
            assert_eq!(decode(&HASH, &bytes[..length]), None, "{length}");
        }
        assert_eq!(decode(&HASH, &[&bytes[..], &[0]].concat()), None);
        let newer = [&[VERSION + 1], &bytes[1..]].concat();
        assert_eq!(decode(&HASH, &newer), None);
    }

    #[test]
    fn key_user_and_team_limits_all_apply_and_unlimited_tenants_are_omitted() {
        let kinds: Vec<_> =
            record().to_caller(None, 0).tenants.iter().map(|tenant| (tenant.scope.kind, tenant.version)).collect();
        assert_eq!(kinds, [(ScopeKind::Key, 300), (ScopeKind::Team, 2)]);
    }
}
