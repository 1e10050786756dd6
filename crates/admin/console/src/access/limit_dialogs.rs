//! The dialogs that change the limits of a key, user or team.

use super::fields;
use super::limit_names::{self, GROUPS, label};
use crate::form_action::FormAction;
use crate::preview::with_panel;
use crate::tenant::Tenant;
use crate::ui::{Dialog, Field};
use crate::view::View;
use admin_api::limits::{quotas, schedules};
use maud::html;

/// The limits that the dialog always shows. Other limits are under "More limits" unless they are set.
const COMMON: [&str; 6] = ["budget_nano_usd", "budget_day_nano_usd", "rpm", "tpm", "concurrency", "tokens_per_day"];

pub(crate) async fn limits<'a>(view: &'a View, tenant: &Tenant) -> Dialog<'a> {
    let current = tenant.limits();
    let is_shown = |name: &&str| COMMON.contains(name) || current.get(name) > Some(0);
    // A team lead cannot change a subteam's profile.
    let has_fixed_profile = view.is_lead() && matches!(tenant, Tenant::Team(_));
    let profiles = if has_fixed_profile { Vec::new() } else { fields::profile_names(view).await };
    let fields = html! {
        div.field-row { @for name in limit_names::names().filter(is_shown) { (fields::limit(name, Some(current))) } }
        (fields::profile("Limit profile", "profile", &profiles, tenant.profile()))
        details.more-limits {
            summary { "More limits" }
            @for (title, limits) in GROUPS {
                @let names: Vec<&str> = limits.iter().map(|limit| limit.0).filter(|name| !is_shown(name)).collect();
                @if !names.is_empty() {
                    h3 { (title) }
                    div.field-row { @for name in names { (fields::limit(name, Some(current))) } }
                }
            }
        }
    };
    let title = format!("Edit limits of {}", tenant.name());
    Dialog::new(view, &title, &tenant.update_action(), with_panel(&fields))
}

/// Returns the dialog for a temporary budget increase, or `None` if there is no budget.
pub(super) fn increase<'a>(view: &'a View, tenant: &Tenant) -> Option<Dialog<'a>> {
    let is_set = |(name, _): &(&str, &str)| tenant.limits().get(name) > Some(0);
    let budgets: Vec<(&str, &str)> = GROUPS[0].1.iter().copied().filter(is_set).collect();
    budgets.first()?;
    let fields = html! {
        (Field::select("Budget", "quota", &budgets))
        div.field-row {
            (Field::input("Increase ($)", "amount:dollars").required().hint("Enter 0 to cancel an increase."))
            (Field::input("Until", "until").initial("monday").required()
                .hint("A weekday, or a date such as 2027-01-31."))
        }
    };
    let dialog = Dialog::new(view, "Increase budget", &FormAction::at(&quotas::INCREASE, &tenant.scope()), fields);
    Some(dialog.description("The budget returns to its normal value automatically.").submit_label("Increase budget"))
}

pub(super) fn model_budget<'a>(view: &'a View, tenant: &Tenant) -> Dialog<'a> {
    let fields = html! {
        (Field::input("Models", "models:texts").required().hint("Names or patterns, e.g. claude-opus-*, gpt-6-sol"))
        (Field::input("Monthly budget ($)", "budget_nano_usd:dollars").required()
            .hint("These models share the budget. Enter 0 to remove it."))
    };
    Dialog::new(view, "Set model budget", &FormAction::at(&quotas::SET, &tenant.scope()), with_panel(&fields))
}

/// Returns the dialog that adds a schedule, or `None` if the existing schedules are unavailable.
pub(super) async fn schedule<'a>(view: &'a View, tenant: &Tenant) -> Option<Dialog<'a>> {
    // The route replaces a schedule that has the same name, so the name is generated instead of typed.
    let existing = view.admin.fetch_optional(schedules::LIST.request()).await?.time_rules;
    let mut names = (1..).map(|number| format!("{}-schedule-{number}", tenant.kind().name()));
    let name = names.find(|name| existing.iter().all(|schedule| schedule.name != *name))?;
    let days = [("", "Every day"), ("mon-fri", "Monday to Friday"), ("sat,sun", "Saturday and Sunday")];
    let fields = html! {
        input type="hidden" name="set[].of" value=(tenant.scope());
        (Field::select("Days", "days:texts", &days).hint(&format!("Time zone: {}", view.calendar.name())))
        div.field-row {
            (Field::input("From", "from").initial("22:00").required())
            (Field::input("To", "to").initial("06:00").required())
            @for name in ["rpm", "tpm", "concurrency"] {
                (Field::input(label(name), &format!("set[].{name}:count")).placeholder("Unchanged"))
            }
        }
    };
    let dialog = Dialog::new(view, "Add schedule", &FormAction::at(&schedules::SET, &name), with_panel(&fields));
    Some(dialog.description("These limits apply during the selected hours.").submit_label("Add schedule"))
}
