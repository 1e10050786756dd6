//! The stored form of statistics. A page is a list of cells, and a cell has the measures of one set of labels.
//!
//! A page starts with its version and with tables of its callers and routes. Each cell refers to both tables and has a
//! length, so a query evaluates its filter once per table entry and skips the cells that do not match.

use super::measures::Measures;
use super::varint;
use crate::usage::request_log::{BINCODE_CONFIG, CallerIds};
use crate::usage::tags::OTHER;
use bincode::{Decode, Encode};
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::hash::Hash;

const VERSION: u8 = 1;
/// The number of cells in a page above which requests without usage lose their model and tag. Clients choose these
/// labels, and a rejected request costs them nothing.
const CELLS_MAX: usize = 20_000;
/// The maximum number of routes in a page whose model is not a configured name. A client can request any name that
/// matches a wildcard model, and each of these requests has a usage record even if the provider rejects it.
const REQUESTED_ROUTES_MAX: usize = 5_000;
/// The memory that the tables of a corrupt page can allocate. A page of 16 days can have millions of end users.
const TABLE_BYTES_MAX: usize = 1 << 30;
const TYPICAL_CELL_BYTES: usize = 64;

/// The sender of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Encode, Decode)]
pub(super) struct Source {
    pub(super) caller: CallerIds,
    /// The result of [`tag_hash`]. A tag can be a user's name, which `user forget` could not erase from a page.
    pub(super) tag: u64,
}

/// The destination of requests, as `[model, pool, target]`. An unknown name is empty.
pub(super) type Route<T> = [T; 3];

/// The route of a cell in a page that is not split by route.
pub(super) const NO_ROUTE: Route<&str> = [""; 3];

/// The identity of a cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Labels<'a> {
    /// The minute since the Unix epoch in a page of the inbox. It is 0 in other pages, which cover a single period.
    pub(super) minute: u64,
    pub(super) source: Source,
    pub(super) route: Route<&'a str>,
}

/// The cells of a page that is being merged from other pages.
///
/// Measures stay encoded in their original pages. They are decoded only if a cell has several parts, so the cost of a
/// merge depends mostly on the number of cells that change.
#[derive(Default)]
pub(super) struct Cells<'a> {
    labels: Table<Labels<'a>>,
    /// The encoded measures, each with the index of its cell in `labels`.
    parts: Vec<(usize, &'a [u8])>,
    /// The routes that count toward [`REQUESTED_ROUTES_MAX`].
    requested_routes: HashSet<Route<&'a str>>,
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

/// Returns one page with the sum of `pages`, or `None` if a page is malformed.
pub(super) fn merge<'a>(pages: impl IntoIterator<Item = &'a Vec<u8>>) -> Option<Vec<u8>> {
    let mut cells = Cells::default();
    for page in pages {
        for cell in PageReader::open(page)?.labeled_cells() {
            let (labels, measures) = cell?;
            cells.add(labels, measures)?;
        }
    }
    cells.encode()
}

impl<'a> Cells<'a> {
    /// Adds encoded measures to the cell with `labels`. Returns `None` if the measures are found to be malformed.
    pub(super) fn add(&mut self, mut labels: Labels<'a>, measures: &'a [u8]) -> Option<()> {
        labels.route = self.limit_route(labels.route);
        if self.labels.values.len() >= CELLS_MAX && !self.labels.indexes.contains_key(&labels) && !has_usage(measures)?
        {
            labels.source.tag = if labels.source.tag == 0 { 0 } else { tag_hash(OTHER) };
            labels.route = without_model(labels.route);
        }
        self.parts.push((self.labels.index(labels), measures));
        Some(())
    }

