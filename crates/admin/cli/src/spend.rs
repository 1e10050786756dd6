//! The spend of keys, users and teams in lists and `show` commands.

use super::Context;
use super::describe::render_fields;
use super::failure::Failure;
use super::output::number;
use admin_api::{Limits, Request, Response};
use base::format::{money, signed_money};
use serde::de::DeserializeOwned;
use serde_json::Value;

const FIELD: &str = "month_spend_nano_usd";

/// The headings of [`cells`].
pub(super) const COLUMNS: [&str; 3] = ["SPEND", "BUDGET", "RPM"];

/// Formats this month's spend, the monthly budget and the request rate limit.
pub(super) fn cells(spend: Option<i64>, limits: &Limits) -> [String; 3] {
    let budget = Some(limits.budget_nano_usd).filter(|budget| *budget > 0).map(money);
    let [spend, budget] = [spend.map(signed_money), budget].map(|cell| cell.unwrap_or_else(|| "-".to_owned()));
    [spend, budget, number(Some(limits.rpm).filter(|rpm| *rpm > 0))]
}

pub(super) fn status(suspended_at: Option<&String>) -> String {
    if suspended_at.is_some() { "suspended" } else { "active" }.to_owned()
}

/// Prints a key, user or team with its spend, the `extra` fields and its effective rules.
/// Only its `list` endpoint reports the spend.
pub(super) async fn show<T, L: DeserializeOwned>(
    context: &Context,
    owner: &Response<T>,
    mut list: Request<L>,
    extra: &[(&str, usize)],
) -> Result<(), Failure> {
    let mut fields = owner.json().clone();
    if context.output.is_table() {
        let name = fields["name"].as_str().unwrap_or_default();
        list.query.extend([("find", name), ("spend", "true")].map(|(name, value)| (name.to_owned(), value.to_owned())));
        let page = context.client.call(list).await?;
        let members = page.json().as_object().into_iter().flat_map(|page| page.values());
        let listed = members.filter_map(Value::as_array).flatten().find(|listed| listed["id"] == fields["id"]);
        fields["spend_this_month"] = listed.and_then(|listed| listed[FIELD].as_i64()).map(signed_money).into();
        extra.iter().for_each(|(name, count)| fields[name] = count.to_string().into());
    }
    let effective = fields.as_object_mut().and_then(|fields| fields.remove("effective"));
    let effective = effective.and_then(|rules| serde_json::from_value(rules).ok());
    let effective = effective.map(|rules| format!("\n\n{}", super::effective::render(&rules))).unwrap_or_default();
    context.output.show(owner, |_| render_fields(&fields) + &effective)
}
