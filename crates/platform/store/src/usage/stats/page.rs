//! The stored form of statistics. A page is a list of cells, and a cell has the measures of one set of labels.
//!
//! A page starts with its version and with tables of its callers and routes. Each cell refers to both tables and has a
//! length, so a query evaluates its filter once per table entry and skips the cells that do not match.

use super::measures::Measures;
use super::varint;
use crate::usage::decisions::{BINCODE_CONFIG, CallerIds};
use crate::usage::tags::OTHER;
use bincode::{Decode, Encode};
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

const VERSION: u8 = 1;
/// The number of cells in a page above which requests without usage lose their model and tag. Clients choose these
/// labels, and a rejected request costs them nothing.
const CELLS_MAX: usize = 20_000;
/// The maximum number of routes in a page whose model is not a configured name. A client can request any name that
/// matches a wildcard model, and each of these requests has a usage record even if the provider rejects it.
const REQUESTED_ROUTES_MAX: usize = 5_000;
/// The memory that the tables of a corrupt page can allocate. A page of 16 days can have millions of end users.
const TABLE_BYTES_MAX: usize = 1 << 30;

/// The sender of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub(super) struct Source {
    pub(super) caller: CallerIds,
    /// The result of [`tag_hash`]. A tag can be a user's name, which `user forget` could not erase from a page.
    pub(super) tag: u64,
}

/// The destination of requests, as `[model, pool, target]`. An unknown name is empty.
pub(super) type Route<T> = [T; 3];

/// The identity of a cell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Labels {
    /// The minute since the Unix epoch in a page of the inbox. It is 0 in other pages, which cover a single period.
    pub(super) minute: u64,
    pub(super) source: Source,
    /// `None` in pages that are not split by route.
    pub(super) route: Option<Arc<Route<String>>>,
}

/// The cells of a page that is being built or merged.
#[derive(Debug, Default)]
pub(super) struct Cells {
    by_labels: HashMap<Labels, Measures>,
    /// The routes that count toward [`REQUESTED_ROUTES_MAX`].
    requested_routes: HashSet<Arc<Route<String>>>,
}

/// An encoded page whose tables have been read.
pub(super) struct PageReader<'a> {
    pub(super) sources: Vec<Source>,
    pub(super) routes: Vec<Route<&'a str>>,
    cells: EncodedCells<'a>,
}

#[derive(Clone, Copy)]
struct EncodedCells<'a>(&'a [u8]);

/// A cell whose measures have not been decoded. `source` and `route` are indexes into the page's tables.
pub(super) struct EncodedCell<'a> {
    pub(super) minute: u64,
    pub(super) source: usize,
    pub(super) route: usize,
    pub(super) measures: &'a [u8],
}

/// Returns the number that represents a tag in pages. The empty tag is 0.
pub(super) fn tag_hash(tag: &str) -> u64 {
    if tag.is_empty() {
        return 0;
    }
    let digest = Sha256::digest(tag);
    u64::from_le_bytes(std::array::from_fn(|index| digest[index]))
}

