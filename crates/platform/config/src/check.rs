//! Validates a configuration and reports all problems together.

use super::{
    Auth, Config, Dialect, Encryption, Http, Identity, Pool, Problem, Quotas, RedisServers, Scheduling, Secret, Target,
    Upstream, Usage, address, cloud_check, issuer, marketplace,
};
use crate::calendar::Calendar;
use crate::postgres_hosts;
use http::HeaderValue;
use model_types::profile_overrides::ProfileOverrides;
use reqwest::{Proxy, Url};
use std::net::SocketAddr;

/// The largest priority number that a key can have. A larger number means a lower priority.
const PRIORITY_MAX: u8 = 9;

/// The minimum length of an encryption key, in bytes.
const ENCRYPTION_KEY_LEN_MIN: usize = 16;

/// The maximum load-balancing weight of a target.
const WEIGHT_MAX: u32 = 1_000;

/// The upper bound for `idempotency.max_bytes`. A stored response must fit, together with its headers, in one message
/// between nodes.
const RESPONSE_BYTES_MAX: usize = 15 << 20;

pub(super) fn check_config(config: &Config) -> Vec<Problem> {
    let mut found = Vec::new();
    check_http(&config.http, &mut found);
    check_identity(&config.identity, &mut found);
    check_scheduling(&config.scheduling, &mut found);
    check_upstream(&config.upstream, &mut found);
    for (name, value) in [("warn_at", config.tool_loops.warn_at), ("refuse_at", config.tool_loops.refuse_at)] {
        require_positive("tool_loops", name, u64::from(value), &mut found);
    }
    require_positive("responses", "retention_hours", config.responses.retention_hours, &mut found);
    require_positive("idempotency", "ttl_hours", config.idempotency.ttl_hours, &mut found);
    if config.idempotency.max_bytes > RESPONSE_BYTES_MAX {
        found.push(Problem::new("idempotency.max_bytes", format!("must be at most {RESPONSE_BYTES_MAX}")));
    }
    require_positive("circuit", "open_ms", config.circuit.open_ms, &mut found);
    check_usage(&config.usage, &mut found);
    for (label, pool) in &config.provider.local.pools {
        self::check_pool(config, label, pool, &mut found);
    }
    marketplace::check(config, &mut found);
    issuer::check(&config.issuers, &mut found);
    check_quotas(&config.quotas, &mut found);
    config.metrics.check(&mut found);
    config.traces.check(&mut found);
    for (model, price) in &config.prices {
        if let Some((field, problem)) = price.problem() {
            found.push(Problem::new(format!("prices.{}.{field}", quote_toml_key(model)), problem));
        }
    }
    check_encryption_keys(&config.seal, &mut found);
    require_positive("budgets", "max_tool_calls", config.budgets.max_tool_calls.into(), &mut found);
    require_positive("price_catalogue", "every_hours", config.price_catalogue.every_hours, &mut found);
    config.monthly_report.check(&mut found);
    config.batches.check(&mut found);
    config.capture.check(&mut found);
    config.backups.check(&mut found);
    config.usage_feed.check(&mut found);
    let url = &config.price_catalogue.url;
    let is_url = |url: &String| ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme));
    if !config.catalog.sources.iter().all(is_url) {
        found.push(Problem::new("catalog.sources", "must contain only http:// or https:// URLs"));
    }
    if !url.is_empty() && !is_url(url) {
        found.push(Problem::new("price_catalogue.url", "must be empty or an http:// or https:// URL"));
    }
    check_aliases(config, &mut found);
    found
}

fn check_upstream(upstream: &Upstream, found: &mut Vec<Problem>) {
    for (name, value) in [
        ("connect_timeout_ms", upstream.connect_timeout_ms),
        ("first_byte_timeout_ms", upstream.first_byte_timeout_ms),
        ("idle_timeout_ms", upstream.idle_timeout_ms),
        ("ping_interval_ms", upstream.ping_interval_ms),
        ("max_response_bytes", upstream.max_response_bytes as u64),
        ("max_event_bytes", upstream.max_event_bytes as u64),
    ] {
        require_positive("upstream", name, value, found);
    }
    check_proxy(&upstream.proxy, found);
}

