//! What is known of an event besides its time and its values.
//!
//! Blocks, segments and the archive store the marks of an event as one number:
//!
//! ```text
//! bits 0-1   the quality: 0 good, 1 uncertain, 2 bad
//!      2     the node has repeated a value that its device sends only on change
//!      3     the event has the time of receipt; only for events with a sequence number, or with bit 4
//!      4     the node has replaced the time that the device sent
//!      5-6   whether the gate may replace the time; never stored
//!      7-63  with bit 4: the time that the device sent, in µs since 1970
//! ```
//!
//! All but the quality need [`Level::MARKS`](crate::level::Level::MARKS).

use crate::{time::Timestamp, value::Quality};

const QUALITY: i64 = 0b11;
const REPEAT: i64 = 1 << 2;
const RECEIPT: i64 = 1 << 3;
const REDATED: i64 = 1 << 4;
const ZONELESS: i64 = 1 << 5;
const FIXED: i64 = 1 << 6;
const TIME_SHIFT: u32 = 7;
const FLAGS: i64 = (1 << TIME_SHIFT) - 1;
const MICROSECOND_NS: i64 = 1000;

/// The marks of an event. The default is a good one, which its device has measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Marks(i64);

impl Marks {
    pub const NONE: Marks = Marks(0);

    /// `None` for a number that no node writes.
    #[inline]
    pub fn from_code(code: i64) -> Option<Marks> {
        (code & QUALITY != QUALITY).then_some(Marks(code))
    }

    pub fn code(self) -> i64 {
        self.0
    }

    #[inline]
    pub fn quality(self) -> Quality {
        match self.0 & QUALITY {
            0 => Quality::Good,
            1 => Quality::Uncertain,
            _ => Quality::Bad,
        }
    }

    #[must_use]
    pub fn with_quality(self, quality: Quality) -> Marks {
        Marks(self.0 & !QUALITY | quality as i64)
    }

    /// Whether the value was not measured again. It still holds, but it is no reading for counts, sums and amounts.
    #[inline]
    pub fn is_repeat(self) -> bool {
        self.0 & REPEAT != 0
    }

    #[must_use]
    pub fn repeated(self) -> Marks {
        Marks(self.0 | REPEAT)
    }

    /// Whether a resend of the event would get another time.
    pub fn has_time_of_receipt(self) -> bool {
        self.0 & RECEIPT != 0
    }

    #[must_use]
    pub fn with_time_of_receipt(self) -> Marks {
        Marks(self.0 | RECEIPT)
    }

    #[inline]
    pub fn is_redated(self) -> bool {
        self.0 & REDATED != 0
    }

    /// The time that the device sent, if the node has replaced it.
    pub fn sent_time(self) -> Option<Timestamp> {
        self.is_redated().then(|| Timestamp((self.0 >> TIME_SHIFT).saturating_mul(MICROSECOND_NS)))
    }

    #[must_use]
    pub fn redated_from(self, sent: Timestamp) -> Marks {
        Marks(self.0 & FLAGS | REDATED | sent.0.div_euclid(MICROSECOND_NS) << TIME_SHIFT)
    }

    /// Whether the time is a local one that was read as UTC, because no zone is known.
    pub fn is_zoneless(self) -> bool {
        self.0 & ZONELESS != 0
    }

    #[must_use]
    pub fn zoneless(self) -> Marks {
        Marks(self.0 | ZONELESS)
    }

    /// Whether the event is a record of the past, which is rejected rather than redated.
    pub fn has_fixed_time(self) -> bool {
        self.0 & FIXED != 0
    }

    #[must_use]
    pub fn with_fixed_time(self) -> Marks {
        Marks(self.0 | FIXED)
    }

    /// Without those that only the gate reads.
    #[must_use]
    pub fn stored(self) -> Marks {
        Marks(self.0 & !(ZONELESS | FIXED))
    }

    /// Those that stay when no resend can come any more.
    #[must_use]
    pub fn archived(self) -> Marks {
        Marks(self.0 & !RECEIPT)
    }

    /// Those that matter to the readers of a single metric.
    #[must_use]
    pub fn of_reading(self) -> Marks {
        Marks(self.0 & (QUALITY | REPEAT | REDATED))
    }

    /// Those that the level before [`Level::MARKS`](crate::level::Level::MARKS) has.
    #[must_use]
    pub fn only_quality(self) -> Marks {
        Marks(self.0 & QUALITY)
    }
}

impl From<Quality> for Marks {
    fn from(quality: Quality) -> Marks {
        Marks(quality as i64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_quality_alone_has_the_code_that_earlier_releases_read() {
        let codes = [Quality::Good, Quality::Uncertain, Quality::Bad].map(|quality| Marks::from(quality).code());
        assert_eq!(codes, [0, 1, 2]);
        assert_eq!(Marks::from_code(3), None);
    }

    proptest! {
        #[test]
        fn a_sent_time_keeps_its_microseconds_and_changes_no_other_mark(micros in i64::MIN / 1000..i64::MAX / 1000) {
            let sent = Timestamp(micros * 1000);
            let marks = Marks::from(Quality::Uncertain).repeated().redated_from(Timestamp(-1)).redated_from(sent);
            let read = Marks::from_code(marks.code()).unwrap();
            prop_assert_eq!((read.sent_time(), read.quality(), read.is_repeat()), (Some(sent), Quality::Uncertain, true));
            prop_assert!(!read.has_time_of_receipt() && !read.is_zoneless() && !read.has_fixed_time());
        }
    }
}