impl Cells {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Labels, &Measures)> {
        self.by_labels.iter()
    }

    /// Returns `route`, with its model replaced by [`OTHER`] if the page has too many names that clients chose.
    fn limit_route(&mut self, route: Arc<Route<String>>) -> Arc<Route<String>> {
        let [model, pool, _] = &*route;
        if model == pool || model == OTHER || self.requested_routes.contains(&route) {
            return route;
        }
        if self.requested_routes.len() >= REQUESTED_ROUTES_MAX {
            return without_model(&route);
        }
        self.requested_routes.insert(route.clone());
        route
    }

    pub(super) fn add(&mut self, mut labels: Labels, measures: &Measures) {
        let has_usage = measures.counts.usage_records > 0 || measures.cost_nano_usd != 0;
        labels.route = labels.route.map(|route| self.limit_route(route));
        if self.by_labels.len() >= CELLS_MAX && !has_usage && !self.by_labels.contains_key(&labels) {
            labels.source.tag = if labels.source.tag == 0 { 0 } else { tag_hash(OTHER) };
            labels.route = labels.route.as_deref().map(without_model);
        }
        self.by_labels.entry(labels).or_default().add(measures);
    }

    /// Adds all cells of an encoded page. Returns `None` if the page is malformed.
    pub(super) fn add_page(&mut self, page: &[u8]) -> Option<()> {
        let page = PageReader::open(page)?;
        let to_owned = |route: &Route<&str>| (*route != [""; 3]).then(|| Arc::new(route.map(str::to_owned)));
        let routes: Vec<_> = page.routes.iter().map(|route| Some(self.limit_route(to_owned(route)?))).collect();
        for cell in page.cells() {
            let cell = cell?;
            let source = *page.sources.get(cell.source)?;
            let labels = Labels { minute: cell.minute, source, route: routes.get(cell.route)?.clone() };
            if self.by_labels.len() < CELLS_MAX {
                self.by_labels.entry(labels).or_default().add_encoded(cell.measures, true)?;
                continue;
            }
            let mut measures = Measures::default();
            measures.add_encoded(cell.measures, true)?;
            self.add(labels, &measures);
        }
        Some(())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        encode(self.iter().map(|(labels, measures)| {
            let route = labels.route.as_deref().map_or([""; 3], |route| route.each_ref().map(String::as_str));
            (labels.minute, labels.source, route, measures)
        }))
    }
}

fn without_model([_, pool, target]: &Route<String>) -> Arc<Route<String>> {
    Arc::new([OTHER.to_owned(), pool.clone(), target.clone()])
}

/// Encodes a page. Each cell is given as its minute, source, route and measures.
pub(super) fn encode<'a>(cells: impl Iterator<Item = (u64, Source, Route<&'a str>, &'a Measures)>) -> Vec<u8> {
    let mut sources = Table::default();
    let mut routes = Table::default();
    let mut body = Vec::new();
    let mut encoded = Vec::new();
    for (minute, source, route, measures) in cells {
        encoded.clear();
        measures.encode(&mut encoded);
        for value in [minute, sources.index(source), routes.index(route), encoded.len() as u64] {
            varint::write(&mut body, value);
        }
        body.extend_from_slice(&encoded);
    }
    let mut page = vec![VERSION];
    bincode::encode_into_std_write((sources.values, routes.values), &mut page, BINCODE_CONFIG)
        .expect("writing to memory cannot fail");
    page.extend_from_slice(&body);
    page
}

/// A list of distinct values in the order of their first use.
#[derive(Default)]
struct Table<T> {
    values: Vec<T>,
    indexes: HashMap<T, u64>,
}

impl<T: Copy + Eq + Hash> Table<T> {
    fn index(&mut self, value: T) -> u64 {
        *self.indexes.entry(value).or_insert_with(|| {
            self.values.push(value);
            self.values.len() as u64 - 1
        })
    }
}

impl<'a> PageReader<'a> {
    /// Returns `None` if the page is malformed or has another version.
    pub(super) fn open(page: &'a [u8]) -> Option<Self> {
        let rest = page.strip_prefix(&[VERSION])?;
        let config = BINCODE_CONFIG.with_limit::<TABLE_BYTES_MAX>();
        let ((sources, routes), length) = bincode::borrow_decode_from_slice(rest, config).ok()?;
        Some(Self { sources, routes, cells: EncodedCells(&rest[length..]) })
    }

    /// Returns the cells. An item is `None` if its cell is malformed.
    pub(super) fn cells(&self) -> impl Iterator<Item = Option<EncodedCell<'a>>> + use<'a> {
        let mut rest = self.cells;
        std::iter::from_fn(move || (!rest.0.is_empty()).then(|| rest.read()))
    }
}

impl<'a> EncodedCells<'a> {
    fn read(&mut self) -> Option<EncodedCell<'a>> {
        let minute = varint::read(&mut self.0)?;
        let source = varint::read_size(&mut self.0)?;
        let route = varint::read_size(&mut self.0)?;
        let length = varint::read_size(&mut self.0)?;
        let (measures, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(EncodedCell { minute, source, route, measures })
    }
}
