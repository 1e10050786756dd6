//! Accounts that pay each other in a circle: perhaps friends, perhaps one who looks like several.

use crate::app::Market;
use crate::refusal::{Refusal, answer};
use axum::extract::State;
use axum::response::Response;
use http::{HeaderMap, StatusCode};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use store::db::sql::sql;

/// `GET /admin/circles`.
pub(crate) async fn list(State(market): State<Market>, headers: HeaderMap) -> Result<Response, Refusal> {
    market.admin(&headers).await?;
    let text = "SELECT buyer_id, supplier_id FROM trades WHERE state = 'paid' GROUP BY buyer_id, supplier_id";
    let rows = market.database.all(sql(text)).await?;
    let pairs = rows.iter().map(|row| Ok((row.text("buyer_id")?, row.text("supplier_id")?)));
    let pairs: Vec<(String, String)> = pairs.collect::<Result<_, sqlx::Error>>()?;
    Ok(answer(StatusCode::OK, &json!({ "circles": circles(&pairs) })))
}

/// Groups in which everybody has paid everybody, at least by way of others: those who reach each other along the payments.
fn circles(pairs: &[(String, String)]) -> Vec<Vec<&str>> {
    let (mut pays, mut paid_by): (Graph<'_>, Graph<'_>) = (BTreeMap::new(), BTreeMap::new());
    for (buyer, supplier) in pairs {
        pays.entry(buyer).or_default().insert(supplier);
        paid_by.entry(supplier).or_default().insert(buyer);
    }
    // Kosaraju's way: in the order in which they are done along the payments, last first, each group is what is reached against them.
    let (mut seen, mut done) = (BTreeSet::new(), Vec::new());
    for account in pays.keys() {
        reach(&pays, account, &mut seen, &mut done);
    }
    let mut seen = BTreeSet::new();
    let groups = done.into_iter().rev().map(|account| {
        let mut group = Vec::new();
        reach(&paid_by, account, &mut seen, &mut group);
        group.sort_unstable();
        group
    });
    groups.filter(|group| group.len() > 1).collect()
}

type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Goes from an account to all that were not seen before; each is done when those behind it are.
fn reach<'a>(graph: &Graph<'a>, from: &'a str, seen: &mut BTreeSet<&'a str>, done: &mut Vec<&'a str>) {
    let mut path = vec![(from, false)];
    while let Some((account, is_left)) = path.pop() {
        if is_left {
            done.push(account);
        } else if seen.insert(account) {
            path.push((account, true));
            path.extend(
                graph
                    .get(account)
                    .into_iter()
                    .flatten()
                    .filter(|next| !seen.contains(*next))
                    .map(|next| (*next, false)),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_pay_each_other_are_found_and_nobody_else() {
        let pairs = [("a", "b"), ("b", "c"), ("c", "a"), ("c", "d"), ("d", "e"), ("f", "a"), ("g", "h"), ("h", "g")];
        let pairs = pairs.map(|(buyer, supplier)| (buyer.to_owned(), supplier.to_owned()));
        let mut found = circles(&pairs);
        found.sort();
        assert_eq!(found, [vec!["a", "b", "c"], vec!["g", "h"]]);
    }
}
