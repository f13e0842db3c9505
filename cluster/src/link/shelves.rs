//! A node's [shelves of rows](millpond_link::sites::rows): it reads those that it sends, and stores those that it receives.
//! They are shared rows of its own site, so all its peers have them.

use std::collections::VecDeque;

use millpond_actors::DataPlaneHandle;
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    correction,
    correction::Entry,
    description::{
        rows as descriptions,
        rows::{Described, OF_SITE_MAX},
    },
    forgotten::{Forgotten, Tombstone},
    level::Level,
    plant::clock::Date,
    record::Class,
};
use millpond_link::{
    sites::rows::{
        BYTES_MAX, Compare, Corrections, Days, Descriptions, Differing, FETCHED_MAX, Key, Kind, Mirror, Permit, Row,
        Shelf, ShelfId, WishesOf,
    },
    uplink::{wishes, wishes::Wishes},
};
use millpond_mesh::{
    devices::check_name,
    sharing::policy::{ByDevice, Filter, SharingPolicy},
};
use millpond_plant::ledger::Packed;
use millpond_query::{ApiError, budget::Meter};

use super::{
    Caller, Receiving, SLOW,
    days::{store_days, store_stops},
};

const ROWS: &str = "rows";

pub(super) const COMPARE: Call<(ShelfId, Compare), Vec<Differing>> =
    Call::message_pack(ROWS).variant("compare").within(SLOW);
/// The response comes when they are on disk.
pub(super) const STORE: Call<(ShelfId, Vec<Row>), ()> = Call::message_pack(ROWS).variant("store").within(SLOW);
/// Requests rows of the sender's own site from a cloud. The response has the rows of the first keys, and the number of these
/// keys.
pub(super) const FETCH: Call<(Kind, Vec<Key>), (Vec<Row>, usize)> =
    Call::message_pack(ROWS).variant("fetch").within(SLOW);

pub(super) fn handlers() -> Handlers<Receiving, Caller> {
    Handlers::<Receiving, Caller>::default()
        .on(COMPARE, async |receiving, caller, (id, request)| {
            let Some(site) = receiving.site_of(&caller, &id)? else { return Ok(Vec::new()) };
            let compared = receiving.stored(id.kind, &site).with(|shelf| request.with(shelf));
            compared.map_err(|malformed| ApiError::Invalid(malformed.to_string()))
        })
        .on(STORE, async |receiving, caller, (id, rows)| receiving.store(&caller, &id, rows).await)
        .on(FETCH, async |receiving, caller, (kind, keys)| receiving.fetch(&caller, kind, keys).await)
}

/// The rows of one kind and one site at this node.
#[derive(Clone, Copy)]
pub(super) struct Rows<'a> {
    pub plane: &'a DataPlaneHandle,
    pub kind: Kind,
    /// The name under which this node keeps them.
    pub site: &'a str,
    /// That of the receiver, if this node sends them.
    pub policy: Option<&'a SharingPolicy>,
}

/// Reads rows by their keys, as many at a time as fit into a message.
pub(super) struct Batches<'a> {
    rows: Rows<'a>,
    corrections: Option<Corrections>,
    descriptions: Option<Descriptions>,
    keys: VecDeque<Key>,
}

impl<'a> Rows<'a> {
    pub fn with<T>(&self, see: impl FnOnce(&dyn Shelf) -> T) -> T {
        let shared = &self.plane.site.rows;
        match self.kind {
            Kind::Corrections | Kind::Tombstones | Kind::Revisions => see(&self.corrections()),
            Kind::Shifts => see(&Days { stamps: shared.ledger().stamps(self.site), filter: self.filter().as_ref() }),
            Kind::Stops => {
                see(&Days { stamps: shared.ledger().stamps_of_stops(self.site), filter: self.filter().as_ref() })
            }
            Kind::Descriptions => see(&self.descriptions()),
            Kind::Wishes => see(&WishesOf { book: &shared.wishes(), site: self.site }),
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                let permit = self.policy.map(|policy| Permit::new(self.kind, policy));
                see(&Mirror { marks: shared.mirrors().of(self.kind, self.site), permit: permit.as_ref() })
            }
        }
    }

    /// It changes with each row. 0 stands for none.
    pub fn version(&self) -> u64 {
        let shared = &self.plane.site.rows;
        match self.kind {
            Kind::Corrections => shared.corrections().of(self.site).version(),
            Kind::Revisions => {
                let books = shared.corrections();
                let book = books.of(self.site);
                if book.revisions().is_empty() { 0 } else { book.version() }
            }
            Kind::Tombstones => {
                let books = shared.corrections();
                books.of(self.site).forgotten().iter().fold(0, |sum, stone| sum.wrapping_add(stone.version()))
            }
            Kind::Shifts | Kind::Stops => shared.ledger().stored(self.site),
            Kind::Descriptions => shared.catalog().of(self.site).map_or(0, |site| site.version()),
            Kind::Wishes => shared.wishes().digest(self.site),
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                shared.mirrors().of(self.kind, self.site).map_or(0, |marks| marks.version())
            }
        }
    }

    /// The keys must be of the shelf.
    pub fn batches(self, keys: Vec<Key>) -> Batches<'a> {
        let has_corrections =
            matches!(self.kind, Kind::Corrections | Kind::Tombstones | Kind::Revisions) && !keys.is_empty();
        let descriptions = (self.kind == Kind::Descriptions).then(|| self.descriptions());
        Batches {
            rows: self,
            corrections: has_corrections.then(|| self.corrections()),
            descriptions,
            keys: keys.into(),
        }
    }

    fn filter(&self) -> Option<Filter> {
        let by_device = || ByDevice::default().with_streams(self.plane.lineages());
        self.policy.map(|policy| Filter::new(policy, &Class::ALL, by_device()))
    }

    fn descriptions(&self) -> Descriptions {
        let catalog = self.plane.site.rows.catalog();
        let rows = catalog.of(self.site);
        self.policy.map_or_else(|| Descriptions::stored(rows), |policy| Descriptions::shared(rows, policy))
    }

    fn corrections(&self) -> Corrections {
        let filter = self.filter();
        let books = self.plane.site.rows.corrections();
        match filter {
            filter if self.kind == Kind::Revisions => Corrections::revisions(books.of(self.site), filter.as_ref()),
            filter if self.kind == Kind::Tombstones => Corrections::tombstones(books.of(self.site), filter.as_ref()),
            None => Corrections::stored(books.of(self.site)),
            Some(filter) if self.site.is_empty() => Corrections::shared(books.own(), &filter),
            Some(filter) => Corrections::renames(books.of(self.site), &filter),
        }
    }
}

