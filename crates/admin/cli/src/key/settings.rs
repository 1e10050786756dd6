//! The options of `gateway key create` and `gateway key update`, and the requests that they produce.

use super::{ACCESS_HEADING, NONE, clearable_field, parse_day, parse_priority};
use crate::limits::Limits;
use admin_api::access::keys::{self, CreateKeyRequest, KeySettings, UpdateKeyRequest};
use admin_api::{LimitsUpdate, Patch};
use clap::{Args, ValueEnum};
use std::str::FromStr;

const PRIORITY_HEADING: &str = "Priority options";
const END_USERS_HEADING: &str = "End user options";

/// The arguments of `gateway key create`. Omitted settings get the gateway's defaults.
#[derive(Debug, Args)]
pub(crate) struct NewKey {
    /// Name to assign. You use this name in other commands, and it appears in usage reports.
    name: String,
    /// Print only the secret, for scripts.
    #[arg(long, short)]
    pub(super) quiet: bool,
    /// Service tier, a named level that sets the key's default priority. Lower numbers are served first: internal is 1
    /// (urgent), partner is 3 (elevated), standard is 5 (normal) and external is 7 (low).
    #[arg(long, value_enum, help_heading = PRIORITY_HEADING)]
    tier: Option<Tier>,
    /// Priority of the key's requests when they are queued for a busy model. Overrides the tier's default. Use a number
    /// from 0 (highest) to 9 (lowest), or one of these names: critical, urgent, high, elevated, above_normal, normal,
    /// below_normal, low, bulk or background.
    #[arg(long, value_name = "PRIORITY", value_parser = parse_priority, help_heading = PRIORITY_HEADING)]
    priority: Option<u8>,
    /// Highest priority that clients using this key can set for a request with the X-Tokligence-Priority header. Use a
    /// number from 0 (highest) to 9 (lowest), or a name such as `high`. Defaults to the key's priority.
    #[arg(long, value_name = "PRIORITY", value_parser = parse_priority, help_heading = PRIORITY_HEADING)]
    priority_ceiling: Option<u8>,
    /// Name, ID or email address of the user who owns the key.
    #[arg(long)]
    user: Option<String>,
    /// Name or ID of the team that the key belongs to [default: the user's team].
    #[arg(long)]
    team: Option<String>,
    #[command(flatten)]
    limits: Limits,
    /// Comma-separated list of scopes (permissions): chat, embeddings, images, audio, models, admin or own. The `own`
    /// scope lets the key create other keys for the same user. By default, a key has every scope except `admin` and
    /// `own`.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    scopes: Vec<String>,
    /// Comma-separated list of models that the key can use. Each name can contain one `*` wildcard. Defaults to all
    /// models.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    models: Vec<String>,
    /// Label for this key's requests in usage reports, such as a cost center. Used when a request has no
    /// X-Tokligence-Tag header. To group usage by tag, run `gateway usage export --by tag`.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. To see the profiles, run `gateway profile list`.
    #[arg(long)]
    profile: Option<String>,
    /// Allow requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to allow any
    /// address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    end_users: EndUserArgs,
    /// When the key expires, as a duration (e.g. 30d) or a date (e.g. 2027-01-31). If you specify a date, the key is
    /// valid through the end of that day in the team's time zone.
    #[arg(long, value_name = "DURATION|DAY", help_heading = ACCESS_HEADING)]
    expires: Option<Expiry>,
}

