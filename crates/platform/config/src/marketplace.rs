//! The `[provider.marketplace]` section, which controls how this gateway buys capacity from others and sells its spare
//! capacity.

use super::{Config, Dialect, Problem, Secret, address, quote_toml_key};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The `[provider.marketplace]` section, which configures buying and selling model capacity on the marketplace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Marketplace {
    /// Whether the gateway participates in the marketplace.
    pub enabled: bool,
    /// The version of the marketplace terms that the operator has accepted. It covers both buying and selling.
    pub consent: String,
    /// The URL of the marketplace.
    pub base_url: String,
    /// The API key of the marketplace account.
    pub api_key: Secret,
    /// This gateway's region as the marketplace names it, e.g. `eu`. If it is set and `supplier_regions` is empty, only
    /// suppliers in this region or without a region are used.
    pub region: String,
    /// The regions whose suppliers can serve requests, or `*` for any region. An empty list allows this gateway's own
    /// region and suppliers without a region.
    pub supplier_regions: Vec<String>,
    /// The maximum price to pay, in dollars per million tokens.
    pub max_price_usd_per_million: f64,
    /// The maximum number of requests that the whole cluster sends to marketplace suppliers per UTC day. 0 means
    /// unlimited.
    pub free_tier_limit: u64,
    /// Whether the gateway never contacts the marketplace and uses only the suppliers that it has already discovered.
    pub offline_mode: bool,
    /// Whether previously discovered suppliers are still used while the marketplace is unreachable, and for how long.
    pub degradation_mode: MarketplaceMode,
    /// The private networks in which suppliers may be called, in CIDR notation, e.g. `10.0.0.0/8`.
    pub allowed_networks: Vec<String>,
    /// The URL at which buyers reach this gateway. It is required for selling.
    pub endpoint: String,
    /// The models that are offered for sale.
    pub publish: Vec<Publication>,
    /// The data that is shared with the marketplace.
    pub privacy: Privacy,
    /// Whether selling is enabled. If `false`, nothing is sold, even for models that are published.
    #[serde(skip)]
    pub sells: bool,
}

impl Default for Marketplace {
    fn default() -> Self {
        Self {
            enabled: false,
            consent: String::new(),
            base_url: "https://marketplace.tokligence.ai".to_owned(),
            api_key: Secret::default(),
            region: String::new(),
            supplier_regions: Vec::new(),
            max_price_usd_per_million: 0.0,
            free_tier_limit: 100,
            offline_mode: false,
            degradation_mode: MarketplaceMode::FailOpen,
            allowed_networks: Vec::new(),
            endpoint: String::new(),
            publish: Vec::new(),
            privacy: Privacy::default(),
            sells: true,
        }
    }
}

/// The handling of marketplace requests while the marketplace service is unreachable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MarketplaceMode {
    /// Keeps using suppliers for five minutes after they were discovered, and then stops using them.
    #[default]
    FailOpen,
    /// Keeps using the most recently discovered suppliers for one day.
    Cached,
    /// Immediately rejects requests for models that are available only on the marketplace.
    FailClosed,
}

/// The `[provider.marketplace.privacy]` section, which describes the data shared with the marketplace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Privacy {
    /// Whether request content is shared with the marketplace service. The only valid value is `false`, because that
    /// service never receives requests or responses.
    pub send_request_content: bool,
    /// Whether personal data is shared with the marketplace service. The only valid value is `false`, because that
    /// service never receives personal data.
    pub send_pii: bool,
    /// The comma-separated fields that the marketplace receives in a supplier search. The setting is informational, and
    /// any value other than the default is rejected.
    pub data_sent: String,
}

impl Default for Privacy {
    fn default() -> Self {
        Self { send_request_content: false, send_pii: false, data_sent: "model,region,max_price".to_owned() }
    }
}

/// A `[[provider.marketplace.publish]]` entry, which offers a model's spare capacity for sale.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Publication {
    /// The name of the configured model to sell, which is also its name on the marketplace.
    pub pool: String,
    /// The price of one million input tokens, in dollars.
    pub input_usd_per_million: f64,
    /// The price of one million output tokens, in dollars.
    pub output_usd_per_million: f64,
    /// The region in which the model runs.
    pub region: String,
    /// The percentage of the model's limits that all buyers can use together.
    pub share_percent: u8,
    /// The tokens per second that buyers can expect. 0 means unknown.
    pub tokens_per_sec: u64,
    /// The URL of another marketplace account's offer for the same model, to use as a reference. The marketplace
    /// verifies this publication by comparing its responses with the reference's responses. Empty if there is no
    /// reference.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reference: String,
}

