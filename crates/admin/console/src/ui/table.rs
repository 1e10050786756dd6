//! A table whose search text, sort order and page are stored in the query parameters `find`, `sort`, `page` and
//! `after`.

use super::empty_state::EmptyState;
use super::icon::icon;
use crate::formatting::count;
use crate::view::View;
use icondata_lu::{LuArrowDown, LuArrowUp, LuChevronsUpDown, LuInbox, LuSearch, LuSearchX};
use maud::{Markup, Render, html};

const PAGE_SIZE: usize = 25;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Column {
    title: &'static str,
    /// The value of the `sort` query parameter, or `None` if the column cannot be sorted.
    sort_name: Option<&'static str>,
    is_numeric: bool,
}

impl Column {
    pub(crate) const fn text(title: &'static str) -> Self {
        Self { title, sort_name: None, is_numeric: false }
    }

    /// A right-aligned column. The first click sorts it in descending order.
    pub(crate) const fn number(title: &'static str) -> Self {
        Self { title, sort_name: None, is_numeric: true }
    }

    pub(crate) const fn sortable(self, name: &'static str) -> Self {
        Self { sort_name: Some(name), ..self }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CellValue {
    Number(i128),
    /// Lowercase text.
    Text(String),
}

/// The content of a cell, and the value by which the table sorts and searches it.
#[derive(Debug)]
pub(crate) struct Cell {
    content: Markup,
    value: Option<CellValue>,
}

impl Cell {
    pub(crate) fn text(text: &str) -> Self {
        Self { content: html! { (text) }, value: Some(CellValue::Text(text.to_lowercase())) }
    }

    /// Shows a dash for a missing value. Such cells are last in both sort orders.
    pub(crate) fn optional(text: Option<&str>) -> Self {
        text.map_or_else(|| Self::markup(html! { span.missing { "–" } }), Self::text)
    }

    pub(crate) fn number(value: impl Into<i128>, formatted: &str) -> Self {
        Self { content: html! { (formatted) }, value: Some(CellValue::Number(value.into())) }
    }

    /// A cell that is neither sorted nor searched.
    pub(crate) fn markup(content: Markup) -> Self {
        Self { content, value: None }
    }

    /// Replaces the content, e.g. with a link or a badge, and keeps the value.
    pub(crate) fn display(self, content: Markup) -> Self {
        Self { content, ..self }
    }
}

#[derive(Debug)]
pub(crate) struct Table<'a> {
    view: &'a View,
    label: &'a str,
    columns: &'a [Column],
    rows: Option<Vec<Vec<Cell>>>,
    prefix: &'a str,
    search_hint: Option<&'a str>,
    /// Whether the admin API has already applied `find` and `after`.
    is_from_api: bool,
    next: Option<&'a str>,
    /// The length of the whole list, if the admin API has also applied `sort` and `page`.
    total: Option<usize>,
    empty: EmptyState,
}

impl<'a> Table<'a> {
    /// `label` names the table for screen readers. `rows` is `None` if the data could not be fetched.
    pub(crate) fn new(view: &'a View, label: &'a str, columns: &'a [Column], rows: Option<Vec<Vec<Cell>>>) -> Self {
        let empty = EmptyState::new(LuInbox, "No results", "There is nothing to show yet.");
        let total = None;
        Self { view, label, columns, rows, prefix: "", search_hint: None, is_from_api: false, next: None, total, empty }
    }

    /// Adds a search box. `hint` is its label, e.g. `Search by name`.
    pub(crate) fn searchable(self, hint: &'a str) -> Self {
        Self { search_hint: Some(hint), ..self }
    }

    /// Declares that the rows are one response of an endpoint to which the page passed `find` and `after`. `next` is
    /// the response's cursor. The table is sortable only if the response contains the whole list.
    pub(crate) fn cursor(self, next: Option<&'a str>) -> Self {
        Self { is_from_api: true, next, ..self }
    }

    /// Returns the offset and the number of the rows that the URL selects, for an endpoint that sorts and pages.
    pub(crate) fn requested_rows(view: &View) -> (u64, u64) {
        let page = view.param("page").and_then(|page| page.parse::<u16>().ok()).unwrap_or(1);
        (u64::from(page.saturating_sub(1)) * PAGE_SIZE as u64, PAGE_SIZE as u64)
    }

    /// Declares that the rows are the [`Self::requested_rows`] of a list of `total` rows, to which the endpoint has
    /// applied `find` and `sort`.
    pub(crate) fn total(self, total: u64) -> Self {
        Self { is_from_api: true, total: Some(total as usize), ..self }
    }

