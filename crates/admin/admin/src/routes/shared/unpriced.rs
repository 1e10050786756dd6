//! Warns when a key with a budget can reach a model without a price. Such requests cost $0, so the budget does not limit them.

use crate::error::AdminError;
use crate::state::Admin;
use crate::state::unpriced_search::{UnpricedAccess, UnpricedModels};
use engine::observability::active_findings::Finding;
use engine::routing::price_lookup::first_target_price;
use ledger::model::Scope;
use std::collections::{BTreeMap, BTreeSet};
use store::db::sql::sql;
use store::error::StoreError;
use store::format::{rfc3339, shell_quote};
use store::identity::Caller;
use store::model_patterns::ModelPatterns;
use store::prices::PriceSwitch;
use store::served_models::ServedModel;

/// The maximum number of model or key names that a warning lists.
const LISTED_MAX: usize = 10;

impl UnpricedModels {
    /// Collects the served models that have no price. `behind_patterns` adds unpriced model names that are not in the
    /// configuration, because clients reached them through a wildcard pattern.
    fn new(admin: &Admin, behind_patterns: Vec<String>) -> Self {
        let all = admin.prices.unpriced_models().into_iter().chain(behind_patterns);
        let mut models: BTreeMap<_, _> = all.map(|model| (model.clone(), BTreeSet::from([model]))).collect();
        if models.is_empty() {
            return Self(models, BTreeSet::new());
        }
        let is_hosted = |name: &&String| {
            let found = admin.app.pools.find(name).filter(|_| admin.app.prices.uses_fallback_prices());
            found.is_some_and(|found| found.pool.targets.iter().all(|target| target.on_disconnect.is_hosted()))
        };
        let with_fallback = models.keys().filter(is_hosted).cloned().collect();
        let configured = admin.app.pools.served_config();
        for (name, leads_to) in &configured.served.aliases {
            let found = admin.app.pools.find(leads_to);
            if let Some(names) = found.and_then(|found| models.get_mut(&*found.pool.label)) {
                names.insert(name.to_owned());
            }
        }
        Self(models, with_fallback)
    }

    fn reachable_models<'a>(&'a self, key: &'a Caller) -> impl Iterator<Item = &'a str> {
        let mut quotas = key.tenants.iter().flat_map(|tenant| tenant.quotas.iter());
        let has_hard_budget = quotas.any(|(kind, limit)| kind.is_budget() && !limit.soft);
        let may_use = |allowed: &ModelPatterns, name: &String| {
            allowed.allows(name)
                || name.contains('*') && allowed.iter().any(|pattern| ModelPatterns::new([name]).allows(pattern))
        };
        let free = self.0.iter().filter(move |(model, _)| !(has_hard_budget && self.1.contains(*model)));
        free.filter(move |(_, names)| key.model_lists().all(|list| names.iter().any(|name| may_use(list, name))))
            .map(|(model, _)| model.as_str())
    }
}

fn join_names<T: AsRef<str>>(names: &[T]) -> String {
    let first: Vec<_> = names.iter().take(LISTED_MAX).map(AsRef::as_ref).collect();
    let more = if names.len() > LISTED_MAX { " and others" } else { "" };
    format!("{}{more}", first.join(", "))
}

pub(crate) fn pricing_advice(model: &str) -> String {
    format!(
        "Set a price with `gateway model price set {} --input-price USD --output-price USD`, or mark the model as \
         free with `--free`",
        shell_quote(model)
    )
}

fn warning(models: &[String]) -> Option<String> {
    let remedy = pricing_advice(models.first()?);
    Some(format!(
        "The budget does not limit these models, because they have no price: {}. {remedy}.",
        join_names(models)
    ))
}

/// Returns a warning if a budget applies to `key`, directly or through its user or team, and the key can use a model
/// without a price. The budget does not limit requests to such a model.
pub(crate) fn note_for_key(admin: &Admin, key: &Caller) -> Option<String> {
    let unpriced = key.has_budget().then(|| UnpricedModels::new(admin, Vec::new()))?;
    warning(&unpriced.reachable_models(key).map(str::to_owned).collect::<Vec<_>>())
}

/// Returns a warning if any API key of `owner` (a key, user or team) has a budget and can use a model without a price,
/// because the budget does not limit such requests.
pub(crate) async fn note_for_owner(admin: &Admin, owner: Scope) -> Option<String> {
    // The change that this warning accompanies is already saved, so a failed search must not fail the request.
    match find_unpriced_access(admin, &UnpricedModels::new(admin, Vec::new()), Some(owner)).await {
        Ok((_, models)) => warning(&models),
        Err(_) => {
            Some("Could not check whether all models under the budget have a price. Run `gateway doctor`.".to_owned())
        }
    }
}