impl Default for Publication {
    fn default() -> Self {
        Self {
            pool: String::new(),
            input_usd_per_million: 0.0,
            output_usd_per_million: 0.0,
            region: String::new(),
            share_percent: 50,
            tokens_per_sec: 0,
            reference: String::new(),
        }
    }
}

impl Publication {
    /// Returns a sample publication with all optional fields set, so that serializing it lists every valid key for the
    /// configuration schema.
    pub fn with_every_key() -> Self {
        Self { reference: "https://llm.example.org".to_owned(), ..Self::default() }
    }

    /// Validates the publication against `config`. Returns `(invalid configuration key, message)`, or `None` if the
    /// publication is valid.
    pub fn problem(&self, config: &Config) -> Option<(&'static str, String)> {
        let of_pool = config.provider.local.pools.get(&self.pool);
        let Some(pool) = of_pool.filter(|_| !self.pool.contains('*')) else {
            return Some(("pool", format!("model \"{}\" is not configured", self.pool)));
        };
        let targets = pool.targets(&self.pool);
        if targets.iter().any(|target| target.dialect == Dialect::Marketplace) {
            return Some((
                "pool",
                "has a marketplace target, and capacity bought on the marketplace cannot be resold".to_owned(),
            ));
        }
        let vendor = targets.iter().find_map(|target| {
            let url = reqwest::Url::parse(&target.base_url).ok()?;
            market_protocol::vendors::find_vendor(url.host_str()?)
        });
        if let Some(vendor) = vendor {
            let message =
                format!("has a target at {vendor}, and capacity bought from a commercial provider cannot be resold");
            return Some(("pool", message));
        }
        if pool.limits().concurrent.is_none() {
            return Some((
                "pool",
                "must refer to a model that sets `max_concurrent`, because buyers get a share of that limit".to_owned(),
            ));
        }
        let is_price = |usd: f64| (0.0..=1_000_000.0).contains(&usd);
        match () {
            () if !is_price(self.input_usd_per_million) => {
                Some(("input_usd_per_million", "must be between 0 and 1000000 USD per million tokens".to_owned()))
            }
            () if !is_price(self.output_usd_per_million) => {
                Some(("output_usd_per_million", "must be between 0 and 1000000 USD per million tokens".to_owned()))
            }
            () if !(1..=100).contains(&self.share_percent) => {
                Some(("share_percent", "must be between 1 and 100".to_owned()))
            }
            () => None,
        }
    }
}

impl Marketplace {
    /// Returns whether a supplier in `region` may serve this gateway's requests. If `supplier_regions` is empty, a
    /// supplier whose region is empty or `anywhere` is always allowed.
    pub fn allows_region(&self, region: &str) -> bool {
        let is_same_region = |one: &str| one.trim().eq_ignore_ascii_case(region.trim());
        match &self.supplier_regions[..] {
            [] => {
                is_same_region(&self.region)
                    || self.region.trim().is_empty()
                    || is_same_region("")
                    || is_same_region("anywhere")
            }
            named => named.iter().any(|one| one == "*" || is_same_region(one)),
        }
    }

    /// Returns the private networks in which suppliers can be located.
    pub fn networks(&self) -> Vec<IpNet> {
        self.allowed_networks.iter().filter_map(|network| network.parse().ok()).collect()
    }
}

