//! The page of one guardrail: its settings, its overrides for teams, keys and models, and its matches.

use super::dialogs::{self, Override};
use super::{labels, matches};
use crate::admin::ConsoleError;
use crate::form_action::FormAction;
use crate::formatting::{count, list_or_dash, took};
use crate::layout::{Page, button};
use crate::ui::{Cell, Column, DangerZone, Dialog, EmptyState, RangePreset, Table, TimeRange, dialog_link};
use crate::view::View;
use admin_api::guardrails::changes;
use admin_api::guardrails::rules::{self, Guardrail};
use base::clock::wall_us;
use icondata_lu::{LuPencil, LuSlidersHorizontal};
use maud::{Markup, html};
use std::collections::BTreeMap;

const COLUMNS: [Column; 4] =
    [Column::text("Scope"), Column::text("Mode"), Column::text("Exceptions"), Column::number("Actions")];

fn overrides(rule: &Guardrail) -> Vec<Override<'_>> {
    let mut all = BTreeMap::new();
    for one in rule.modes.iter().skip(1) {
        all.insert(&one.scope.r#for, Override { scope: &one.scope, mode: Some(&one.mode), allow: &[] });
    }
    for list in &rule.allow_for {
        let inheriting = Override { scope: &list.scope, mode: None, allow: &[] };
        all.entry(&list.scope.r#for).or_insert(inheriting).allow = &list.allow;
    }
    all.into_values().collect()
}

pub(crate) async fn page(view: &View, name: &str) -> Result<Page, ConsoleError> {
    let range = TimeRange::new(view, RangePreset::WEEK, wall_us());
    let (list, mut stats) = tokio::join!(
        view.admin.fetch(rules::LIST.request()),
        matches::fetch(view, &range, Some(matches::grouping(view)))
    );
    let list = list?;
    let rule = list.rules.iter().find(|rule| rule.name == name);
    let rule = rule.ok_or_else(|| ConsoleError::not_found(&format!("Guardrail \"{name}\" was not found.")))?;
    if let Some(stats) = &mut stats {
        stats.rules.retain(|counts| counts.rule == name);
        stats.examples.retain(|example| example.rule == name);
    }
    let overrides = overrides(rule);
    let edited = overrides.iter().find(|one| view.is_dialog_open(&one.scope.r#for));
    let is_built_in = rule.kind == "built_in";
    let (removal, effect) = if is_built_in {
        ("Reset guardrail", "Disables the guardrail, and removes its overrides and exceptions.")
    } else {
        ("Delete guardrail", "Deletes the guardrail with its overrides and exceptions.")
    };
    let dialog = if view.is_dialog_open("edit") {
        Some(dialogs::edit(view, rule))
    } else if edited.is_some() || view.is_dialog_open("override") {
        Some(dialogs::set_override(view, rule, edited).await)
    } else if view.is_dialog_open("delete") {
        let call = FormAction::at(&changes::DELETE, name);
        let fields = html! { p { (effect) } input type="hidden" name="_then" value="/console/guardrails"; };
        Some(Dialog::new(view, &format!("{removal} {name}?"), &call, fields).submit_label(removal))
    } else {
        None
    };
    let can_edit = !view.is_read_only();
    let has_settings = labels::is_enabled(rule) || !overrides.is_empty() || !rule.allow.is_empty();
    let remove = html! { @if can_edit && (has_settings || !is_built_in) {
        a.button.danger href=(view.url_with(&[("dialog", "delete")])) data-opens="delete" { (removal) }
    } };
    let content = html! {
        (settings_list(rule))
        (overrides_table(view, rule, &overrides))
        (matches::tables(view, stats.as_ref(), &list.rules))
        (DangerZone::default().action(removal, effect, remove))
    };
    let actions = html! { (range) @if can_edit { (dialog_link(view, "edit", LuPencil, "Edit guardrail")) } };
    Ok(Page::new(&labels::title(rule), content).with_actions(actions).with_dialog(dialog).refresh_every(0))
}

fn settings_list(rule: &Guardrail) -> Markup {
    html! { dl.property-card {
        dt { "Default mode" } dd { (labels::mode_badge(labels::default_mode(rule))) }
        dt { "Name" } dd { code { (rule.name) } }
        dt { "Type" } dd { (labels::type_name(&rule.kind)) }
        dt { "Scans" } dd { (labels::name_in(&labels::DIRECTIONS, &rule.looks_at)) }
        @if let Some(pattern) = &rule.pattern { dt { "Pattern" } dd { code { (pattern) } } }
        @if let Some(words) = rule.words { dt { "Words" } dd { (count(words)) } }
        @if !rule.near.is_empty() { dt { "Preceding keywords" } dd { (rule.near.join(", ")) } }
        @if let Some(policy) = &rule.unreadable {
            dt { "Files that cannot be scanned" } dd { (labels::name_in(&labels::FILE_POLICIES, policy)) }
        }
        dt { "Exceptions" } dd { (list_or_dash(&rule.allow)) }
        @if let Some(service) = &rule.service {
            dt { "Service" } dd { (service.url) @if labels::is_unreachable(rule) { div.bad { "Not responding" } } }
            @if !service.guardrail.is_empty() {
                dt { "ARN" } dd { (service.guardrail) ", version " (service.guardrail_version) }
            }
            dt { "Timeout" } dd { (took(service.deadline_ms * 1_000)) }
            @if let Some(limit) = service.new_characters_max {
                dt { "Scan limit" }
                dd {
                    (count(limit)) " new characters per request. "
                    @if service.beyond.as_deref() == Some("pass") { "The remaining text is not scanned." }
                    @else { "Longer requests are rejected." }
                }
            }
        }
        @if let Some(detector) = rule.reads.value() {
            dt { "Detection model" } dd { (detector.model) ", about " (detector.seconds_for_100_kb) " s per 100 KB" }
        }
    } }
}

fn overrides_table(view: &View, rule: &Guardrail, overrides: &[Override<'_>]) -> Markup {
    let call = dialogs::route(rule);
    let row = |one: &Override<'_>| {
        let scope = one.scope.r#for.as_str();
        let removal = [("for", scope), ("mode:json", "null"), ("allow:json", "null")];
        vec![
            Cell::text(&labels::scope_name(one.scope)),
            one.mode.map_or_else(|| Cell::text("Inherited"), |mode| Cell::markup(labels::mode_badge(mode))),
            Cell::optional(Some(one.allow.join(", ").as_str()).filter(|allow| !allow.is_empty())),
            Cell::markup(html! { div.cell-actions {
                a.button href=(view.url_with(&[("dialog", scope)])) data-opens=(scope) { "Edit override" }
                (button(view, &call, &removal, "Remove override"))
            } }),
        ]
    };
    let columns = &COLUMNS[..COLUMNS.len() - usize::from(view.is_read_only())];
    let advice = "An override sets a stricter mode or an exception for one team, key or model.";
    html! {
        div.table-title {
            h2 { "Overrides" }
            @if !view.is_read_only() {
                a.button href=(view.url_with(&[("dialog", "override")])) data-opens="override" { "Add override" }
            }
        }
        (Table::new(view, "Overrides", columns, Some(overrides.iter().map(row).collect()))
            .prefix("overrides_")
            .empty(EmptyState::new(LuSlidersHorizontal, "No overrides", advice)))
    }
}