/// The arguments of `gateway key update`. Omitted settings keep their values.
#[derive(Debug, Args)]
pub(crate) struct KeyUpdateArgs {
    /// API key name, ID or prefix (the first 12 characters of the secret).
    pub(super) key: String,
    /// New name for the key.
    #[arg(long)]
    name: Option<String>,
    /// Service tier, a named level that sets the key's default priority. Lower numbers are served first: internal is 1
    /// (urgent), partner is 3 (elevated), standard is 5 (normal) and external is 7 (low).
    #[arg(long, value_enum, help_heading = PRIORITY_HEADING)]
    tier: Option<Tier>,
    /// Priority of the key's requests when they are queued for a busy model. Use a number from 0 (highest) to 9
    /// (lowest), or a name such as `high`.
    #[arg(long, value_name = "PRIORITY", value_parser = parse_priority, help_heading = PRIORITY_HEADING)]
    priority: Option<u8>,
    /// Highest priority that clients using this key can set for a request with the X-Tokligence-Priority header. Use a
    /// number from 0 (highest) to 9 (lowest), or a name such as `high`. Defaults to the key's priority.
    #[arg(long, value_name = "PRIORITY", value_parser = parse_priority, help_heading = PRIORITY_HEADING)]
    priority_ceiling: Option<u8>,
    /// Name, ID or email address of the user who owns the key. Pass an empty string to remove the owner.
    #[arg(long)]
    user: Option<String>,
    /// Name or ID of the team that the key belongs to. Pass an empty string to inherit the user's team.
    #[arg(long)]
    team: Option<String>,
    #[command(flatten)]
    limits: Limits,
    /// Prevent schedules (see `gateway schedule`) from overriding these limits and this priority. The values that you
    /// set stay in effect until you update them again. Without this option, a schedule can override your values the
    /// next time it starts or ends.
    #[arg(long)]
    keep: bool,
    /// Comma-separated list of scopes (permissions): chat, embeddings, images, audio, models, admin or own. The `own`
    /// scope lets the key create other keys for the same user. Use `none` to restore the default, which is every scope
    /// except admin and own.
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    scopes: Vec<String>,
    /// Comma-separated list of models that the key can use. Each name can contain one `*` wildcard. Use `none` to allow
    /// all models.
    #[arg(long, value_name = "PATTERN,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    models: Vec<String>,
    /// Label for this key's requests in usage reports, such as a cost center. Used when a request has no
    /// X-Tokligence-Tag header. Pass an empty string to remove the tag.
    #[arg(long)]
    tag: Option<String>,
    /// Limit profile (a reusable set of limits) to apply. Use `none` to remove the profile and its limits.
    #[arg(long)]
    profile: Option<String>,
    /// Allow requests only from these IP addresses or CIDR ranges, e.g. 10.0.0.0/8,192.0.2.7. Use `none` to allow any
    /// address.
    #[arg(long, value_name = "CIDR,..", value_delimiter = ',', help_heading = ACCESS_HEADING)]
    allowed_ips: Vec<String>,
    #[command(flatten)]
    end_users: EndUserArgs,
    /// When the key expires, as a duration (e.g. 30d) or a date (e.g. 2027-01-31). If you specify a date, the key is
    /// valid through the end of that day in the team's time zone. Use `none` to remove the expiration.
    #[arg(long, value_name = "DURATION|DAY", help_heading = ACCESS_HEADING)]
    expires: Option<Expiry>,
    /// Update the key only if its version still equals this number, so that you do not overwrite someone else's change.
    /// `gateway key show` prints the version. Exits with code 6 if the versions differ.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
}

/// The options that let the gateway tell apart the end users who share one API key through an application.
#[derive(Debug, Args)]
struct EndUserArgs {
    /// Request header that identifies the end user when many people share this key through one app, e.g.
    /// X-OpenWebUI-User-Email. To use the `user` field of the request body instead of a header, pass
    /// `--end-user-from user`. Use `none` to stop tracking end users.
    #[arg(long = "end-user-from", value_name = "HEADER|user", help_heading = END_USERS_HEADING)]
    people_by: Option<String>,
    /// Limit profile to apply to each new end user of the app that uses this key (see --end-user-from).
    /// Use `none` to stop applying a profile.
    #[arg(long = "end-user-profile", value_name = "PROFILE", help_heading = END_USERS_HEADING)]
    people_profile: Option<String>,
}

/// The service tier of an API key, which determines its default priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Tier {
    Internal,
    Partner,
    Standard,
    External,
}

impl From<Tier> for keys::Tier {
    fn from(tier: Tier) -> Self {
        match tier {
            Tier::Internal => Self::Internal,
            Tier::Partner => Self::Partner,
            Tier::Standard => Self::Standard,
            Tier::External => Self::External,
        }
    }
}