impl Batches<'_> {
    /// It is empty after the last row.
    pub async fn next(&mut self) -> Result<Vec<Row>, ApiError> {
        let Rows { plane, kind, site, .. } = self.rows;
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < BYTES_MAX
            && let Some(key) = self.keys.pop_front()
        {
            let row = match kind {
                Kind::Corrections | Kind::Tombstones | Kind::Revisions => {
                    self.corrections.as_ref().and_then(|shelf| shelf.row(&key))
                }
                Kind::Descriptions => self.descriptions.as_ref().and_then(|shelf| shelf.row(&key)),
                Kind::Shifts => {
                    let (machine, day) = key;
                    let found = plane.days(site, &machine, Date(day)..=Date(day), Meter::default()).await?;
                    found.into_iter().next().map(Row::Day)
                }
                Kind::Stops => plane.stops(site, &key.0, Date(key.1)).await?.map(Packed::without_logins).map(Row::Day),
                Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                    plane.mirrored_row(kind, site, &key.0)?.map(|value| Row::Mirrored(key.0, value))
                }
                Kind::Wishes => Some(Row::Wishes(key.0.clone(), plane.site.rows.wishes().wishes(site, &key.0))),
            };
            bytes += row.as_ref().map_or(0, Row::bytes);
            batch.extend(row);
        }
        Ok(batch)
    }
}

impl Receiving {
    pub(super) fn plane(&self) -> &DataPlaneHandle {
        &self.sites.own.node
    }

    fn stored<'a>(&'a self, kind: Kind, site: &'a str) -> Rows<'a> {
        Rows { plane: self.plane(), kind, site, policy: None }
    }

    /// The name under which this node keeps a shelf. `None` when it does not want the records that its rows are about.
    fn site_of(&self, caller: &Caller, id: &ShelfId) -> Result<Option<String>, ApiError> {
        let site = id.site_at_receiver(&caller.site, self.cloud.is_some());
        let site = site.ok_or_else(|| ApiError::Invalid("it takes no such rows".to_owned()))?;
        let takes = |class: Class| {
            caller.invited.as_ref().is_none_or(|invited| invited.classes.contains(&class))
                && !self.intake.receiver().kept_out(&caller.site).contains(&class)
        };
        Ok(id.kind.class().is_none_or(takes).then_some(site))
    }

