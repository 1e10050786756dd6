//! The stored record of a key with all its restrictions, and the binary encoding used by Redis and the snapshot.
//!
//! Shape: `version u8 | hash 32 | fields`. Integers use LEB128, and strings and lists are length-prefixed. A corrupt
//! record or one with an unsupported version counts as a miss, and the next layer is queried.

use super::limits::Limits;
use super::limits::limit_table::VALUE_COUNT;
use super::limits::time_zone::ZoneName;
use super::model_quotas::{self, ModelQuotas};
use super::scopes::Scopes;
use super::secret::KeyHash;
use super::tier::Tier;
use crate::role::Role;
use gateway_config::AllowedIps;
use ledger::model::KeyId;
use std::sync::Arc;

/// The version in which records are written. Each earlier version ends sooner, and `Record::decode` reads them all.
const VERSION: u8 = 7;
const OLDEST_VERSION: u8 = 2;

/// The index of the time zone's bit in the bit set that marks which limits are present in an encoded record. The bits
/// of the limits that were added after version 5 follow it.
const ZONE_INDEX: usize = 29;

/// The stored data of an active API key, including the limits of its user and team.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) id: KeyId,
    pub(super) name: String,
    pub(super) prefix: String,
    pub(super) tier: Tier,
    pub(super) priority: u8,
    pub(super) ceiling: u8,
    pub(super) version: u64,
    pub(super) limits: Limits,
    pub(super) user: Option<OwnerLimits>,
    pub(super) team: Option<OwnerLimits>,
    /// The teams above `team`, starting with its parent.
    pub(super) ancestors: Vec<OwnerLimits>,
    pub(super) role: Option<Role>,
    pub(super) scopes: Scopes,
    pub(super) models: Vec<String>,
    /// The time at which the secret that was used to look up this record expires, in microseconds since the Unix epoch.
    /// It is per secret, because a rotated key's old and new secrets expire at different times.
    pub(super) expires_at: Option<u64>,
    pub(super) model_quotas: Vec<ModelQuotas>,
    pub(super) end_users: Option<EndUserSettings>,
    /// The key's profile, if the profile has an MCP grant.
    pub(super) mcp_profile: Option<String>,
    /// Whether a team lead can know the key's secret.
    pub(super) is_secret_shared: bool,
    /// The IP allow-lists of the key, its profile and its user's profile. Empty lists are omitted.
    pub(super) allowed_ips: Vec<AllowedIps>,
}

/// The settings of an API key that is shared by many end users: how a request identifies its end user, and which limits
/// new end users get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EndUserSettings {
    /// The source of the end-user identity in a request: the name of an HTTP header, or `user` for the `user` field of
    /// the request body.
    pub(super) source: String,
    /// The limits for a new end user.
    pub(super) limits: Limits,
}

/// The limits and restrictions of a key's user or team.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OwnerLimits {
    pub(super) id: [u8; 16],
    /// The name of the user or team, for use in error messages. It is serialized only for ancestors, so it is otherwise
    /// `None` in a record decoded from Redis or the snapshot.
    pub(super) name: Option<Arc<str>>,
    pub(super) version: u64,
    pub(super) limits: Limits,
    pub(super) model_quotas: Vec<ModelQuotas>,
    /// The owner's profile. It can be omitted if the profile has no MCP grant.
    pub(super) mcp_profile: Option<String>,
    /// For a team, the models that its API keys can use if a key has no model list of its own.
    pub(super) member_models: Vec<String>,
    /// For an ancestor, the most urgent priority that its subteams' keys can use.
    pub(super) member_priority: u8,
    /// The regions in which a team's requests must stay. An empty list allows all regions.
    pub(super) regions: Vec<String>,
    /// The IP allow-lists of a team and its profile. Empty lists are omitted.
    pub(super) allowed_ips: Vec<AllowedIps>,
}

