//! Reads the pages that cover a time range, and adds up the matching cells by group and slice.

use super::layout::{Layout, caller_shard, id_shard, tag_shard};
use super::measures::Measures;
use super::page::{PageReader, Route, Source, tag_hash};
use super::table::{self, StoredPage, corrupt_page};
use super::timeline::{Cover, LENGTHS, Run, period_start};
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::model_patterns::ModelPatterns;
use crate::team_history::TeamHistory;
use crate::usage::request_log::CallerIds;
use crate::usage::tags::OTHER;
use base::clock::MINUTE_US;
use jobs::blocking;
use ledger::model::{KeyId, UserId};
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

/// The maximum number of periods that one statement reads from a sharded layout, which limits a query's memory.
const PERIODS_MAX: u64 = 96;
/// The index of the group that has all cells outside the selected groups.
const REST: usize = 0;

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
    pub key: Option<KeyId>,
    /// The ID of the user.
    pub user: Option<UserId>,
    /// The teams, with their subteams at the time of each request.
    pub teams: Option<TeamHistory>,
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
    /// One bit for each shard in which the scan found cells of the group.
    shards: u64,
}

/// A consistent view of the statistics, from which several scans can read.
pub(super) struct Snapshot {
    pub(super) tx: DbTransaction,
    inbox: Arc<Vec<Vec<u8>>>,
    /// The names of the tags by hash, once a scan has needed them. A tag that is missing here was erased, or exceeded
    /// the limit on tags, and counts as [`OTHER`].
    pub(super) tag_names: Arc<HashMap<u64, String>>,
}

/// One pass over the statistics.
struct Scan {
    filter: StatsFilter,
    tag: Option<u64>,
    by: Option<Grouping>,
    layout: Layout,
    cover: Cover,
    tag_names: Arc<HashMap<u64, String>>,
    purpose: Purpose,
    /// One bit for each shard to read, if an earlier scan has found them.
    shards: Option<u64>,
    indexes: HashMap<GroupValue, usize>,
    groups: Vec<GroupTotals>,
}

