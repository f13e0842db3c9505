//! The table `corrections`. A site has one part.

use millpond_api::corrections::Correction;
use millpond_core::{ids::device_hash, plant::clock::Date, time::Timestamp};
use millpond_query::{
    tables::{Part, Row, Table},
    warnings::Listed,
};

use super::{Site, text};

pub(super) fn parts(site: &Site<'_>) -> Listed<Part> {
    let has_any = site.node.plane.site.rows.corrections().of(site.stored_as).version() > 0;
    let part = || site.part(String::new(), Date::default(), device_hash(&format!("{:?}", rows(site).items)));
    Listed::complete(Vec::from_iter(has_any.then(part)))
}

pub(super) fn rows(site: &Site<'_>) -> Listed<Row> {
    let books = site.node.plane.site.rows.corrections();
    let book = books.of(site.stored_as);
    let mut all = Vec::from_iter(book.all().map(|(made, undone)| Correction::of(book, site.name, made, undone)));
    all.sort_by(|a, b| (a.order, &a.id).cmp(&(b.order, &b.id)));
    let row = |of: Correction| {
        Table::Corrections.definition().row([
            ("site", site.name.into()),
            ("id", of.id.into()),
            ("action", of.action.into()),
            ("device", of.device_id.into()),
            ("metric", of.metric.into()),
            ("start_time", of.start.map(Timestamp::from_millis).into()),
            ("end_time", Timestamp::from_millis(of.end).into()),
            ("factor", of.factor.into()),
            ("addend", of.offset.into()),
            ("amount", of.amount.into()),
            ("replaced_values", of.values.map(|count| count as i64).into()),
            ("new_name", of.to.into()),
            ("made_time", Timestamp::from_millis(of.made.at).into()),
            ("made_by", text(&of.made.by)),
            ("reason", text(&of.made.reason)),
            ("undone_time", of.undone.as_ref().map(|undone| Timestamp::from_millis(undone.at)).into()),
            ("undone_by", of.undone.map(|undone| undone.by).into()),
        ])
    };
    Listed::complete(all.into_iter().map(row).collect())
}
