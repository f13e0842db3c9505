//! The encoded items of one delivery.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    record::Class,
    time::{Span, Timestamp},
};

use super::{format::Encode, item::Item};

/// A delivery fails when it is slower than this, in bytes per second.
const RATE_MIN: usize = 4096;

#[derive(Default)]
pub struct Load<B = Bytes> {
    /// All bodies, one after another.
    pub bodies: B,
    texts: String,
    entries: Vec<Entry>,
    pub records: u64,
}

struct Entry {
    body: Range<usize>,
    /// The bounds of key and device in `texts`.
    texts: [usize; 3],
    site: Arc<str>,
    class: Class,
    time: Timestamp,
}

pub struct Message<'a> {
    pub key: &'a str,
    pub device: &'a str,
    pub site: &'a str,
    pub class: Class,
    pub time: Timestamp,
    pub body: Bytes,
}

impl Load<Vec<u8>> {
    /// Adds nothing if the format can express nothing of the item.
    pub fn add(&mut self, item: &Item<'_>, encode: Encode) {
        let (start, first) = (self.bodies.len(), self.texts.len());
        encode(item, &mut self.bodies);
        if self.bodies.len() > start {
            self.texts.extend([item.key, item.device]);
            let same = self.entries.last().filter(|last| *last.site == *item.site);
            let site = same.map_or_else(|| item.site.into(), |last| last.site.clone());
            let (body, texts) = (start..self.bodies.len(), [first, first + item.key.len(), self.texts.len()]);
            self.entries.push(Entry { body, texts, site, class: item.class, time: item.time });
        }
    }

    pub fn finish(self) -> Load {
        Load { bodies: self.bodies.into(), texts: self.texts, entries: self.entries, records: self.records }
    }
}

impl<B> Load<B> {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

impl Load {
    pub fn message(&self, at: usize) -> Message<'_> {
        let Entry { ref body, texts: [key, device, end], ref site, class, time } = self.entries[at];
        let body = self.bodies.slice(body.clone());
        Message { key: &self.texts[key..device], device: &self.texts[device..end], site, class, time, body }
    }

    pub fn messages(&self) -> impl Iterator<Item = Message<'_>> {
        (0..self.len()).map(|at| self.message(at))
    }

    /// The bodies of at least one item.
    pub fn bodies_of(&self, items: &Range<usize>) -> Bytes {
        self.bodies.slice(self.entries[items.start].body.start..self.entries[items.end - 1].body.end)
    }

    /// How long its delivery may take.
    pub fn timeout(&self) -> Span {
        Span::from_secs(30 + (self.bodies.len() / RATE_MIN) as i64)
    }
}

impl Message<'_> {
    /// Fills in the placeholders. In their values, characters that are not `allowed` become `_`.
    pub fn topic(&self, mut template: &str, allowed: fn(char) -> bool) -> String {
        let mut topic = String::with_capacity(template.len() + 32);
        while let Some((before, rest)) = template.split_once('{')
            && let Some((name, after)) = rest.split_once('}')
        {
            let value = match name {
                "site" => self.site,
                "class" => self.class.name(),
                _ if self.device.is_empty() => "_",
                _ => self.device,
            };
            topic.push_str(before);
            topic.extend(value.chars().map(|c| if allowed(c) { c } else { '_' }));
            template = after;
        }
        topic + template
    }
}