/// Returns the model names without a price that were served through a wildcard pattern yesterday or today. They are
/// read from recorded usage, because such names, e.g. of a newly released model, do not appear in the configuration.
pub(crate) async fn unpriced_pattern_matches(admin: &Admin) -> sqlx::Result<Vec<String>> {
    if !admin.prices.served_models().iter().any(|served| served.model.contains('*')) {
        return Ok(Vec::new());
    }
    let query = sql("SELECT DISTINCT g.model FROM usage_days AS d JOIN usage_groups AS g ON g.id = d.group_id \
                     WHERE d.utc_day >= $1 AND d.incomplete > 0 AND d.cost_nano_usd = 0 ORDER BY 1 LIMIT 1000");
    let query = query.bind((base::clock::wall_us() / 86_400_000_000).saturating_sub(1));
    let rows = admin.identity.run_while_up(admin.identity.database().fetch_all(query)).await?;
    let lacks_price = |name: &String| {
        let found = admin.app.pools.find(name).filter(|found| found.pool.label.contains('*'));
        found.is_some_and(|found| first_target_price(&*admin.app.prices, name, &found).is_none())
    };
    let models = rows.iter().map(|row| row.text("model")).collect::<sqlx::Result<Vec<String>>>()?;
    Ok(models.into_iter().filter(lacks_price).collect())
}

async fn cached_unpriced_access(admin: &Admin) -> Result<UnpricedAccess, StoreError> {
    let unpriced = UnpricedModels::new(admin, unpriced_pattern_matches(admin).await?);
    let input = (unpriced, admin.identity.last_change_id().await.ok(), base::clock::boot_us() / 60_000_000);
    let last = || admin.unpriced_search.0.lock();
    if let Some((_, found)) = last().as_ref().filter(|(known, _)| *known == input) {
        return Ok(found.clone());
    }
    let found = find_unpriced_access(admin, &input.0, None).await?;
    *last() = Some((input, found.clone()));
    Ok(found)
}

async fn find_unpriced_access(
    admin: &Admin,
    unpriced: &UnpricedModels,
    owner: Option<Scope>,
) -> Result<UnpricedAccess, StoreError> {
    if unpriced.0.is_empty() {
        return Ok(Default::default());
    }
    let reaches = |key: &Caller| unpriced.reachable_models(key).next().is_some();
    let keys = admin.identity.keys_with_budgets(owner, &reaches, LISTED_MAX + 1).await?;
    let models: BTreeSet<_> = keys.iter().flat_map(|key| unpriced.reachable_models(key)).map(str::to_owned).collect();
    Ok((keys, models.into_iter().collect()))
}

/// Returns `gateway doctor` warnings about models that have no price.
pub(crate) async fn findings(admin: &Admin) -> Result<Vec<Finding>, AdminError> {
    let finding = |kind: &str, summary: String, impact: String, next: String| Finding {
        kind: kind.to_owned(),
        severity: "warning".to_owned(),
        since: rfc3339(base::clock::wall_us()),
        what: summary,
        hits: impact,
        next,
        ..Finding::default()
    };
    let mut found = Vec::new();
    let setting = admin.identity.price_setting(PriceSwitch::List).await?;
    let covered: Vec<_> = covered_models(admin).into_iter().map(|served| served.model).collect();
    if !setting.is_enabled && !setting.is_explicit && !covered.is_empty() {
        found.push(finding(
            "builtin_prices_available",
            format!("Built-in list prices are available for models that have no price: {}", join_names(&covered)),
            "Reports and budgets count requests to these models as $0".to_owned(),
            "Review the prices with `gateway model price builtin`, then run `gateway model price builtin enable` or \
             `gateway model price builtin disable`"
                .to_owned(),
        ));
    }
    let fallback = admin.identity.price_setting(PriceSwitch::Fallback).await?;
    if !fallback.is_enabled
        && !fallback.is_explicit
        && admin.prices.served_models().iter().any(|served| served.is_hosted)
    {
        found.push(finding(
            "fallback_prices_available",
            "Hard budgets can charge a fallback price for hosted models that have no price".to_owned(),
            "Until you enable this, no budget limits a provider's new models".to_owned(),
            "Run `gateway model price fallback enable` or `gateway model price fallback disable`".to_owned(),
        ));
    }
    let (keys, models) = cached_unpriced_access(admin).await?;
    if let Some(first) = models.first() {
        let names: Vec<_> = keys.iter().map(|key| &*key.key_name).collect();
        found.push(finding(
            "budget_without_price",
            format!("Keys with a budget can use models that have no price: {}", join_names(&models)),
            format!("These requests count as $0 toward the budgets of these keys: {}", join_names(&names)),
            pricing_advice(first),
        ));
    }
    Ok(found)
}

/// Returns the models to which built-in list prices apply: those that have no custom price and at least one target with
/// a list price.
pub(crate) fn covered_models(admin: &Admin) -> Vec<ServedModel> {
    let mut models = admin.prices.models_without_own_price();
    models.retain(|served| served.has_list_prices() || served.list_prices().any(|(_, price)| price.is_some()));
    models
}