/// The measures that a scan adds up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// The counters and the cost of every group, which are enough to rank the groups.
    Ranking,
    /// All measures of the groups in `indexes`.
    Groups,
    /// All measures of the groups in `indexes`, and of the group [`REST`].
    GroupsAndRest,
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
        Ok(Self { tx, inbox, tag_names: Arc::default() })
    }

    /// Returns the totals of all matching requests for each slice of `cover`.
    pub(super) async fn totals(&mut self, filter: &StatsFilter, cover: Cover) -> Result<Vec<Measures>, sqlx::Error> {
        let mut scan = self.run(Scan::new(filter, None, cover, Purpose::GroupsAndRest)).await?;
        Ok(scan.groups.swap_remove(REST).slices)
    }

    /// Returns the counters and the cost of each group, without histograms.
    pub(super) async fn count_groups(
        &mut self,
        filter: &StatsFilter,
        by: Grouping,
        cover: Cover,
    ) -> Result<Vec<(GroupValue, GroupTotals)>, sqlx::Error> {
        let Scan { indexes, mut groups, .. } = self.run(Scan::new(filter, Some(by), cover, Purpose::Ranking)).await?;
        Ok(indexes.into_iter().map(|(value, index)| (value, std::mem::take(&mut groups[index]))).collect())
    }

    /// Returns the slices of all matching requests, and the slices of each of the first `top` groups. `groups` are all
    /// groups from [`Self::count_groups`]. The groups have no causes of rejections.
    pub(super) async fn totals_and_groups(
        &mut self,
        filter: &StatsFilter,
        (by, groups, top): (Grouping, &[(GroupValue, GroupTotals)], usize),
        cover: Cover,
    ) -> Result<(Vec<Measures>, Vec<Vec<Measures>>), sqlx::Error> {
        // One pass also adds up the totals, unless a smaller layout has them in far fewer cells.
        let is_one_caller = filter.key.is_some() || filter.user.is_some();
        let is_one_pass = is_one_caller || smallest_layout(filter, None) == smallest_layout(filter, Some(by));
        let (purpose, needed) =
            if is_one_pass { (Purpose::GroupsAndRest, groups) } else { (Purpose::Groups, &groups[..top]) };
        let mut scan = Scan::new(filter, Some(by), cover.clone(), purpose);
        scan.shards = Some(needed.iter().fold(0, |shards, (_, totals)| shards | totals.shards));
        for (value, _) in &groups[..top] {
            scan.add_group(value);
        }
        let mut groups: Vec<_> = self.run(scan).await?.groups.into_iter().map(|group| group.slices).collect();
        if !is_one_pass {
            return Ok((self.totals(filter, cover).await?, groups));
        }
        let mut totals = groups.remove(REST);
        for (index, slice) in groups.iter_mut().flat_map(|slices| slices.iter_mut().enumerate()) {
            totals[index].add(slice);
            slice.rejections.clear();
        }
        Ok((totals, groups))
    }

    async fn run(&mut self, mut scan: Scan) -> Result<Scan, sqlx::Error> {
        if self.tag_names.is_empty() && (scan.by == Some(Grouping::Tag) || scan.tag.is_some()) {
            self.tag_names = Arc::new(self.load_tag_names().await?);
        }
        scan.tag_names = self.tag_names.clone();
        // A filter must not find a tag that `user forget` has erased.
        if scan.tag.is_some_and(|tag| !scan.tag_names.contains_key(&tag)) {
            return Ok(scan);
        }
        if scan.filter.teams.as_ref().is_some_and(|teams| teams.teams().len() == 0) {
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
                        let StoredPage { minute, shard, page } = StoredPage::read(&row)?;
                        let first = period_start(part.level, minute);
                        scan.add_page(page, Some((first..first + LENGTHS[part.level], shard)))
                            .ok_or_else(corrupt_page)?;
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
        if let Some(bits) = scan.shards {
            return Ok(Some((0..u64::from(u64::BITS)).filter(|shard| bits >> shard & 1 == 1).collect()));
        }
        let StatsFilter { key, user, ref teams, .. } = scan.filter;
        Ok(match (scan.layout, key) {
            (Layout::Teams, _) if teams.is_some() => {
                Some(teams.iter().flat_map(TeamHistory::teams).map(|id| id_shard(Some(id.0))).collect())
            }
            (Layout::Tags, _) if scan.tag.is_some() => Some(scan.tag.map(tag_shard).into_iter().collect()),
            _ if user.is_some() => Some([id_shard(user.map(|id| id.0))].into()),
            (_, Some(key)) => Some(self.key_shards(key).await?),
            _ => None,
        })
    }

    /// Returns the shards of a key and of all users who have had it.
    async fn key_shards(&mut self, key: KeyId) -> Result<BTreeSet<u64>, sqlx::Error> {
        let users = sql("SELECT user_id FROM usage_groups WHERE key_id = $1 AND length(user_id) = 16 \
                         UNION SELECT user_id FROM api_keys WHERE id = $1");
        let mut shards = BTreeSet::from([id_shard(Some(key.0))]);
        for row in self.tx.fetch_all(users.bind(key)).await? {
            shards.insert(caller_shard(CallerIds { key: Some(key), user: row.optional_id("user_id")?, team: None }));
        }
        Ok(shards)
    }

    async fn load_tag_names(&mut self) -> Result<HashMap<u64, String>, sqlx::Error> {
        let rows = self.tx.fetch_all(sql("SELECT DISTINCT tag FROM usage_groups")).await?;
        let tags = rows.iter().map(|row| row.text("tag")).chain(["", OTHER].map(|tag| Ok(tag.to_owned())));
        tags.map(|tag| tag.map(|tag| (tag_hash(&tag), tag))).collect()
    }
}

impl Scan {
    fn new(filter: &StatsFilter, by: Option<Grouping>, cover: Cover, purpose: Purpose) -> Self {
        let rest = (purpose == Purpose::GroupsAndRest).then(|| GroupTotals::new(&cover));
        Self {
            tag: filter.tag.as_deref().map(tag_hash),
            layout: smallest_layout(filter, by),
            filter: filter.clone(),
            by,
            cover,
            tag_names: Arc::default(),
            purpose,
            shards: None,
            indexes: HashMap::new(),
            groups: rest.into_iter().collect(),
        }
    }