fn check_usage(usage: &Usage, found: &mut Vec<Problem>) {
    require_positive("usage", "sync_interval_ms", usage.sync_interval_ms, found);
    if usage.low_disk_percent > 100 {
        found.push(Problem::new("usage.low_disk_percent", "must be a percentage from 0 to 100"));
    }
    let rows = usage.retention_days;
    let sums = usage.sums_retention_days;
    if sums > 0 && (rows == 0 || sums < rows) {
        let problem = "must be 0 (keep permanently) or at least `usage.retention_days`, because reports need the \
             usage totals for as long as the usage records are kept";
        found.push(Problem::new("usage.sums_retention_days", problem));
    }
}

fn check_encryption_keys(seal: &Encryption, found: &mut Vec<Problem>) {
    for (field, secret) in
        [("key", &seal.key)].into_iter().chain(seal.earlier_keys.iter().map(|key| ("earlier_keys", key)))
    {
        match secret.reveal() {
            Ok(key) if key.is_empty() || key.len() >= ENCRYPTION_KEY_LEN_MIN => {}
            Ok(_) => found.push(Problem::new(
                format!("seal.{field}"),
                format!("must be at least {ENCRYPTION_KEY_LEN_MIN} characters long"),
            )),
            Err(error) => found.push(Problem::new(format!("seal.{field}"), error.to_string())),
        }
    }
}

fn check_aliases(config: &Config, found: &mut Vec<Problem>) {
    for (alias, model) in &config.aliases {
        if config.provider.local.pools.contains_key(alias) {
            found.push(Problem::new(
                format!("aliases.{}", quote_toml_key(alias)),
                "an alias cannot have the same name as a model",
            ));
        }
        if model.is_empty() || config.aliases.contains_key(model) {
            found.push(Problem::new(
                format!("aliases.{}", quote_toml_key(alias)),
                "must refer to a model, not to another alias",
            ));
        }
    }
}

fn check_quotas(quotas: &Quotas, found: &mut Vec<Problem>) {
    if let Err(problem) = Calendar::for_zone(&quotas.time_zone) {
        found.push(Problem::new("quotas.time_zone", problem.to_string()));
    }
    match quotas.alert_url.reveal() {
        Ok(url) if url.is_empty() || ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) => {}
        Ok(_) => found.push(Problem::new("quotas.alert_url", "must be empty or an http:// or https:// URL")),
        Err(error) => found.push(Problem::new("quotas.alert_url", error.to_string())),
    }
    if let Err(error) = quotas.alert_secret.reveal() {
        found.push(Problem::new("quotas.alert_secret", error.to_string()));
    }
}

fn check_http(http: &Http, found: &mut Vec<Problem>) {
    if let Err(cause) = http.listen.parse::<SocketAddr>() {
        let listen = &http.listen;
        found.push(Problem::new("http.listen", format!("`{listen}` is not a valid IP address and port: {cause}")));
    }
    for (name, value) in [
        ("max_connections", http.max_connections as u64),
        ("max_body_bytes", http.max_body_bytes as u64),
        ("max_upload_bytes", http.max_upload_bytes as u64),
        ("max_uploads_mb", http.max_uploads_mb),
        ("max_headers", http.max_headers as u64),
        ("header_read_timeout_ms", http.header_read_timeout_ms),
        ("keep_alive_timeout_ms", http.keep_alive_timeout_ms),
        ("body_read_timeout_ms", http.body_read_timeout_ms),
        ("write_timeout_ms", http.write_timeout_ms),
    ] {
        require_positive("http", name, value, found);
    }
    let is_origin =
        |url: &str| Url::parse(url).is_ok_and(|url| url.has_host() && url.path() == "/" && url.query().is_none());
    if !http.public_url.is_empty() && !is_origin(&http.public_url) {
        found.push(Problem::new("http.public_url", "must be a scheme and host, e.g. https://gateway.example.com"));
    }
    for origin in &http.allowed_origins {
        if origin != "*" && !is_origin(origin) {
            let problem = format!(
                "`{origin}` is not a valid origin; use `*` or a scheme and host, e.g. https://chat.example.org"
            );
            found.push(Problem::new("http.allowed_origins", problem));
        }
    }
    for host in http.mcp_client_hosts.iter().filter(|host| crate::listener::parse_network(host).is_none()) {
        if host.is_empty() || !host.chars().all(|letter| letter.is_ascii_alphanumeric() || "-.".contains(letter)) {
            let problem = format!("`{host}` is not a host name or a network; use e.g. claude.ai or 10.0.0.0/8");
            found.push(Problem::new("http.mcp_client_hosts", problem));
        }
    }
    for proxy in http.trusted_proxies.iter().filter(|proxy| crate::listener::parse_network(proxy).is_none()) {
        let problem = format!(
            "`{proxy}` is not a valid address; use an IP address or a CIDR range, such as 10.0.0.7 or 10.0.0.0/8"
        );
        found.push(Problem::new("http.trusted_proxies", problem));
    }
    if let Err(problem) = super::AllowedIps::parse(&http.admin_allowed_ips) {
        found.push(Problem::new("http.admin_allowed_ips", problem.to_string()));
    }
    if http.max_header_bytes < 8_192 {
        found.push(Problem::new("http.max_header_bytes", "must be at least 8192"));
    }
}

