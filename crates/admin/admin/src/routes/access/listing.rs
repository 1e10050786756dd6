//! Filters, sorts and pages the lists of API keys, users and teams.

use crate::auth::principal::AdminPrincipal;
use crate::auth::viewer::Viewer;
use crate::error::AdminError;
use crate::reports::to_store_error;
use crate::routes::shared::callers::find_callers;
use crate::state::Admin;
use admin_api::access::owners::ListOwnersQuery;
use base::clock::{cluster_wall_us, wall_us};
use ledger::model::{KeyId, ScopeKind};
use std::collections::HashMap;
use store::format::parse_id;
use store::identity::{Key, ListPage, Owner, PAGE_SIZE, ReportSize};
use store::usage::request_log::CallerIds;
use store::usage::{Month, SortField, SortedList, SpendFilter, spend_by_id, spend_with_subteams};

type Id = [u8; 16];

/// One page of a list.
pub(crate) struct Listing<T> {
    /// Each object with its spend in the current month, if that was requested.
    pub(crate) items: Vec<(T, Option<i64>)>,
    pub(crate) next: Option<String>,
    /// The number of objects on all pages, if the list is sorted.
    pub(crate) total: Option<u64>,
}

/// A list request that has been restricted to what the caller can see.
pub(crate) struct ListRequest<'a> {
    admin: &'a Admin,
    list: SortedList,
    is_sorted: bool,
    after: Option<String>,
    limit: u64,
    has_spend: bool,
}

impl<'a> ListRequest<'a> {
    /// `user` restricts a list of keys to the keys of that user.
    pub(crate) async fn new(
        admin: &'a Admin,
        principal: &AdminPrincipal,
        kind: ScopeKind,
        query: ListOwnersQuery,
        user: Option<String>,
    ) -> Result<Self, AdminError> {
        let ListOwnersQuery { after, find, sort, limit, spend: has_spend, team, used: _ } = query;
        let (field, is_descending) = parse_sort(kind, sort.as_deref().unwrap_or("created"))?;
        let names = [None, user.as_deref(), team.as_deref()];
        let viewer = Viewer::with_role(principal)?;
        let CallerIds { user, team, .. } = find_callers(admin, viewer, names).await?;
        let team = team.or(principal.restricted_team()?);
        // A former subteam is in the lead's history, but its keys and users are no longer the lead's.
        principal.require_view(team)?;
        let month = Month::from_wall_us(wall_us(), &admin.quotas.calendar).ok_or(AdminError::Internal)?;
        let list = SortedList {
            kind,
            field,
            is_descending,
            with_revoked: false,
            name_contains: find.unwrap_or_default(),
            team,
            user,
            // A team lead does not see what a key or user spent for other teams.
            spend: SpendFilter { period: month.period, teams: viewer.history().cloned() },
            now_us: cluster_wall_us(),
        };
        Ok(Self { admin, list, is_sorted: sort.is_some(), after, limit: limit.unwrap_or(PAGE_SIZE.into()), has_spend })
    }

    pub(crate) async fn keys(mut self, with_revoked: bool) -> Result<Listing<Key>, AdminError> {
        self.list.with_revoked = with_revoked;
        let identity = &self.admin.identity;
        let id = |key: &Key| key.caller.key_id().0;
        if !self.is_sorted {
            return self.listing(identity.list_keys(with_revoked, self.unsorted_page()?).await?, None, id).await;
        }
        let (ids, total) = self.sorted_ids().await?;
        let keys = identity.keys_by_id(&ids.iter().copied().map(KeyId).collect::<Vec<_>>()).await?;
        self.listing(in_order(&ids, keys, id), Some(total), id).await
    }

    pub(crate) async fn owners(self) -> Result<Listing<Owner>, AdminError> {
        let identity = &self.admin.identity;
        let id = |owner: &Owner| owner.scope.id;
        if !self.is_sorted {
            return self.listing(identity.owners(self.list.kind, self.unsorted_page()?).await?, None, id).await;
        }
        let (ids, total) = self.sorted_ids().await?;
        self.listing(in_order(&ids, identity.owners_by_id(self.list.kind, &ids).await?, id), Some(total), id).await
    }

