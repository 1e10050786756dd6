//! `gateway user forget`: erases a user's personal data, and lists the data that remains.

use super::print_affected_keys;
use crate::Context;
use crate::failure::Failure;
use crate::output::{list_cell, sanitize};
use admin_api::Response;
use admin_api::access::users::{self, AccountSummary, UserErasure};
use std::io::Write;

pub(super) async fn run(context: &Context, user: &str) -> Result<(), Failure> {
    let accounts = context.client.call(users::LIST_ACCOUNTS.request().at(user)).await?.into_inner().accounts;
    print_affected_keys(context, user).await?;
    let subject = match accounts.as_slice() {
        [account] => sanitize(&account.describe()),
        accounts => {
            warn(&list_accounts(accounts))?;
            format!("these {} accounts", accounts.len())
        }
    };
    context.confirm(&format!("This permanently removes {subject} and erases their personal data"), user)?;
    let erasure = context.client.call(users::FORGET.request().at(user)).await?;
    context.output.show(&erasure, render)?;
    context.output.print_notes(&erasure.user.notes)
}

/// Prints a warning to standard error. It is also printed with `--output json`, because the erasure cannot be undone.
fn warn(warning: &str) -> Result<(), Failure> {
    writeln!(std::io::stderr(), "Warning: {warning}").map_err(Failure::io)
}

fn list_accounts(accounts: &[AccountSummary]) -> String {
    let lines = accounts.iter().map(|account| sanitize(&format!("- {} (ID {})", account.describe(), account.id)));
    let lines = lines.collect::<Vec<_>>().join("\n");
    format!("These accounts have the same email address, and will all be erased:\n{lines}")
}

fn render(erasure: &Response<UserErasure>) -> String {
    let mut lines = vec![format!("Erased user {}. Reports now show \"{}\".", erasure.user.id, erasure.user.name)];
    if !erasure.also_erased.is_empty() {
        lines.push(format!(
            "Also erased, because they have the same email address: {}",
            list_cell(&erasure.also_erased)
        ));
    }
    if !erasure.remaining.is_empty() {
        lines.extend([String::new(), "Data that can remain:".to_owned()]);
    }
    for item in &erasure.remaining {
        lines.extend([format!("- {}", item.data), format!("  {}", item.reason)]);
    }
    lines.iter().map(|line| sanitize(line)).collect::<Vec<_>>().join("\n")
}