fn check_identity(identity: &Identity, found: &mut Vec<Problem>) {
    let mut url = |key: &str, url: &Secret, is_valid: fn(&str) -> bool, problem: &str| match url.reveal_address() {
        Ok(url) if url.is_empty() || is_valid(&url) => {}
        Ok(_) => found.push(Problem::new(format!("identity.{key}"), problem)),
        Err(error) => found.push(Problem::new(format!("identity.{key}"), error.to_string())),
    };
    // The messages never include the URL, because it may contain a password.
    let database = "must have the format sqlite:PATH or postgres://USER:PASSWORD@HOST:PORT/NAME; separate multiple hosts with \
         commas";
    url("database_url", &identity.database_url, is_database_url, database);
    let redis = "must be empty or have the format redis://:PASSWORD@HOST:PORT; separate cluster hosts with commas, use \
         rediss:// for TLS, and add ?ssl_ca_certs=FILE for a custom CA";
    url("redis_url", &identity.redis_url, |url| RedisServers::parse(url).is_some(), redis);
    require_positive("identity", "cache_ttl_ms", identity.cache_ttl_ms, found);
    require_positive("identity", "cached_keys", identity.cached_keys, found);
    require_positive("identity", "snapshot_refresh_ms", identity.snapshot_refresh_ms, found);
    if identity.admin_key.is_empty() {
        found.push(Problem::new("identity.admin_key", "is required; we recommend setting it as env:NAME or file:PATH"));
    } else if let Err(error) = identity.admin_key.reveal() {
        found.push(Problem::new("identity.admin_key", error.to_string()));
    }
}

fn is_database_url(url: &str) -> bool {
    let is_postgres = url.starts_with("postgres://") || url.starts_with("postgresql://");
    url.strip_prefix("sqlite:").is_some_and(|path| !path.is_empty()) || is_postgres && postgres_hosts(url).is_some()
}

/// Validates the proxy setting, so that an unusable proxy prevents the node from starting.
fn check_proxy(proxy: &Secret, found: &mut Vec<Problem>) {
    let problem = match proxy.reveal() {
        Ok(url) if ["", "none"].contains(&url.as_str()) || Proxy::all(&url).is_ok() => return,
        Ok(_) => "must be a proxy URL (e.g. http://HOST:PORT), \"none\" or empty".to_owned(),
        Err(error) => error.to_string(),
    };
    found.push(Problem::new("upstream.proxy", problem));
}