pub(super) fn check(config: &Config, found: &mut Vec<Problem>) {
    let market = &config.provider.marketplace;
    let mut problem =
        |key: &str, message: String| found.push(Problem::new(format!("provider.marketplace.{key}"), message));
    for (key, is_on) in
        [("send_request_content", market.privacy.send_request_content), ("send_pii", market.privacy.send_pii)]
    {
        if is_on {
            problem(
                &format!("privacy.{key}"),
                "must be false, because this data is never sent to the marketplace".to_owned(),
            );
        }
    }
    if market.privacy.data_sent != Privacy::default().data_sent {
        problem("privacy.data_sent", format!("must be \"{}\"", Privacy::default().data_sent));
    }
    for (at, network) in market.allowed_networks.iter().enumerate() {
        if network.parse::<IpNet>().is_err() {
            problem(
                "allowed_networks",
                format!("`{network}` (entry {}) is not a valid network, e.g. 10.0.0.0/8", at + 1),
            );
        }
    }
    for (at, publication) in market.publish.iter().enumerate() {
        if let Some((key, message)) = publication.problem(config) {
            problem(&format!("publish[{}].{key}", at + 1), message);
        }
    }
    match market.api_key.reveal() {
        Err(error) => problem("api_key", error.to_string()),
        Ok(key) if market.enabled && key.trim().is_empty() => {
            problem(
                "api_key",
                "is required when the marketplace is enabled; request an account key from the marketplace \
                 administrator"
                    .to_owned(),
            );
        }
        Ok(_) => {}
    }
    if !market.enabled {
        return;
    }
    if let Some(cause) = address::base_url_problem(&market.base_url) {
        problem("base_url", cause);
    }
    let buys = config
        .pools()
        .any(|(label, pool)| pool.targets(label).iter().any(|target| target.dialect == Dialect::Marketplace));
    if buys && !(0.000_001..=1_000_000.0).contains(&market.max_price_usd_per_million) {
        problem(
            "max_price_usd_per_million",
            "is required; set it to the highest price that you will pay, in USD per million tokens".to_owned(),
        );
    }
    if !market.publish.is_empty()
        && let Some(cause) = address::base_url_problem(&market.endpoint)
    {
        problem("endpoint", format!("{cause}; buyers use this URL to reach the gateway"));
    }
}

/// Returns an error message if it is unclear which model a marketplace target should buy. This is the case if the model
/// name `label` is a wildcard pattern and `upstream_model` is empty.
pub(super) fn check_target(label: &str, upstream_model: &str) -> Option<String> {
    let is_pattern = label.contains('*') && upstream_model.is_empty();
    is_pattern
        .then(|| format!("is required because {} is a pattern that matches multiple models", quote_toml_key(label)))
}

#[cfg(test)]
mod tests {
    use super::super::Pool;
    use super::*;

    fn config(change: impl FnOnce(&mut Marketplace)) -> Config {
        let mut config = Config::default();
        let own = Pool { base_url: "http://10.0.0.5:8000/v1".into(), max_concurrent: 8, ..Pool::default() };
        let of_vendor = Pool { base_url: "https://api.openai.com/v1".into(), ..own.clone() };
        let bought = Pool { dialect: Dialect::Marketplace, ..Pool::default() };
        config.provider.local.pools =
            [("own", own), ("vendors", of_vendor), ("bought", bought)].map(|(name, pool)| (name.into(), pool)).into();
        change(&mut config.provider.marketplace);
        config
    }

    fn problems(change: impl FnOnce(&mut Marketplace)) -> Vec<String> {
        let mut found = Vec::new();
        check(&config(change), &mut found);
        found.iter().map(Problem::to_string).collect()
    }

    #[test]
    fn p3_bill_003_without_a_key_the_marketplace_cannot_be_enabled() {
        assert_eq!(problems(|_| ()), <Vec<String>>::new());
        let found = problems(|market| {
            market.enabled = true;
            market.max_price_usd_per_million = 5.0;
        });
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with("provider.marketplace.api_key: is required"), "{found:?}");
    }

    #[test]
    fn only_self_hosted_models_are_sold() {
        let publish = |pool: &str| {
            let publication = Publication { pool: pool.into(), ..Publication::default() };
            problems(|market| market.publish = vec![publication])
        };
        assert_eq!(publish("own"), <Vec<String>>::new());
        assert!(
            publish("vendors")[0].contains("publish[1].pool: has a target at openai.com"),
            "{:?}",
            publish("vendors")
        );
        assert!(publish("bought")[0].contains("cannot be resold"));
        assert!(publish("other")[0].contains("is not configured"));
    }

    #[test]
    fn content_can_never_be_switched_on() {
        let found = problems(|market| market.privacy.send_request_content = true);
        assert!(found[0].contains("privacy.send_request_content: must be false"), "{found:?}");
    }
}
