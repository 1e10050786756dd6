//! Reads the pages that cover a time range, and adds up the matching cells by group and slice.

use super::layout::{Layout, caller_shard, id_shard, tag_shard};
use super::measures::Measures;
use super::page::{PageReader, Route, Source, tag_hash};
use super::table::{self, corrupt_page};
use super::timeline::{Cover, LENGTHS, Run};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::identity::ModelPatterns;
use crate::usage::decisions::CallerIds;
use crate::usage::tags::OTHER;
use jobs::blocking;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The maximum number of periods that one statement reads from a sharded layout, which limits a query's memory.
const PERIODS_MAX: u64 = 96;

/// A label by which statistics are grouped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// The model name, as in usage reports.
    Model,
    /// The target.
    Target,
    /// The team.
    Team,
    /// The user.
    User,
    /// The API key.
    Key,
    /// The reporting tag.
    Tag,
}

/// The requests that a query includes. A request must match every field that is set.
#[derive(Clone, Debug, Default)]
pub struct StatsFilter {
    /// The ID of the API key.
    pub key: Option<[u8; 16]>,
    /// The ID of the user.
    pub user: Option<[u8; 16]>,
    /// The ID of the team.
    pub team: Option<[u8; 16]>,
    /// The model name, as in usage reports.
    pub model: Option<String>,
    /// Whether `model` and the grouping by model use the configured model, where it is known, instead of the name.
    pub resolves_models: bool,
    /// The configured model that the model name resolved to.
    pub pool: Option<String>,
    /// Patterns, one of which must match the model name or the configured model.
    pub models: Option<ModelPatterns>,
    /// The target.
    pub target: Option<String>,
    /// The reporting tag.
    pub tag: Option<String>,
}

/// The stored value of a group: an ID, a name or the hash of a tag. It is empty for requests without that label.
pub(super) type GroupValue = Vec<u8>;

/// The totals of one group.
#[derive(Debug, Default)]
pub(super) struct GroupTotals {
    /// The measures of each slice.
    pub(super) slices: Vec<Measures>,
    /// The shards in which the group can have cells.
    shards: BTreeSet<u64>,
}

/// A consistent view of the statistics, from which several scans can read.
pub(super) struct Snapshot {
    pub(super) tx: DbTransaction,
    inbox: Arc<Vec<Vec<u8>>>,
}

/// One pass over the statistics.
pub(super) struct Scan {
    filter: StatsFilter,
    tag: Option<u64>,
    by: Option<Grouping>,
    layout: Layout,
    cover: Cover,
    /// The names of the tags by hash, if the scan groups by tag. A tag that is missing here was erased, or exceeded the
    /// limit on tags, and counts as [`OTHER`].
    pub(super) tag_names: HashMap<u64, String>,
    /// Whether cells outside the groups in `indexes` are skipped.
    is_closed: bool,
    indexes: HashMap<GroupValue, usize>,
    groups: Vec<GroupTotals>,
}

/// The effect of a page's source or route on its cells.
#[derive(Clone, Copy)]
enum Selection {
    Skip,
    /// The cell matches, and the other table determines its group.
    Match,
    Group(usize),
}

impl Snapshot {
    pub(super) async fn new(mut tx: DbTransaction) -> Result<Self, sqlx::Error> {
        let inbox = Arc::new(table::read_inbox(&mut tx).await?);
        Ok(Self { tx, inbox })
    }

    /// Returns the totals of all matching requests for each slice of `cover`.
    pub(super) async fn totals(&mut self, filter: &StatsFilter, cover: Cover) -> Result<Vec<Measures>, sqlx::Error> {
        let count = cover.slice_count();
        let group = self.run(Scan::new(filter, None, cover)).await?.groups.pop();
        Ok(group.map_or_else(|| vec![Measures::default(); count], |group| group.slices))
    }