fn check_scheduling(scheduling: &Scheduling, found: &mut Vec<Problem>) {
    let mut problem = |key: &str, message: &str| found.push(Problem::new(format!("scheduling.{key}"), message));
    if !(2..=32).contains(&scheduling.priority_levels) {
        problem("priority_levels", "must be between 2 and 32");
    }
    if scheduling.default_priority > PRIORITY_MAX {
        problem("default_priority", "must be between 0 (highest priority) and 9 (lowest priority)");
    }
    if scheduling.queue_timeout_ms_max < scheduling.queue_timeout_ms {
        problem("queue_timeout_ms_max", "must be at least `queue_timeout_ms`");
    }
    if !(1..=90).contains(&scheduling.fair_share_percent) {
        problem("fair_share_percent", "must be between 1 and 90, so that some capacity remains available to any node");
    }
}

fn check_pool(config: &Config, label: &str, pool: &Pool, found: &mut Vec<Problem>) {
    let table = format!("provider.local.{}", quote_toml_key(label));
    if label.is_empty() || label.matches('*').count() > 1 {
        found.push(Problem::new(table.clone(), "must be a model name or a pattern with at most one `*`"));
    }
    let mut problem = |key: &str, message: String| found.push(Problem::new(format!("{table}.{key}"), message));
    check_rate_limits(pool, &mut problem);
    super::replicas::check(pool, &mut problem);
    super::routing_rules::check(config, label, pool, &mut problem);
    let larger = &pool.larger_model;
    if larger == label {
        problem("larger_model", "cannot refer to the model itself".to_owned());
    } else if !larger.is_empty() && !serves_model(config, larger) {
        problem("larger_model", format!("refers to model \"{larger}\", which is not configured"));
    }
    for model in &pool.fallback {
        if model == label {
            problem("fallback", "cannot refer to the model itself".to_owned());
        } else if !serves_model(config, model) {
            problem("fallback", format!("refers to model \"{model}\", which is not configured"));
        }
    }
    let targets = pool.targets(label);
    for (at, target) in targets.iter().enumerate() {
        if target.upstream_model.contains('*') && !label.contains('*') {
            let message = "can contain `*` only if the model name is a pattern that also contains `*`".to_owned();
            problem("upstream_model", message);
        }
        let table = if pool.targets.is_empty() { String::new() } else { format!("targets[{}].", at + 1) };
        let mut problem = |key: &str, message: String| problem(&format!("{table}{key}"), message);
        if target.name.is_empty() {
            problem("name", "is required".to_owned());
        } else if targets[..at].iter().any(|other| other.name == target.name) {
            problem("name", format!("more than one target is named \"{}\"", target.name));
        }
        self::check_pool_target(target, &mut problem);
        if target.dialect == Dialect::Marketplace
            && let Some(message) = marketplace::check_target(label, &target.upstream_model)
        {
            problem("upstream_model", message);
        }
        check_rate_limits(&target.limits_as_pool(), &mut problem);
        if target
            .limits_pool_name(label)
            .is_some_and(|target_pool| config.provider.local.pools.contains_key(&target_pool))
        {
            problem(
                "name",
                format!(
                    "the limits of target \"{0}\" are tracked under the name \"{label}@{0}\", which is already the \
                     name of a model; rename the target",
                    target.name
                ),
            );
        }
    }
}

pub(super) fn check_rate_limits(pool: &Pool, problem: &mut impl FnMut(&str, String)) {
    let mut problem = |key: &str, message: &str| problem(key, message.to_owned());
    if pool.max_tokens_per_sec > 0 && pool.max_tokens_per_min > 0 {
        problem("max_tokens_per_min", "cannot be set together with `max_tokens_per_sec`");
    }
    if pool.max_rps > 0 && pool.max_rpm > 0 {
        problem("max_rpm", "cannot be set together with `max_rps`");
    }
    if pool.burst_tokens > 0 && pool.max_tokens_per_sec == 0 && pool.max_tokens_per_min == 0 {
        problem("burst_tokens", "requires `max_tokens_per_sec` or `max_tokens_per_min`");
    }
    if pool.burst_requests > 0 && pool.max_rps == 0 && pool.max_rpm == 0 {
        problem("burst_requests", "requires `max_rps` or `max_rpm`");
    }
}