    /// Prefixes the names of the query parameters, for a page with several tables.
    pub(crate) fn prefix(self, prefix: &'a str) -> Self {
        Self { prefix, ..self }
    }

    pub(crate) fn empty(self, empty: EmptyState) -> Self {
        Self { empty, ..self }
    }

    fn name(&self, param: &str) -> String {
        format!("{}{param}", self.prefix)
    }

    fn param(&self, param: &str) -> Option<&str> {
        self.view.param(&self.name(param))
    }

    /// Returns the URL of the first page with `changes` applied.
    fn url(&self, changes: &[(&str, &str)]) -> String {
        let changes = [("page", "")].iter().chain(changes);
        let changes: Vec<(String, &str)> = changes.map(|(param, value)| (self.name(param), *value)).collect();
        self.view.url_with(&changes.iter().map(|(name, value)| (name.as_str(), *value)).collect::<Vec<_>>())
    }

    fn is_complete(&self) -> bool {
        self.next.is_none() && self.param("after").is_none()
    }

    /// Returns the index of the sorted column, and whether the order is descending.
    fn order(&self) -> Option<(usize, bool)> {
        let sort = self.param("sort").filter(|_| self.is_complete())?;
        let name = sort.trim_start_matches('-');
        Some((self.columns.iter().position(|column| column.sort_name == Some(name))?, name != sort))
    }

    fn matching_rows(&self) -> Vec<&Vec<Cell>> {
        let term = self.param("find").filter(|_| self.search_hint.is_some() && !self.is_from_api);
        let term = term.map(str::to_lowercase);
        let contains = |cell: &Cell, term| matches!(&cell.value, Some(CellValue::Text(text)) if text.contains(term));
        let is_match =
            |row: &&Vec<Cell>| term.as_deref().is_none_or(|term| row.iter().any(|cell| contains(cell, term)));
        let mut rows: Vec<_> = self.rows.iter().flatten().filter(is_match).collect();
        if let Some((index, is_descending)) = self.order().filter(|_| self.total.is_none()) {
            rows.sort_by(|left, right| {
                let [left, right] = [left, right].map(|row| row.get(index).and_then(|cell| cell.value.as_ref()));
                let order = if is_descending { right.cmp(&left) } else { left.cmp(&right) };
                left.is_none().cmp(&right.is_none()).then(order)
            });
        }
        rows
    }

    fn heading(&self, index: usize, column: &Column) -> Markup {
        let is_descending = self.order().filter(|order| order.0 == index).map(|order| order.1);
        let (state, arrow) = match is_descending {
            Some(true) => (Some("descending"), LuArrowDown),
            Some(false) => (Some("ascending"), LuArrowUp),
            None => (None, LuChevronsUpDown),
        };
        let sign = if is_descending.unwrap_or(!column.is_numeric) { "" } else { "-" };
        html! { th.number[column.is_numeric] scope="col" aria-sort=[state] {
            @if let Some(name) = column.sort_name.filter(|_| self.is_complete()) {
                a href=(self.url(&[("sort", &format!("{sign}{name}"))])) { (column.title) (icon(arrow)) }
            } @else { (column.title) }
        } }
    }

    fn search_form(&self, hint: &str) -> Markup {
        let replaced = ["find", "page", "after"].map(|param| self.name(param));
        html! { form.search method="get" action=(self.view.path()) role="search" aria-label=(self.label) data-plain {
            (self.view.hidden_params(&replaced.each_ref().map(String::as_str)))
            (icon(LuSearch))
            input type="search" name=(self.name("find")) value=[self.param("find")] aria-label=(hint)
                placeholder=(hint) autocomplete="off";
        } }
    }