    pub(super) async fn run(&mut self, mut scan: Scan) -> Result<Scan, sqlx::Error> {
        if scan.by == Some(Grouping::Tag) || scan.tag.is_some() {
            scan.tag_names = self.tag_names().await?;
        }
        // A filter must not find a tag that `user forget` has erased.
        if scan.tag.is_some_and(|tag| !scan.tag_names.contains_key(&tag)) {
            return Ok(scan);
        }
        let shards = self.shards(&scan).await?;
        let is_narrow = scan.layout == Layout::Routes || shards.as_ref().is_some_and(|shards| shards.len() == 1);
        let periods_max = if is_narrow { 8 * PERIODS_MAX } else { PERIODS_MAX };
        for run in scan.cover.runs.clone() {
            let length = periods_max * LENGTHS[run.level];
            for start in run.minutes.clone().step_by(length as usize) {
                let part = Run { level: run.level, minutes: start..run.minutes.end.min(start + length) };
                let rows = table::read_run(&mut self.tx, &part, scan.layout, shards.as_ref()).await?;
                let add_rows = move || {
                    for row in rows {
                        let (minute, page) = table::minute_and_page(&row)?;
                        scan.add_page(&page, Some(minute)).ok_or_else(corrupt_page)?;
                    }
                    Ok::<_, sqlx::Error>(scan)
                };
                scan = blocking::run(add_rows).await?;
            }
        }
        let inbox = self.inbox.clone();
        let add_inbox = move || inbox.iter().try_for_each(|page| scan.add_page(page, None)).map(|()| scan);
        blocking::run(add_inbox).await.ok_or_else(corrupt_page)
    }

    /// Returns the shards that can contain matching cells, or `None` for all shards.
    async fn shards(&mut self, scan: &Scan) -> Result<Option<BTreeSet<u64>>, sqlx::Error> {
        let StatsFilter { key, user, team, .. } = scan.filter;
        Ok(match (scan.layout, key) {
            (Layout::Teams, _) if team.is_some() => Some([id_shard(team)].into()),
            (Layout::Tags, _) if scan.tag.is_some() => Some(scan.tag.map(tag_shard).into_iter().collect()),
            _ if user.is_some() => Some([id_shard(user)].into()),
            (_, Some(key)) => Some(self.key_shards(key).await?),
            _ if scan.is_closed && scan.groups.iter().all(|group| !group.shards.is_empty()) => {
                Some(scan.groups.iter().flat_map(|group| group.shards.iter().copied()).collect())
            }
            _ => None,
        })
    }

    /// Returns the shards of a key and of all users who have had it.
    async fn key_shards(&mut self, key: [u8; 16]) -> Result<BTreeSet<u64>, sqlx::Error> {
        let users = sql("SELECT user_id FROM usage_groups WHERE key_id = $1 AND length(user_id) = 16 \
                         UNION SELECT user_id FROM api_keys WHERE id = $1");
        let mut shards = BTreeSet::from([id_shard(Some(key))]);
        for row in self.tx.fetch_all(users.bind(key)).await? {
            shards.insert(caller_shard(CallerIds { key: Some(key), user: row.optional_bytes("user_id")?, team: None }));
        }
        Ok(shards)
    }

    async fn tag_names(&mut self) -> Result<HashMap<u64, String>, sqlx::Error> {
        let rows = self.tx.fetch_all(sql("SELECT DISTINCT tag FROM usage_groups")).await?;
        let tags = rows.iter().map(|row| row.text("tag")).chain(["", OTHER].map(|tag| Ok(tag.to_owned())));
        tags.map(|tag| tag.map(|tag| (tag_hash(&tag), tag))).collect()
    }
}

impl Scan {
    pub(super) fn new(filter: &StatsFilter, by: Option<Grouping>, cover: Cover) -> Self {
        Self {
            tag: filter.tag.as_deref().map(tag_hash),
            layout: smallest_layout(filter, by),
            filter: filter.clone(),
            by,
            cover,
            tag_names: HashMap::new(),
            is_closed: false,
            indexes: HashMap::new(),
            groups: Vec::new(),
        }
    }

    /// Restricts the scan to groups that an earlier scan found.
    pub(super) fn only(mut self, groups: &[(GroupValue, GroupTotals)]) -> Self {
        for (value, totals) in groups {
            if let Selection::Group(index) = self.select_group(value) {
                self.groups[index].shards.clone_from(&totals.shards);
            }
        }
        Self { is_closed: true, ..self }
    }

    /// Removes and returns the totals of all groups.
    pub(super) fn take_groups(&mut self) -> HashMap<GroupValue, GroupTotals> {
        self.indexes.drain().map(|(value, index)| (value, std::mem::take(&mut self.groups[index]))).collect()
    }