    fn unsorted_page(&self) -> Result<ListPage, AdminError> {
        let after = self.after.as_deref().map(|text| parse_id(text).ok_or_else(invalid_cursor)).transpose()?;
        let SortedList { name_contains, team, user, .. } = self.list.clone();
        Ok(ListPage { after, name_contains, team, with_subteams: true, user })
    }

    fn offset(&self) -> Result<u64, AdminError> {
        self.after.as_deref().map_or(Ok(0), |text| text.parse::<u32>().map(u64::from).map_err(|_| invalid_cursor()))
    }

    /// Returns the IDs on the requested page, and the length of the whole list.
    async fn sorted_ids(&self) -> Result<(Vec<Id>, u64), AdminError> {
        let list = self.list.clone();
        let offset = self.offset()?;
        let limit = self.limit;
        let page = self.admin.identity.run_report(ReportSize::Page, move |database| async move {
            Ok(tokio::try_join!(list.ids(&database, offset, limit), list.count(&database))?)
        });
        Ok(page.await?)
    }

    async fn listing<T>(
        &self,
        mut items: Vec<T>,
        total: Option<u64>,
        id: impl Fn(&T) -> Id,
    ) -> Result<Listing<T>, AdminError> {
        items.truncate(self.limit as usize);
        let ids: Vec<Id> = items.iter().map(&id).collect();
        let next = match total {
            Some(total) => Some(self.offset()? + self.limit).filter(|end| *end < total).map(|end| end.to_string()),
            None => ids.last().filter(|_| ids.len() as u64 == self.limit).map(hex::encode),
        };
        let SortedList { kind, spend: filter, .. } = self.list.clone();
        let calendar = self.admin.quotas.calendar.clone();
        let read_spend = move |database| async move {
            let mut spend = spend_by_id(&database, kind, &ids, &filter).await?;
            if kind == ScopeKind::Team {
                let totals = spend_with_subteams(&database, filter.teams, filter.period, &calendar)
                    .await
                    .map_err(to_store_error)?;
                spend.extend(totals.into_iter().map(|(team, total)| (team.0, total)));
            }
            Ok(spend)
        };
        let spend = match self.has_spend {
            true => Some(self.admin.identity.run_report(ReportSize::Page, read_spend).await?),
            false => None,
        };
        let with_spend = |item: T| {
            let amount = spend.as_ref().map(|spend| spend.get(&id(&item)).copied().unwrap_or(0));
            (item, amount)
        };
        Ok(Listing { items: items.into_iter().map(with_spend).collect(), next, total })
    }
}

/// Returns the field that `sort` specifies, and whether the order is descending.
fn parse_sort(kind: ScopeKind, sort: &str) -> Result<(SortField, bool), AdminError> {
    let name = sort.strip_prefix('-').unwrap_or(sort);
    let fields = SortField::all(kind);
    let field = fields.iter().find(|field| field.as_str() == name).ok_or_else(|| {
        let names: Vec<&str> = fields.iter().map(|field| field.as_str()).collect();
        let problem = format!(
            "You cannot sort {}s by \"{name}\". Use one of these fields, with a leading `-` for descending order: {}.",
            store::format::kind(kind),
            names.join(", ")
        );
        AdminError::invalid("sort", problem)
    })?;
    Ok((*field, name != sort))
}

fn invalid_cursor() -> AdminError {
    AdminError::invalid("after", "must be the `next` value from the previous page of results")
}

fn in_order<T>(ids: &[Id], items: Vec<T>, id: impl Fn(&T) -> Id) -> Vec<T> {
    let mut by_id: HashMap<Id, T> = items.into_iter().map(|item| (id(&item), item)).collect();
    ids.iter().filter_map(|id| by_id.remove(id)).collect()
}
