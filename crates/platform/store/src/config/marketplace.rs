//! `[provider.marketplace]`: whether and how this gateway buys capacity of others, and sells what is left of its own.

use super::{Config, Dialect, Problem, Secret, address, quoted};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// `[provider.marketplace]`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Marketplace {
    /// Whether it takes part at all.
    pub enabled: bool,
    /// The version of the terms that the operator agrees to, for buying and selling.
    pub consent: String,
    /// Where the marketplace is.
    pub base_url: String,
    /// The key of the account there.
    pub api_key: Secret,
    /// Where this gateway is, in the marketplace's words.
    pub region: String,
    /// Regions whose suppliers may serve, `*` for any; none: this gateway's own, and suppliers that name none.
    pub supplier_regions: Vec<String>,
    /// The highest price that is paid, in dollars for a million tokens.
    pub max_price_usd_per_million: f64,
    /// Requests that go to suppliers in a day of UTC, over the cluster; 0: any number.
    pub free_tier_limit: u64,
    /// Whether only suppliers are used that were found before.
    pub offline_mode: bool,
    /// What happens while the marketplace cannot be reached.
    pub degradation_mode: MarketplaceMode,
    /// Private networks in which suppliers may be.
    pub allowed_networks: Vec<String>,
    /// Where buyers reach this gateway; needed to sell.
    pub endpoint: String,
    /// What is sold.
    pub publish: Vec<Publication>,
    /// What the marketplace gets.
    pub privacy: Privacy,
    /// Off: nothing is sold, whatever was published.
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

/// What happens while the marketplace cannot be reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MarketplaceMode {
    /// Suppliers that were found in the last five minutes serve, then nobody.
    #[default]
    FailOpen,
    /// Suppliers that were found last serve for a day.
    Cached,
    /// Models that only the marketplace has are refused at once.
    FailClosed,
}

/// `[provider.marketplace.privacy]`: what the marketplace gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Privacy {
    /// Must stay false: it never gets requests or answers.
    pub send_request_content: bool,
    /// Must stay false: it never gets anything of people.
    pub send_pii: bool,
    /// What it gets when a supplier is looked for.
    pub data_sent: String,
}

impl Default for Privacy {
    fn default() -> Self {
        Self { send_request_content: false, send_pii: false, data_sent: "model,region,max_price".to_owned() }
    }
}

/// `[[provider.marketplace.publish]]`: a pool whose spare capacity is sold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Publication {
    /// The pool, whose name is the model's in the marketplace, too.
    pub pool: String,
    /// What a million tokens cost that the model reads, in dollars.
    pub input_usd_per_million: f64,
    /// What a million tokens cost that it writes, in dollars.
    pub output_usd_per_million: f64,
    /// Where the model runs.
    pub region: String,
    /// How much of the pool's limits buyers may use together, in percent.
    pub share_percent: u8,
    /// Tokens a second that buyers may expect; 0: unknown.
    pub tokens_per_sec: u64,
    /// Where another account of the marketplace offers the same model, with which it compares the answers; empty: none.
    // Nodes of earlier versions know no such field, and read what all nodes agreed to.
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
    /// One that shows all its keys.
    pub fn with_every_key() -> Self {
        Self { reference: "https://llm.example.org".to_owned(), ..Self::default() }
    }

    /// What is wrong with it, and with which of its keys, in this configuration.
    pub fn problem(&self, config: &Config) -> Option<(&'static str, String)> {
        let of_pool = config.provider.local.pools.get(&self.pool);
        let Some(pool) = of_pool.filter(|_| !self.pool.contains('*')) else {
            return Some(("pool", format!("`{}` is no pool of this configuration", self.pool)));
        };
        let targets = pool.targets(&self.pool);
        if targets.iter().any(|target| target.dialect == Dialect::Marketplace) {
            return Some(("pool", "has a target of the marketplace: what is bought may not be sold on".to_owned()));
        }
        let vendor = targets.iter().find_map(|target| {
            let url = reqwest::Url::parse(&target.base_url).ok()?;
            trade::vendors::vendor_of(url.host_str()?)
        });
        if let Some(vendor) = vendor {
            let message = format!("has a target at {vendor}, a vendor, whose capacity may not be sold on");
            return Some(("pool", message));
        }
        if pool.limits().concurrent.is_none() {
            return Some(("pool", "needs max_concurrent: buyers get a share of that".to_owned()));
        }
        let is_price = |usd: f64| (0.0..=1_000_000.0).contains(&usd);
        match () {
            () if !is_price(self.input_usd_per_million) => {
                Some(("input_usd_per_million", "must be dollars".to_owned()))
            }
            () if !is_price(self.output_usd_per_million) => {
                Some(("output_usd_per_million", "must be dollars".to_owned()))
            }
            () if !(1..=100).contains(&self.share_percent) => Some(("share_percent", "must be 1 to 100".to_owned())),
            () => None,
        }
    }
}

impl Marketplace {
    /// Whether a supplier of this region may serve. One that names none is `anywhere`.
    pub fn takes_region(&self, region: &str) -> bool {
        let is = |one: &str| one.trim().eq_ignore_ascii_case(region.trim());
        match &self.supplier_regions[..] {
            [] => is(&self.region) || self.region.trim().is_empty() || is("") || is("anywhere"),
            named => named.iter().any(|one| one == "*" || is(one)),
        }
    }

    /// The private networks in which suppliers may be.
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
            problem(&format!("privacy.{key}"), "must be false: the marketplace never gets that".to_owned());
        }
    }
    if market.privacy.data_sent != Privacy::default().data_sent {
        problem("privacy.data_sent", format!("must be \"{}\"", Privacy::default().data_sent));
    }
    for (at, network) in market.allowed_networks.iter().enumerate() {
        if network.parse::<IpNet>().is_err() {
            problem("allowed_networks", format!("`{network}`, number {}, is not like 10.0.0.0/8", at + 1));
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
            problem("api_key", "must be set where the marketplace is enabled: its admin gives accounts".to_owned());
        }
        Ok(_) => {}
    }
    if !market.enabled {
        return;
    }
    if let Some(cause) = address::problem(&market.base_url) {
        problem("base_url", cause);
    }
    let buys = config
        .pools()
        .any(|(label, pool)| pool.targets(label).iter().any(|target| target.dialect == Dialect::Marketplace));
    if buys && !(0.000_001..=1_000_000.0).contains(&market.max_price_usd_per_million) {
        problem("max_price_usd_per_million", "must be set: the most that you pay for a million tokens".to_owned());
    }
    if !market.publish.is_empty()
        && let Some(cause) = address::problem(&market.endpoint)
    {
        problem("endpoint", format!("{cause}; buyers call this gateway there"));
    }
}

/// A target of the marketplace has no address, and one model.
pub(super) fn target(label: &str, upstream_model: &str) -> Option<String> {
    let is_pattern = label.contains('*') && upstream_model.is_empty();
    is_pattern.then(|| format!("must be set: {} stands for many models", quoted(label)))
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
        assert!(found[0].starts_with("provider.marketplace.api_key: must be set"), "{found:?}");
    }

    #[test]
    fn only_what_runs_on_ones_own_machines_is_sold() {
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
        assert!(publish("bought")[0].contains("may not be sold on"));
        assert!(publish("other")[0].contains("is no pool"));
    }

    #[test]
    fn content_can_never_be_switched_on() {
        let found = problems(|market| market.privacy.send_request_content = true);
        assert!(found[0].contains("privacy.send_request_content: must be false"), "{found:?}");
    }
}