    fn footer(&self, page: usize, total: usize) -> Markup {
        let end = total.min(page * PAGE_SIZE);
        let page_url = |page: usize| self.url(&[("page", &page.to_string())]);
        let previous = (page > 1).then(|| page_url(page - 1));
        let next =
            if end < total { Some(page_url(page + 1)) } else { self.next.map(|next| self.url(&[("after", next)])) };
        let link = |title: &str, url: Option<&String>| {
            html! { @if let Some(url) = url { a.button href=(url) { (title) } } @else { button disabled { (title) } } }
        };
        let start = (page - 1) * PAGE_SIZE;
        html! { div.table-footer {
            span {
                @if self.is_complete() {
                    (count(start as u64 + 1)) "–" (count(end as u64)) " of " (count(total as u64))
                }
                @else {
                    (end - start) " shown."
                    @if self.search_hint.is_some() { " To sort this list, narrow it with a search." }
                }
            }
            @if self.param("after").is_some() { a.button href=(self.url(&[("after", "")])) { "First" } }
            @if previous.is_some() || next.is_some() {
                (link("Previous", previous.as_ref())) (link("Next", next.as_ref()))
            }
        } }
    }
}

impl Render for Table<'_> {
    fn render(&self) -> Markup {
        let rows = self.matching_rows();
        let requested = self.param("page").and_then(|page| page.parse::<usize>().ok()).unwrap_or(1);
        let total = self.total.unwrap_or(rows.len());
        let page = requested.clamp(1, total.div_ceil(PAGE_SIZE).max(1));
        let skipped = if self.total.is_some() { 0 } else { (page - 1) * PAGE_SIZE };
        let term = self.param("find").filter(|_| self.search_hint.is_some());
        html! {
            @if let Some(hint) = self.search_hint.filter(|_| !rows.is_empty() || term.is_some()) {
                div.toolbar { (self.search_form(hint)) }
            }
            div.data-table {
                @if self.rows.is_none() { (EmptyState::unavailable()) }
                @else if !rows.is_empty() || !self.is_complete() {
                    div.wide { table.cards aria-label=(self.label) {
                        thead { tr { @for (index, column) in self.columns.iter().enumerate() {
                            (self.heading(index, column))
                        } } }
                        tbody { @for row in rows.iter().skip(skipped).take(PAGE_SIZE) { tr {
                            @for (column, cell) in self.columns.iter().zip(*row) {
                                td.number[column.is_numeric] data-head=(column.title) { (cell.content) }
                            }
                        } } }
                    } }
                    @if self.search_hint.is_some() || total > PAGE_SIZE || !self.is_complete() {
                        (self.footer(page, total))
                    }
                } @else if total > 0 {
                    (EmptyState::new(LuInbox, "This page is empty", "The list has fewer pages.")
                        .action(html! { a.button href=(self.url(&[])) { "Go to the first page" } }))
                } @else if let Some(term) = term {
                    (EmptyState::new(LuSearchX, "No matches", &format!("Nothing matches \"{term}\"."))
                        .action(html! { a.button href=(self.url(&[("find", "")])) { "Clear search" } }))
                } @else { (self.empty) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: [Column; 2] = [Column::text("Name").sortable("name"), Column::number("Cost").sortable("cost")];

    /// Renders the rows `Key 1` to `Key 30`. Each costs its number, except that the cost of `Key 5` is missing.
    fn render(query: &str, configure: impl FnOnce(Table<'_>) -> Table<'_>) -> String {
        let view = View::for_test(&format!("/console/keys?{query}"));
        let cost = |number: u64| if number == 5 { Cell::optional(None) } else { Cell::number(number, "$") };
        let rows = (1..=30).map(|number| vec![Cell::text(&format!("Key {number}")), cost(number)]).collect();
        configure(Table::new(&view, "Keys", &COLUMNS, Some(rows)).searchable("Search")).render().into_string()
    }

    fn numbers(html: &str) -> Vec<u64> {
        html.split(">Key ").skip(1).map(|rest| rest.split('<').next().unwrap().parse().unwrap()).collect()
    }

    #[test]
    fn the_url_selects_the_rows() {
        let rows = |query| numbers(&render(query, |table| table));
        assert_eq!(rows("sort=-cost&page=2"), [4, 3, 2, 1, 5]);
        assert_eq!(rows("sort=cost&page=99"), [27, 28, 29, 30, 5]);
        assert_eq!(rows("find=KEY+3&sort=-name"), [30, 3]);
        assert_eq!(rows("sort=unknown&page=x").len(), PAGE_SIZE);
        assert_eq!(numbers(&render("find=1&b_find=key+3", |table| table.prefix("b_"))), [3, 30]);
    }

    #[test]
    fn sorting_keeps_the_search_and_returns_to_the_first_page() {
        let html = render("find=key&sort=name&page=2", |table| table);
        assert!(html.contains(r#"aria-sort="ascending"><a href="/console/keys?find=key&amp;sort=%2Dname""#), "{html}");
        assert!(html.contains("26–30 of 30"), "{html}");
    }

    #[test]
    fn a_partial_list_is_not_sorted_and_continues_at_its_cursor() {
        let html = render("sort=-cost&page=2", |table| table.cursor(Some("k30")));
        assert_eq!(numbers(&html), [26, 27, 28, 29, 30]);
        assert!(html.contains("after=k30") && !html.contains("aria-sort") && !html.contains(" of 30"), "{html}");
    }
}