    /// Encodes the page. Returns `None` if a cell is found to be malformed.
    pub(super) fn encode(mut self) -> Option<Vec<u8>> {
        self.parts.sort_unstable_by_key(|(cell, _)| *cell);
        let mut page = PageWriter::with_capacity(self.labels.values.len());
        let mut sum = Measures::default();
        for (labels, parts) in self.labels.values.iter().zip(self.parts.chunk_by(|one, next| one.0 == next.0)) {
            if let [(_, only)] = parts {
                page.add_encoded(labels, only);
                continue;
            }
            sum.clear();
            parts.iter().try_for_each(|(_, part)| sum.add_encoded(part, true))?;
            page.add(labels, &sum);
        }
        Some(page.finish())
    }

    /// Returns `route`, with its model replaced by [`OTHER`] if the page has too many names that clients chose.
    fn limit_route(&mut self, route: Route<&'a str>) -> Route<&'a str> {
        let [model, pool, _] = route;
        if model == pool || model == OTHER || self.requested_routes.contains(&route) {
            return route;
        }
        if self.requested_routes.len() >= REQUESTED_ROUTES_MAX {
            return without_model(route);
        }
        self.requested_routes.insert(route);
        route
    }
}

fn has_usage(encoded: &[u8]) -> Option<bool> {
    let mut measures = Measures::default();
    measures.add_encoded(encoded, false)?;
    Some(measures.counts.usage_records > 0 || measures.cost_nano_usd != 0)
}

fn without_model(route: Route<&str>) -> Route<&str> {
    let [_, pool, target] = route;
    if route == NO_ROUTE { route } else { [OTHER, pool, target] }
}

/// A page that is being encoded. Each cell must have different labels.
pub(super) struct PageWriter<'a> {
    sources: Table<Source>,
    routes: Table<Route<&'a str>>,
    body: Vec<u8>,
    /// The buffer for the measures of one cell.
    encoded: Vec<u8>,
}

impl<'a> PageWriter<'a> {
    /// Creates an empty page with space for about `cells` cells.
    pub(super) fn with_capacity(cells: usize) -> Self {
        Self {
            sources: Table::with_capacity(cells),
            routes: Table::default(),
            body: Vec::with_capacity(cells * TYPICAL_CELL_BYTES),
            encoded: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, labels: &Labels<'a>, measures: &Measures) {
        let mut encoded = std::mem::take(&mut self.encoded);
        encoded.clear();
        measures.encode(&mut encoded);
        self.add_encoded(labels, &encoded);
        self.encoded = encoded;
    }

    fn add_encoded(&mut self, labels: &Labels<'a>, measures: &[u8]) {
        varint::write(&mut self.body, labels.minute);
        for value in [self.sources.index(labels.source), self.routes.index(labels.route), measures.len()] {
            varint::write(&mut self.body, value as u64);
        }
        self.body.extend_from_slice(measures);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let mut page = vec![VERSION];
        bincode::encode_into_std_write((self.sources.values, self.routes.values), &mut page, BINCODE_CONFIG)
            .expect("writing to memory cannot fail");
        page.extend_from_slice(&self.body);
        page
    }
}

/// A list of distinct values in the order of their first use.
#[derive(Default)]
struct Table<T> {
    values: Vec<T>,
    indexes: HashMap<T, usize>,
    /// The index of the value that was used last. Comparing a value is cheaper than hashing it.
    latest: usize,
}

impl<T: Copy + Eq + Hash> Table<T> {
    fn with_capacity(values: usize) -> Self {
        Self { values: Vec::with_capacity(values), indexes: HashMap::with_capacity(values), latest: 0 }
    }

    fn index(&mut self, value: T) -> usize {
        if self.values.get(self.latest) != Some(&value) {
            self.latest = *self.indexes.entry(value).or_insert_with(|| {
                self.values.push(value);
                self.values.len() - 1
            });
        }
        self.latest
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

    /// Returns the labels and the encoded measures of each cell. An item is `None` if its cell is malformed.
    pub(super) fn labeled_cells(&self) -> impl Iterator<Item = Option<(Labels<'a>, &'a [u8])>> {
        self.cells().map(|cell| {
            let EncodedCell { minute, source, route, measures } = cell?;
            Some((Labels { minute, source: *self.sources.get(source)?, route: *self.routes.get(route)? }, measures))
        })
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