    /// Adds the matching cells of a page. `minute` is the start of the page's period, or `None` for a page of the
    /// inbox. Returns `None` if the page is malformed.
    fn add_page(&mut self, page: &[u8], minute: Option<u64>) -> Option<()> {
        let page = PageReader::open(page)?;
        let sources: Vec<Selection> = page.sources.iter().map(|source| self.select_source(source)).collect();
        let routes: Vec<Selection> = page.routes.iter().map(|route| self.select_route(route)).collect();
        let page_slice = minute.and_then(|minute| self.cover.slice_at(minute));
        for cell in page.cells() {
            let cell = cell?;
            let index = match (*sources.get(cell.source)?, *routes.get(cell.route)?) {
                (Selection::Group(index), Selection::Match) | (Selection::Match, Selection::Group(index)) => index,
                _ => continue,
            };
            if let Some(slice) = page_slice.or_else(|| self.cover.slice_at(cell.minute)) {
                self.groups[index].slices[slice].add_encoded(cell.measures, self.by.is_none())?;
            }
        }
        Some(())
    }

    fn select_source(&mut self, source: &Source) -> Selection {
        let CallerIds { key, user, team } = source.caller;
        let differs = |wanted: Option<[u8; 16]>, id| wanted.is_some() && wanted != id;
        let StatsFilter { key: wanted_key, user: wanted_user, team: wanted_team, .. } = self.filter;
        if differs(wanted_key, key)
            || differs(wanted_user, user)
            || differs(wanted_team, team)
            || self.tag.is_some_and(|tag| tag != source.tag)
        {
            return Selection::Skip;
        }
        let (selection, shard) = match (self.by, self.layout) {
            (Some(Grouping::Key), _) => (self.select_id(key), Some(caller_shard(source.caller))),
            (Some(Grouping::User), _) => (self.select_id(user), Some(caller_shard(source.caller))),
            (Some(Grouping::Team), layout) => (self.select_id(team), (layout == Layout::Teams).then(|| id_shard(team))),
            (Some(Grouping::Tag), layout) => {
                let tag = if self.tag_names.contains_key(&source.tag) { source.tag } else { tag_hash(OTHER) };
                (self.select_group(&tag.to_le_bytes()), (layout == Layout::Tags).then(|| tag_shard(source.tag)))
            }
            (Some(Grouping::Model | Grouping::Target), _) => (Selection::Match, None),
            (None, _) => (self.select_group(&[]), None),
        };
        if let Selection::Group(index) = selection {
            self.groups[index].shards.extend(shard);
        }
        selection
    }

    fn select_route(&mut self, [model, pool, target]: &Route<&str>) -> Selection {
        let differs = |wanted: &Option<String>, name: &str| wanted.as_deref().is_some_and(|wanted| wanted != name);
        let filter = &self.filter;
        let model = if filter.resolves_models && !pool.is_empty() { pool } else { model };
        if differs(&filter.model, model)
            || differs(&filter.pool, pool)
            || differs(&filter.target, target)
            || filter.models.as_ref().is_some_and(|patterns| !patterns.allows(model) && !patterns.allows(pool))
        {
            return Selection::Skip;
        }
        match self.by {
            Some(Grouping::Model) => self.select_group(model.as_bytes()),
            Some(Grouping::Target) => self.select_group(target.as_bytes()),
            _ => Selection::Match,
        }
    }

    fn select_id(&mut self, id: Option<[u8; 16]>) -> Selection {
        self.select_group(id.as_ref().map_or(&[][..], |id| &id[..]))
    }

    fn select_group(&mut self, value: &[u8]) -> Selection {
        if let Some(index) = self.indexes.get(value) {
            return Selection::Group(*index);
        }
        if self.is_closed {
            return Selection::Skip;
        }
        self.indexes.insert(value.to_vec(), self.groups.len());
        let slices = vec![Measures::default(); self.cover.slice_count()];
        self.groups.push(GroupTotals { slices, shards: BTreeSet::new() });
        Selection::Group(self.groups.len() - 1)
    }
}

fn smallest_layout(filter: &StatsFilter, by: Option<Grouping>) -> Layout {
    let StatsFilter { key, user, team, model, resolves_models: _, pool, models, target, tag } = filter;
    let needs_caller = key.is_some() || user.is_some() || matches!(by, Some(Grouping::Key | Grouping::User));
    let needs_tag = tag.is_some() || by == Some(Grouping::Tag);
    let filters_routes = model.is_some() || pool.is_some() || models.is_some() || target.is_some();
    let needs_route = filters_routes || matches!(by, Some(Grouping::Model | Grouping::Target));
    match (needs_caller, needs_tag) {
        (true, false) if !needs_route => Layout::Callers,
        (true, _) => Layout::Full,
        (false, true) => Layout::Tags,
        (false, false) if team.is_some() || by == Some(Grouping::Team) => Layout::Teams,
        (false, false) => Layout::Routes,
    }
}