impl Record {
    /// Encodes the fields that MCP grants depend on.
    fn encode_mcp(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_secret_shared));
        let owners = self.user.iter().chain(&self.team).map(|owner| &owner.mcp_profile);
        for profile in owners.chain([&self.mcp_profile]) {
            put_text(out, profile.as_deref().unwrap_or_default());
        }
    }

    fn decode_mcp(&mut self, fields: &mut FieldReader<'_>) -> Option<()> {
        self.is_secret_shared = fields.byte()? > 0;
        let owners = self.user.iter_mut().chain(&mut self.team).map(|owner| &mut owner.mcp_profile);
        for profile in owners.chain([&mut self.mcp_profile]) {
            *profile = Some(fields.text()?).filter(|name| !name.is_empty());
        }
        Some(())
    }

    pub(super) fn team_allowed_ips(&self) -> &[AllowedIps] {
        self.team.as_ref().map_or(&[], |team| &team.allowed_ips)
    }

    /// Encodes the record and its key hash in the binary format that Redis and the snapshot file use.
    pub(super) fn encode(&self, hash: &KeyHash) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        out.push(VERSION);
        out.extend_from_slice(&hash.0);
        out.extend_from_slice(&self.id.0);
        put_text(&mut out, &self.name);
        put_text(&mut out, &self.prefix);
        let tier = Tier::ALL.iter().position(|tier| *tier == self.tier).unwrap_or_default() as u8;
        let role = self.role.map_or(0, |role| 1 + role as u8);
        out.extend_from_slice(&[tier, self.priority, self.ceiling, role, self.scopes.bits()]);
        put_varint(&mut out, self.expires_at.unwrap_or(0));
        put_limits(&mut out, self.version, &self.limits);
        for owner in [&self.user, &self.team] {
            out.push(u8::from(owner.is_some()));
            if let Some(owner) = owner {
                out.extend_from_slice(&owner.id);
                put_limits(&mut out, owner.version, &owner.limits);
            }
        }
        put_texts(&mut out, &self.models);
        self.encode_extended(&mut out);
        self.encode_mcp(&mut out);
        put_allow_lists(&mut out, &self.allowed_ips);
        put_allow_lists(&mut out, self.team_allowed_ips());
        put_varint(&mut out, self.ancestors.len() as u64);
        self.ancestors.iter().for_each(|ancestor| put_ancestor(&mut out, ancestor));
        out
    }

    /// Encodes the per-model quotas, the teams' models and regions, and the end-user settings.
    fn encode_extended(&self, out: &mut Vec<u8>) {
        put_text(out, &model_quotas::encode(&self.model_quotas).unwrap_or_default());
        for owner in [&self.user, &self.team].into_iter().flatten() {
            put_text(out, &model_quotas::encode(&owner.model_quotas).unwrap_or_default());
            put_texts(out, &owner.member_models);
            put_texts(out, &owner.regions);
        }
        out.push(u8::from(self.end_users.is_some()));
        if let Some(end_users) = &self.end_users {
            put_text(out, &end_users.source);
            put_limits(out, 0, &end_users.limits);
        }
    }

    fn decode_extended(&mut self, fields: &mut FieldReader<'_>) -> Option<()> {
        self.model_quotas = model_quotas::decode(&fields.text()?)?;
        for owner in [&mut self.user, &mut self.team].into_iter().flatten() {
            owner.model_quotas = model_quotas::decode(&fields.text()?)?;
            owner.member_models = fields.texts()?;
            owner.regions = fields.texts()?;
        }
        if fields.byte()? > 0 {
            self.end_users = Some(EndUserSettings { source: fields.text()?, limits: fields.limits()?.1 });
        }
        Some(())
    }

    /// Decodes a record. Returns `None` if the bytes belong to another key, have an unsupported version or are corrupt.
    pub(super) fn decode(hash: &KeyHash, bytes: &[u8]) -> Option<Self> {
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
        let role = match role {
            0 => None,
            role => Some(*Role::ALL.get(usize::from(role) - 1)?),
        };
        let tier = *Tier::ALL.get(usize::from(tier))?;
        let scopes = Scopes::from_bits(scopes);
        let mut record = Self {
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
            models,
            expires_at,
            model_quotas: Vec::new(),
            end_users: None,
            mcp_profile: None,
            is_secret_shared: false,
            allowed_ips: Vec::new(),
        };
        if format_version >= 5 {
            record.decode_extended(&mut fields)?;
        }
        if format_version >= 6 {
            record.decode_mcp(&mut fields)?;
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

fn put_ancestor(out: &mut Vec<u8>, team: &OwnerLimits) {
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

    fn ancestor(&mut self) -> Option<OwnerLimits> {
        let (version, limits) = self.limits()?;
        Some(OwnerLimits {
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
    fn owner(&mut self) -> Option<Option<OwnerLimits>> {
        if self.byte()? == 0 {
            return Some(None);
        }
        let id = self.array()?;
        let (version, limits) = self.limits()?;
        Some(Some(OwnerLimits { id, version, limits, ..OwnerLimits::default() }))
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

    fn record() -> Record {
        let soft_quotas = SoftQuotas::parse(["tokens_per_day"]).unwrap();
        let limits = Limits { rps: 10, soft_quotas, ..Limits::default() }
            .with_quota(QuotaWindow::Day.tokens(), 1 << 40)
            .with_quota(QuotaWindow::Day.budget(), 7);
        Record {
            id: KeyId([1; 16]),
            name: "größe".into(),
            prefix: "tok_12345678".into(),
            tier: Tier::Partner,
            priority: 3,
            ceiling: 1,
            version: 300,
            limits,
            user: Some(OwnerLimits { id: [2; 16], version: 1, ..OwnerLimits::default() }),
            team: Some(OwnerLimits { id: [3; 16], version: 2, limits, ..OwnerLimits::default() }),
            ancestors: Vec::new(),
            role: Some(Role::GatewayAdmin),
            scopes: Scopes::parse(["chat", "admin"]).unwrap(),
            models: vec!["gpt-*".into(), String::new()],
            expires_at: Some(u64::MAX),
            model_quotas: Vec::new(),
            end_users: None,
            mcp_profile: None,
            is_secret_shared: false,
            allowed_ips: Vec::new(),
        }
    }

    #[test]
    fn the_fields_that_mcp_grants_depend_on_round_trip() {
        let owner = OwnerLimits { mcp_profile: Some("dev".into()), ..OwnerLimits::default() };
        for record in [
            Record { is_secret_shared: true, ..record() },
            Record { mcp_profile: Some("dev".into()), ..record() },
            Record { user: Some(owner.clone()), ..record() },
            Record { user: None, team: Some(owner), ..record() },
        ] {
            assert_eq!(Record::decode(&HASH, &record.encode(&HASH)), Some(record));
        }
    }

    #[test]
    fn ancestors_round_trip() {
        let parent = OwnerLimits {
            name: Some("eng".into()),
            mcp_profile: Some("dev".into()),
            member_models: vec!["gpt-5".into()],
            member_priority: 4,
            regions: vec!["eu".into()],
            allowed_ips: vec![AllowedIps::decode(r#"["10.0.0.0/8"]"#).unwrap()],
            ..record().team.unwrap()
        };
        let record = Record { ancestors: vec![parent.clone(), OwnerLimits { id: [5; 16], ..parent }], ..record() };
        let bytes = record.encode(&HASH);
        assert_eq!((bytes[0], Record::decode(&HASH, &bytes)), (7, Some(record)));
    }

    const HASH: KeyHash = KeyHash([9; 32]);

    #[test]
    fn owner_names_are_not_stored_and_are_restored_only_for_the_same_owner_and_version() {
        let mut named = record();
        named.user.as_mut().unwrap().name = Some("ann".into());
        named.team.as_mut().unwrap().name = Some("research".into());
        assert_eq!(named.encode(&HASH), record().encode(&HASH));

        let names = OwnerNames::default();
        assert_eq!(names.fill_names(record()), record());
        names.remember(&named);
        let caller = names.fill_names(record()).to_caller(None);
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
                let read = Record::decode(&hash, &bytes).unwrap();
                assert!(read.name != "app" || read.user.is_some() && read.team.is_some(), "{read:?}");
                let written = read.encode(&hash);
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
        let team = Some(OwnerLimits { limits, ..OwnerLimits::default() });
        for capped in [Record { limits, ..record() }, Record { team, ..record() }] {
            let bytes = capped.encode(&HASH);
            assert_eq!((bytes[0], Record::decode(&HASH, &bytes)), (7, Some(capped)));
        }
    }

    #[test]
    fn a_record_round_trips() {
        let record = record();
        assert_eq!(Record::decode(&HASH, &record.encode(&HASH)), Some(record.clone()));
        let bare = Record { user: None, team: None, role: None, models: Vec::new(), expires_at: None, ..record };
        assert_eq!(Record::decode(&HASH, &bare.encode(&HASH)), Some(bare.clone()));
        let time_zone = ZoneName::parse("Asia/Tokyo").unwrap();
        let limits = Limits { input_tpm: 8, time_zone, ..bare.limits }.with_quota(QuotaWindow::Total.requests(), 9);
        let owner = OwnerLimits { id: [2; 16], version: 1, limits, ..OwnerLimits::default() };
        for zoned in [Record { user: Some(owner), ..bare.clone() }, Record { limits, ..bare }] {
            assert_eq!(Record::decode(&HASH, &zoned.encode(&HASH)), Some(zoned));
        }
    }

    #[test]
    fn model_quotas_regions_and_end_users_round_trip() {
        let mut asked = crate::identity::LimitsChange::default();
        asked.set("budget_nano_usd", Some(5));
        let mut groups = Vec::new();
        let owner = Scope { kind: ScopeKind::Key, id: [1; 16] };
        model_quotas::set(&mut groups, owner, &["gpt-*".to_owned()], &asked, 7).unwrap();
        assert_eq!(record().encode(&HASH)[0], 7, "a rollback to 0.3.0 must be able to read the record");
        for more in [
            Record { model_quotas: groups.clone(), ..record() },
            Record { user: Some(OwnerLimits { model_quotas: groups, ..OwnerLimits::default() }), ..record() },
            Record {
                team: Some(OwnerLimits { member_models: vec!["m".into()], ..OwnerLimits::default() }),
                ..record()
            },
            Record { team: Some(OwnerLimits { regions: vec!["eu".into()], ..OwnerLimits::default() }), ..record() },
            Record { end_users: Some(EndUserSettings { source: "user".into(), limits: record().limits }), ..record() },
        ] {
            let bytes = more.encode(&HASH);
            assert_eq!((bytes[0], Record::decode(&HASH, &bytes)), (7, Some(more)));
        }
    }

    #[test]
    fn allow_lists_round_trip() {
        let allowed_ips = vec![AllowedIps::parse(&["10.0.0.0/8"]).unwrap()];
        for listed in [
            Record { allowed_ips: allowed_ips.clone(), ..record() },
            Record { team: Some(OwnerLimits { allowed_ips, ..OwnerLimits::default() }), ..record() },
        ] {
            let bytes = listed.encode(&HASH);
            assert!(!listed.to_caller(None).allows_address(Some([11, 0, 0, 1].into())));
            assert_eq!((bytes[0], Record::decode(&HASH, &bytes)), (7, Some(listed)));
        }
    }

    #[test]
    fn a_corrupt_record_or_another_keys_record_decodes_to_none() {
        let bytes = record().encode(&HASH);
        assert_eq!(Record::decode(&KeyHash([8; 32]), &bytes), None);
        for length in 0..bytes.len() {
            assert_eq!(Record::decode(&HASH, &bytes[..length]), None, "{length}");
        }
        assert_eq!(Record::decode(&HASH, &[&bytes[..], &[0]].concat()), None);
        let newer = [&[VERSION + 1], &bytes[1..]].concat();
        assert_eq!(Record::decode(&HASH, &newer), None);
    }

    #[test]
    fn key_user_and_team_limits_all_apply_and_unlimited_tenants_are_omitted() {
        let kinds: Vec<_> = record().tenant_limits().iter().map(|tenant| (tenant.scope.kind, tenant.version)).collect();
        assert_eq!(kinds, [(ScopeKind::Key, 300), (ScopeKind::Team, 2)]);
    }
}