fn check_pool_target(target: &Target, problem: &mut impl FnMut(&str, String)) {
    if let Some((key, found)) = super::vendors::provider_problem(target) {
        return problem(key, found);
    }
    cloud_check::problems(target).into_iter().for_each(|(key, found)| problem(key, found));
    // If a cloud's URL could not be derived, the missing setting has already been reported.
    if target.dialect.vendor().is_some()
        && (target.auth == Auth::Key || !target.base_url.is_empty())
        && let Some(found) = address::base_url_problem(&target.base_url)
    {
        problem("base_url", found);
    }
    match target.api_key.reveal() {
        _ if let Some(suggestion) = target.api_key.suggested_reference() => {
            problem("api_key", format!("uses an unsupported syntax; write `{suggestion}` instead"))
        }
        Ok(key) if HeaderValue::try_from(&key).is_ok() => {}
        Ok(_) => problem(
            "api_key",
            "contains characters that are not allowed in an HTTP header; check that you copied only the key".to_owned(),
        ),
        Err(error) => problem("api_key", error.to_string()),
    }
    if let Err(error) = ProfileOverrides::new(&target.takes) {
        problem("takes", error.to_string());
    }
    if let Some(error) = target.failure_rules.iter().find_map(model_types::FailureRule::problem) {
        problem("failure_rules", error.to_owned());
    }
    if !(1..=WEIGHT_MAX).contains(&target.weight) {
        problem("weight", format!("must be between 1 and {WEIGHT_MAX}"));
    }
}

pub(super) fn serves_model(config: &Config, model: &str) -> bool {
    let model = config.aliases.get(model).map_or(model, String::as_str);
    config.provider.local.pools.keys().any(|label| crate::ModelPattern::new(label).matches(model))
}

fn require_positive(section: &str, name: &str, value: u64, found: &mut Vec<Problem>) {
    if value == 0 {
        found.push(Problem::new(format!("{section}.{name}"), "must be greater than 0"));
    }
}

/// Formats a name as a TOML key, with quotes where needed.
pub fn quote_toml_key(name: &str) -> String {
    let bare = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    if bare { name.to_owned() } else { format!("\"{name}\"") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid() -> Config {
        let mut config = Config::default();
        config.identity.admin_key = Secret::new("a-literal-key");
        config.provider.local.pools.insert("loopback".into(), Pool { dialect: Dialect::Loopback, ..Pool::default() });
        config
    }

    #[test]
    fn the_defaults_lack_only_an_admin_key() {
        let keys: Vec<_> = Config::default().validate().into_iter().map(|problem| problem.key).collect();
        assert_eq!(keys, ["identity.admin_key"]);
        assert_eq!(valid().validate(), []);
    }

    #[test]
    fn all_problems_are_reported_together() {
        let mut config = valid();
        config.http.listen = "here".into();
        config.scheduling.priority_levels = 1;
        let pool = Pool { max_rps: 1, max_rpm: 1, base_url: "ftp://x".into(), ..Pool::default() };
        config.provider.local.pools.insert("gpt-4.1".into(), pool);
        let keys: Vec<_> = config.validate().into_iter().map(|problem| problem.key).collect();
        let pool = "provider.local.\"gpt-4.1\"";
        let expected =
            ["http.listen", "scheduling.priority_levels", &format!("{pool}.max_rpm"), &format!("{pool}.base_url")];
        assert_eq!(keys, expected);
    }

    #[test]
    fn a_larger_model_may_be_an_alias_or_match_a_wildcard() {
        let mut config = valid();
        config.aliases.insert("other".into(), "loopback".into());
        config.provider.local.pools.insert("wild-*".into(), Pool { dialect: Dialect::Loopback, ..Pool::default() });
        for (label, larger) in [("a", "other"), ("b", "wild-1"), ("c", "absent"), ("d", "d")] {
            let pool = Pool { dialect: Dialect::Loopback, larger_model: larger.into(), ..Pool::default() };
            config.provider.local.pools.insert(label.into(), pool);
        }
        let found: Vec<_> = config.validate().iter().map(Problem::to_string).collect();
        let expected = [
            "provider.local.c.larger_model: refers to model \"absent\", which is not configured",
            "provider.local.d.larger_model: cannot refer to the model itself",
        ];
        assert_eq!(found, expected);
    }
}