    /// Adds the matching cells of a page. `place` is the page's minutes and its shard, or `None` for a page
    /// of the inbox. Returns `None` if the page is malformed.
    fn add_page(&mut self, page: &[u8], place: Option<(Range<u64>, u64)>) -> Option<()> {
        let page = PageReader::open(page)?;
        let sources: Vec<Selection> = page.sources.iter().map(|source| self.select_source(source)).collect();
        if sources.iter().all(|source| matches!(source, Selection::Skip)) {
            return Some(());
        }
        let routes: Vec<Selection> = page.routes.iter().map(|route| self.select_route(route)).collect();
        let page_slice = place.as_ref().and_then(|(minutes, _)| self.cover.slice_at(minutes.start));
        let shard_bit = place.as_ref().map_or(Some(0), |(_, shard)| 1_u64.checked_shl((*shard).try_into().ok()?))?;
        for cell in page.cells() {
            let cell = cell?;
            if let Some((teams, team)) = self.filter.teams.as_ref().zip(page.sources.get(cell.source)?.caller.team) {
                let minutes = place.as_ref().map_or(cell.minute..cell.minute + 1, |(minutes, _)| minutes.clone());
                if !teams.includes_total(team, &(minutes.start * MINUTE_US..minutes.end * MINUTE_US)) {
                    continue;
                }
            }
            let group = match (*sources.get(cell.source)?, *routes.get(cell.route)?) {
                (Selection::Group(index), Selection::Match) | (Selection::Match, Selection::Group(index)) => {
                    &mut self.groups[index]
                }
                _ => continue,
            };
            let Some(slice) = page_slice.or_else(|| self.cover.slice_at(cell.minute)) else { continue };
            group.shards |= shard_bit;
            match self.purpose {
                Purpose::Ranking => group.slices[slice].add_encoded_counts(&mut { cell.measures })?,
                purpose => group.slices[slice].add_encoded(cell.measures, purpose == Purpose::GroupsAndRest)?,
            }
        }
        Some(())
    }

    fn select_source(&mut self, source: &Source) -> Selection {
        let [key, user, team] = source.caller.to_bytes();
        let differs = |wanted: Option<[u8; 16]>, id| wanted.is_some() && wanted != id;
        let has_team = |teams: &TeamHistory| source.caller.team.is_some_and(|team| teams.has_team(team));
        if differs(self.filter.key.map(|id| id.0), key)
            || differs(self.filter.user.map(|id| id.0), user)
            || !self.filter.teams.as_ref().is_none_or(has_team)
            || self.tag.is_some_and(|tag| tag != source.tag)
        {
            return Selection::Skip;
        }
        match self.by {
            Some(Grouping::Key) => self.select_id(key),
            Some(Grouping::User) => self.select_id(user),
            Some(Grouping::Team) => self.select_id(team),
            Some(Grouping::Tag) => {
                let tag = if self.tag_names.contains_key(&source.tag) { source.tag } else { tag_hash(OTHER) };
                self.select_group(&tag.to_le_bytes())
            }
            Some(Grouping::Model | Grouping::Target) => Selection::Match,
            None => Selection::Group(REST),
        }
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
        match (self.indexes.get(value), self.purpose) {
            (Some(index), _) => Selection::Group(*index),
            (None, Purpose::Ranking) => Selection::Group(self.add_group(value)),
            (None, Purpose::Groups) => Selection::Skip,
            (None, Purpose::GroupsAndRest) => Selection::Group(REST),
        }
    }

    fn add_group(&mut self, value: &[u8]) -> usize {
        self.indexes.insert(value.to_vec(), self.groups.len());
        self.groups.push(GroupTotals::new(&self.cover));
        self.groups.len() - 1
    }
}

impl GroupTotals {
    fn new(cover: &Cover) -> Self {
        Self { slices: vec![Measures::default(); cover.slice_count()], shards: 0 }
    }
}

fn smallest_layout(filter: &StatsFilter, by: Option<Grouping>) -> Layout {
    let StatsFilter { key, user, teams, model, resolves_models: _, pool, models, target, tag } = filter;
    let needs_caller = key.is_some() || user.is_some() || matches!(by, Some(Grouping::Key | Grouping::User));
    let needs_tag = tag.is_some() || by == Some(Grouping::Tag);
    let filters_routes = model.is_some() || pool.is_some() || models.is_some() || target.is_some();
    let needs_route = filters_routes || matches!(by, Some(Grouping::Model | Grouping::Target));
    match (needs_caller, needs_tag) {
        (true, false) if !needs_route => Layout::Callers,
        (true, _) => Layout::Full,
        (false, true) => Layout::Tags,
        (false, false) if teams.is_some() || by == Some(Grouping::Team) => Layout::Teams,
        (false, false) => Layout::Routes,
    }
}
