//! A model's routing rules and target order: their table, and the dialogs that change them.

use super::controls::{heading, hidden, model_field, more_fields, opener, row_opener, update_call, update_fields};
use crate::form_action::FormAction;
use crate::formatting::with_code_spans;
use crate::layout::items;
use crate::ui::{Cell, Choices, Column, Dialog, EmptyState, Field, Table, unique_name};
use crate::view::View;
use admin_api::access::teams;
use admin_api::models::definitions::{ModelList, ModelSummary};
use admin_api::models::routing_rules;
use admin_api::models::routing_rules::{DeleteRoutingRuleQuery, RoutingRule, RoutingRuleList};
use icondata_lu::{LuArrowDownUp, LuPencil, LuPlus, LuSplit, LuTrash2};
use maud::{Markup, html};

const COLUMNS: [Column; 5] = [
    Column::text("Order"),
    Column::text("Name"),
    Column::text("Conditions"),
    Column::text("Action"),
    Column::number("Actions"),
];

/// The value, title and description of each target order.
const ORDERS: [(&str, &str, &str); 3] = [
    ("weighted", "By weight", "Requests are distributed according to the targets' weights."),
    ("lowest_price", "Lowest price", "Requests go to the cheapest target that has capacity."),
    ("lowest_ttft", "Lowest TTFT", "Requests go to the target with the lowest recent time to first token."),
];

fn can_edit(view: &View) -> bool {
    view.can_call(&FormAction::new(&routing_rules::SET))
}

/// Renders the rules and the target order.
pub(super) fn section(view: &View, list: Option<&RoutingRuleList>) -> Markup {
    let row = |(position, rule): (u32, &RoutingRule)| {
        let name = &rule.name;
        let action =
            |kind, symbol, verb| row_opener(view, &format!("{kind}:{name}"), symbol, &format!("{verb} rule {name}"));
        vec![
            Cell::text(&position.to_string()),
            Cell::text(name),
            Cell::text(&capitalize(rule.describe_conditions())),
            Cell::text(&capitalize(rule.describe_action())),
            Cell::markup(html! { (action("edit-rule", LuPencil, "Edit")) (action("delete-rule", LuTrash2, "Delete")) }),
        ]
    };
    let rows = list.map(|list| (1..).zip(&list.rules).map(row).collect());
    let purpose = "Use a cheaper model near a budget, or fill provisioned capacity first.";
    let table = Table::new(view, "Routing rules", &COLUMNS[..if can_edit(view) { 5 } else { 4 }], rows)
        .prefix("rules-")
        .empty(EmptyState::new(LuSplit, "No routing rules", purpose));
    let actions = html! {
        @if view.is_root() { (opener(view, "target-order", LuArrowDownUp, "Edit target order")) }
        @if can_edit(view) { (opener(view, "create-rule", LuPlus, "Create rule")) }
    };
    let order = list.and_then(|list| ORDERS.iter().find(|(value, ..)| *value == list.target_order));
    html! {
        (heading("Routing rules", "The first match applies. Budget thresholds outrank preferences.", &actions))
        @for note in items(list, |list| &list.notes) { p.notice { (with_code_spans(note)) } }
        (table)
        @if let Some((_, title, description)) = order { p.hint { "Target order: " (title) ". " (description) } }
    }
}

/// Capitalizes a description that starts with an English word.
fn capitalize(mut text: String) -> String {
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}

