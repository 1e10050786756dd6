//! The query parameters of SCIM requests: the filter, the page and the attributes to return.

use super::path::{Path, take_equality, take_prefix};
use super::schema::{self, PAGE_MAX};
use crate::error::AdminError;
use axum::extract::Query;
use http::Uri;
use serde::Deserialize;
use store::format::parse_id;
use store::identity::{ScimCondition, ScimKind, ScimQuery};

const FILTER_BYTES_MAX: usize = 1_024;
const CONDITIONS_MAX: usize = 4;

/// The known query parameters. Others are ignored, such as Entra ID's `aadOptscim062020`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Parameters {
    filter: Option<String>,
    start_index: Option<i32>,
    count: Option<i32>,
    attributes: Option<String>,
    excluded_attributes: Option<String>,
}

impl Parameters {
    pub(super) fn from_uri(uri: &Uri) -> Result<Self, AdminError> {
        let problem = "The query string is invalid. Check that `startIndex` and `count` are numbers.";
        Query::try_from_uri(uri).map(|Query(parameters)| parameters).map_err(|_| AdminError::invalid("query", problem))
    }

    /// Returns whether the response includes a top-level attribute. Complex attributes are returned whole.
    pub(super) fn returns(&self, attribute: &str) -> bool {
        let is_listed = |list: &str, with_parts: bool| {
            let mut paths = list.split(',').filter_map(Path::parse);
            paths.any(|path| {
                path.attribute.eq_ignore_ascii_case(attribute) && (with_parts || path.sub_attribute.is_none())
            })
        };
        self.attributes.as_deref().is_none_or(|list| list.is_empty() || is_listed(list, true))
            && !self.excluded_attributes.as_deref().is_some_and(|list| is_listed(list, false))
    }

    pub(super) fn to_query(&self, kind: ScimKind) -> Result<ScimQuery, AdminError> {
        let conditions = self.filter.as_deref().map_or(Some(Vec::new()), |filter| parse_filter(kind, filter));
        let unsupported = || {
            let problem = format!(
                "The filter is not supported. Use `eq` and `and` with `id`, `externalId`, `{}`, `emails` or `members`.",
                kind.name_attribute()
            );
            AdminError::invalid("invalidFilter", problem)
        };
        let unsigned = |number: i32| u64::try_from(number).unwrap_or(0);
        Ok(ScimQuery {
            kind,
            conditions: conditions.ok_or_else(unsupported)?,
            offset: self.start_index.map_or(0, unsigned).saturating_sub(1),
            limit: self.count.map_or(PAGE_MAX, unsigned).min(PAGE_MAX),
            with_members: self.returns("members"),
        })
    }
}

fn parse_filter(kind: ScimKind, mut filter: &str) -> Option<Vec<ScimCondition>> {
    if filter.len() > FILTER_BYTES_MAX {
        return None;
    }
    let mut conditions = vec![take_condition(kind, &mut filter)?];
    while conditions.len() < CONDITIONS_MAX && take_prefix(&mut filter, "and ") {
        conditions.push(take_condition(kind, &mut filter)?);
    }
    filter.trim().is_empty().then_some(conditions)
}

fn take_condition(kind: ScimKind, filter: &mut &str) -> Option<ScimCondition> {
    let path = Path::take(filter)?;
    let (part, value) = match (path.selector, path.sub_attribute) {
        (Some(selector), None) => (Some(selector.attribute), selector.value),
        (_, part) => (part, take_equality(filter)?),
    };
    let is_generated = ["id", "meta"].iter().any(|name| name.eq_ignore_ascii_case(path.attribute));
    if !is_generated && schema::find(schema::attributes(kind), path.attribute).is_none() {
        // Entra ID filters by `manager` before it updates that attribute, which is not stored.
        return Some(ScimCondition::Id([0; 16]));
    }
    if part.is_some_and(|part| !part.eq_ignore_ascii_case("value")) {
        return None;
    }
    // No resource has the ID zero, so a malformed ID matches nothing.
    let id = parse_id(&value).unwrap_or_default();
    match path.attribute.to_ascii_lowercase().as_str() {
        "id" => Some(ScimCondition::Id(id)),
        "externalid" => Some(ScimCondition::ExternalId(value)),
        "emails" => Some(ScimCondition::Email(value)),
        "members" => Some(ScimCondition::Member(id)),
        name => name.eq_ignore_ascii_case(kind.name_attribute()).then_some(ScimCondition::Name(value)),
    }
}