    async fn store(&self, caller: &Caller, id: &ShelfId, rows: Vec<Row>) -> Result<(), ApiError> {
        let Some(site) = self.site_of(caller, id)? else { return Ok(()) };
        if !rows.iter().all(|row| id.admits(row)) {
            return Err(ApiError::Invalid("a row is of another kind".to_owned()));
        }
        // A cell forgets the devices of its sites itself.
        let mut forgotten =
            if id.of.is_empty() { self.intake.receiver().forgotten(&site) } else { Forgotten::default() };
        self.plane()
            .site
            .rows
            .corrections()
            .of(&site)
            .forgotten()
            .iter()
            .for_each(|stone| forgotten.add(stone.clone()));
        let mut entries = Vec::new();
        let mut days: Vec<Packed> = Vec::new();
        let mut described = Vec::new();
        let mut mirrored = Vec::new();
        for row in rows {
            match row {
                Row::Correction(entry) => entries.push(entry),
                Row::Day(day) => days.push(day),
                Row::Described(row) => described.push(row),
                Row::Mirrored(name, value) => mirrored.push((name, value)),
                Row::Wishes(device, wishes) => self.store_wishes(&site, device, wishes).await?,
            }
        }
        match id.kind {
            Kind::Revisions if !self.plane().site.revises() => {
                Err(ApiError::Invalid("it takes them after `millpond upgrade --confirm`".to_owned()))
            }
            Kind::Tombstones if self.plane().site.level() < Level::POSITIONS => {
                self.store_times_of_tombstones(&site, entries).await
            }
            Kind::Corrections | Kind::Tombstones | Kind::Revisions => {
                self.store_corrections(&site, entries, &forgotten).await
            }
            Kind::Shifts => store_days(self.plane(), &site, days, &forgotten).await,
            Kind::Stops => store_stops(self.plane(), &site, days, &forgotten).await,
            Kind::Descriptions => self.store_descriptions(&site, described).await,
            Kind::Wishes => Ok(()),
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                self.plane().store_mirrored(id.kind, &site, mirrored, &forgotten).await
            }
        }
    }

    pub(super) async fn fetch(
        &self,
        caller: &Caller,
        kind: Kind,
        mut keys: Vec<Key>,
    ) -> Result<(Vec<Row>, usize), ApiError> {
        let cloud = self.cloud.as_ref().ok_or_else(|| ApiError::Invalid("only a cloud gives rows back".to_owned()))?;
        if let (Kind::Wishes, Some((device, _))) = (kind, keys.first()) {
            return Ok((vec![Row::Wishes(device.clone(), cloud.wishes(&caller.site, device).await?)], 1));
        }
        keys.truncate(FETCHED_MAX);
        let asked = keys.len();
        let mut batches = self.stored(kind, &caller.site).batches(keys);
        let mut rows = batches.next().await?;
        // The site must keep its own version of a day from which only this cloud has erased shifts.
        let forgotten = self.intake.receiver().forgotten(&caller.site);
        let is_touched = |day: &Packed| {
            forgotten
                .get(&day.machine)
                .is_some_and(|stone| millpond_plant::erasing::may_begin_by(day.date, stone.until))
        };
        rows.retain(|row| !matches!(row, Row::Day(day) if is_touched(day)));
        Ok((rows, asked - batches.keys.len()))
    }

    async fn store_descriptions(&self, site: &str, rows: Vec<Described>) -> Result<(), ApiError> {
        let rows = {
            let catalog = self.plane().site.rows.catalog();
            let known = catalog.of(site);
            let is_new = |row: &&Described| known.is_none_or(|known| !known.rows().contains_key(&row.subject));
            if known.map_or(0, |known| known.rows().len()) + rows.iter().filter(is_new).count() > OF_SITE_MAX {
                return Err(ApiError::TooLarge(format!("it keeps at most {OF_SITE_MAX} of one site")));
            }
            let received = |row| descriptions::Row::Described(Descriptions::received(known, site, row));
            Vec::from_iter(rows.into_iter().map(received))
        };
        if !rows.iter().all(descriptions::Row::is_valid) {
            return Err(ApiError::Invalid("one is too large, or has an invalid name".to_owned()));
        }
        self.plane().store_descriptions(rows).await
    }

    async fn store_wishes(&self, site: &str, device: String, wishes: Wishes) -> Result<(), ApiError> {
        check_name(&device).map_err(|invalid| ApiError::Invalid(invalid.to_string()))?;
        if let Some(problem) = self.plane().site.rows.wishes().problem_of(site, &device, &wishes) {
            return Err(ApiError::TooLarge(problem));
        }
        self.plane().store_wishes(&[wishes::Row::Wishes { site: site.to_owned(), device, wishes }]).await
    }

    /// For a format level at which a tombstone has no more than its time. The sender repeats those for which that is too little.
    async fn store_times_of_tombstones(&self, site: &str, mut entries: Vec<Entry>) -> Result<(), ApiError> {
        let mut is_enough = true;
        for entry in &mut entries {
            if let Entry::Forgotten(stone) = entry {
                is_enough &= !stone.needs_more_than_time();
                *stone = Tombstone::new(&stone.device, stone.until);
            }
        }
        self.store_corrections(site, entries, &Forgotten::default()).await?;
        let why = "it erases readings with a later time after `millpond upgrade --confirm`";
        if is_enough { Ok(()) } else { Err(ApiError::Invalid(why.to_owned())) }
    }

    /// Those of a forgotten device are stored as erased.
    async fn store_corrections(&self, site: &str, entries: Vec<Entry>, forgotten: &Forgotten) -> Result<(), ApiError> {
        if let Some(problem) = Corrections::problem_of(self.plane().site.rows.corrections().of(site), &entries) {
            return Err(ApiError::Invalid(problem));
        }
        let row = |entry: Entry| {
            let entry = match entry {
                Entry::Made(made) if forgotten.by_time().covers_correction(&made) => {
                    Entry::Erased { id: made.id.clone() }
                }
                Entry::Revised(row) if forgotten.by_time().covers_revision(&row) => {
                    Entry::Erased { id: row.id.clone() }
                }
                other => other,
            };
            correction::Row { site: site.to_owned(), entry }
        };
        let rows = entries.into_iter().map(row).collect();
        self.plane().receive_corrections(rows).await
    }
}