/// Returns the dialog that the URL opens, if any.
pub(super) async fn dialog<'a>(
    view: &'a View,
    model: &ModelSummary,
    (list, models): (&RoutingRuleList, &ModelList),
) -> Option<Dialog<'a>> {
    let opened = |kind| list.rules.iter().position(|rule| view.is_dialog_open(&format!("{kind}:{}", rule.name)));
    let is_in_file = model.from == "file";
    let file_notice = html! { @if is_in_file {
        p.notice { "This model is defined in the configuration file. Your change will override the file." }
    } };
    if view.is_root() && view.is_dialog_open("target-order") {
        let add = |choices: Choices, (value, title, description): &(&str, &str, &str)| {
            choices.option(value, title, description)
        };
        let choices = ORDERS.iter().fold(Choices::one("Target order", "set.target_order"), add);
        let fields = html! { (update_fields(model)) (choices.selected([&list.target_order])) };
        return Some(Dialog::new(view, "Edit target order", &update_call(&model.name), fields));
    }
    if let Some(index) = opened("delete-rule") {
        let name = &list.rules[index].name;
        let query = DeleteRoutingRuleQuery { name: name.clone(), over_file: is_in_file };
        let call = FormAction::with_query(&routing_rules::DELETE, &model.name, &query);
        let effect =
            html! { (file_notice) p { "Requests will be routed as if rule " strong { (name) } " did not exist." } };
        return Some(Dialog::new(view, &format!("Delete rule {name}?"), &call, effect).submit_label("Delete rule"));
    }
    let edited = opened("edit-rule");
    if edited.is_none() && !view.is_dialog_open("create-rule") {
        return None;
    }
    let rule = edited.map(|index| list.rules[index].clone()).unwrap_or_default();
    let name = Field::input("Name", "name").required().placeholder("save-budget");
    let position = edited.unwrap_or(list.rules.len()) + 1;
    let fields = html! {
        (file_notice)
        @if is_in_file { (hidden("over_file:flag", "yes")) }
        div.field-row {
            @if edited.is_some() { (hidden("name", &rule.name)) }
            @else { (unique_name(name, list.rules.iter().map(|rule| rule.name.as_str()))) }
            (number("Position", "position:count", Some(position)))
        }
        (action_fields(&rule, model, models))
        (condition_fields(view, &rule).await)
    };
    let call = FormAction::at(&routing_rules::SET, &model.name);
    let dialog = match edited {
        Some(_) => Dialog::new(view, &format!("Edit rule {}", rule.name), &call, fields),
        None => Dialog::new(view, "Create rule", &call, fields).submit_label("Create rule"),
    };
    Some(dialog.description("A request must meet all conditions that you set."))
}

fn number(label: &str, name: &str, value: Option<impl ToString>) -> Field {
    Field::input(label, name).initial(&value.map(|value| value.to_string()).unwrap_or_default())
}

fn action_fields(rule: &RoutingRule, model: &ModelSummary, models: &ModelList) -> Choices {
    let others = models.models.iter().map(|other| other.summary.name.clone()).filter(|other| *other != model.name);
    let others: Vec<String> = others.collect();
    let targets = model.targets.iter().map(|target| target.name.clone()).collect();
    let use_model = model_field("Model", "use_model", &others, rule.use_model.as_deref().unwrap_or_default(), None);
    let prefer = Field::picker("Targets", "prefer_targets:texts", targets).initial(&rule.prefer_targets.join(", "));
    Choices::one("Action", "_action")
        .option("model", "Use another model", "The API key must be allowed to use that model.")
        .fields(html! { (use_model.required()) })
        .option("targets", "Prefer targets", "Requests spill over when these targets are at their limits.")
        .fields(html! { (prefer.required().hint("Separate names with commas, in the order to fill them.")) })
        .selected([if rule.prefer_targets.is_empty() { "model" } else { "targets" }])
}

async fn condition_fields(view: &View, rule: &RoutingRule) -> Markup {
    let teams = view.admin.fetch_optional(teams::LIST.request()).await;
    let teams = items(teams.as_ref(), |list| &list.teams).iter().map(|team| team.name.clone()).collect();
    let endpoints = gateway_config::RoutingRule::endpoint_types().map(str::to_owned).collect();
    let owners = [("", "Team"), ("user", "User"), ("key", "API key")];
    let others = html! {
        (Field::input("API keys", "keys:texts").initial(&rule.keys.join(", ")).placeholder("All keys"))
        (Field::input("Tags", "tags:texts").initial(&rule.tags.join(", ")).placeholder("Any tag"))
        (Field::picker("Endpoint types", "endpoints:texts", endpoints).initial(&rule.endpoints.join(", "))
            .placeholder("All types"))
        div.field-row {
            (number("Minimum input tokens", "min_input_tokens:count", rule.min_input_tokens))
            (number("Maximum input tokens", "max_input_tokens:count", rule.max_input_tokens))
        }
    };
    let has_size = rule.min_input_tokens.or(rule.max_input_tokens).is_some();
    let has_others = has_size || [&rule.keys, &rule.tags, &rule.endpoints].iter().any(|list| !list.is_empty());
    html! {
        div.field-row {
            (number("Budget threshold (%)", "budget_percent:count", rule.budget_percent).placeholder("None"))
            (Field::select("Budget of", "budget_of", &owners).initial(rule.budget_of.as_deref().unwrap_or_default()))
        }
        (Field::picker("Teams", "teams:texts", teams).initial(&rule.teams.join(", "))
            .placeholder("All teams").hint("Separate names with commas."))
        @if has_others { (others) } @else { (more_fields("More conditions", &others)) }
    }
}