/// The parsed `--expires` option of an API key: a duration or a date. Each variant maps to a separate admin API field.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Expiry {
    /// The key expires after this many seconds. `None` means that it never expires.
    In(Option<u64>),
    /// The key is valid through the end of this date, in `YYYY-MM-DD` format.
    On(String),
}

impl FromStr for Expiry {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == NONE {
            return Ok(Self::In(None));
        }
        if let Ok(day) = parse_day(text) {
            return Ok(Self::On(day));
        }
        let after = humantime::parse_duration(text);
        after
            .map(|after| Self::In(Some(after.as_secs())))
            .map_err(|_| "expected a duration such as 30d, or a date such as 2027-01-31".to_owned())
    }
}

/// Converts the `--expires` option to the admin API fields `(expires_in_s, expires_on)`.
fn expiry_fields(expiry: Option<Expiry>) -> (Patch<u64>, Option<String>) {
    match expiry {
        None => (Patch::Keep, None),
        Some(Expiry::In(seconds)) => (seconds.map_or(Patch::Clear, Patch::Set), None),
        Some(Expiry::On(day)) => (Patch::Keep, Some(day)),
    }
}

/// Converts a list option such as `--models` to an admin API field. `none` removes the restriction, and an empty list
/// leaves the setting unchanged.
fn list_field(names: Vec<String>) -> Patch<Vec<String>> {
    match names.as_slice() {
        [] => Patch::Keep,
        given if given.iter().all(|name| name == NONE) => Patch::Set(Vec::new()),
        _ => Patch::Set(names),
    }
}

impl NewKey {
    pub(super) fn into_request(self) -> CreateKeyRequest {
        let Self {
            name,
            quiet: _,
            tier,
            priority,
            priority_ceiling,
            user,
            team,
            limits,
            scopes,
            models,
            tag,
            profile,
            allowed_ips,
            end_users,
            expires,
        } = self;
        let EndUserArgs { people_by, people_profile } = end_users;
        let (expires_in_s, expires_on) = expiry_fields(expires);
        let settings = KeySettings {
            tier: tier.map(keys::Tier::from),
            priority,
            priority_ceiling,
            user: Patch::set_if_some(user),
            team: Patch::set_if_some(team),
            scopes: list_field(scopes),
            models: list_field(models),
            tag: Patch::set_if_some(tag),
            expires_in_s,
            expires_on,
            profile: Patch::set_if_some(profile),
            // `gateway key suspend` sets this field.
            suspended: None,
            people_by: clearable_field(people_by),
            people_profile: clearable_field(people_profile),
            allowed_ips: list_field(allowed_ips),
            limits: LimitsUpdate::from(&limits),
        };
        CreateKeyRequest { name, settings }
    }
}

impl KeyUpdateArgs {
    pub(super) fn into_request(self) -> UpdateKeyRequest {
        let Self {
            key: _,
            name,
            tier,
            priority,
            priority_ceiling,
            user,
            team,
            limits,
            keep,
            scopes,
            models,
            tag,
            profile,
            allowed_ips,
            end_users,
            expires,
            if_version,
        } = self;
        let EndUserArgs { people_by, people_profile } = end_users;
        let (expires_in_s, expires_on) = expiry_fields(expires);
        let settings = KeySettings {
            tier: tier.map(keys::Tier::from),
            priority,
            priority_ceiling,
            user: Patch::set_if_some(user),
            team: Patch::set_if_some(team),
            scopes: list_field(scopes),
            models: list_field(models),
            tag: Patch::set_if_some(tag),
            expires_in_s,
            expires_on,
            profile: clearable_field(profile),
            // `gateway key suspend` sets this field.
            suspended: None,
            people_by: clearable_field(people_by),
            people_profile: clearable_field(people_profile),
            allowed_ips: list_field(allowed_ips),
            limits: LimitsUpdate::from(&limits),
        };
        UpdateKeyRequest { name, version: if_version, keep, settings }
    }
}
