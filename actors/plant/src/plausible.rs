//! Whether an entry is probably a slip. A person is asked, and decides: nothing is refused here.

use millpond_core::{plant::MachineSpec, time::Span};
use schemars::JsonSchema;
use serde::Serialize;

/// One entry with more scrap than this share of the shift's pieces is unusual, unless it has only a few.
const SCRAP_SHARE_MAX: f64 = 0.1;
const FEW_PIECES: f64 = 10.0;
/// The same scrap again within this time may be one that someone has already entered.
pub const REPEAT_WITHIN: Span = Span::from_secs(300);
const ORDER_DAYS_MAX: f64 = 30.0;
const DAY: Span = Span::from_secs(86_400);

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "EntryQuestion")]
pub struct Question {
    pub kind: QuestionKind,
    /// The figure that its kind names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<f64>,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum QuestionKind {
    /// The shift would have more scrap than its `number` of pieces.
    MoreThanShift,
    /// The order would have more scrap in this shift than its `number` of pieces.
    MoreThanOrder,
    /// It is more than a tenth of the shift's `number` of pieces.
    LargeShare,
    /// The same `number` of scrap has been entered within five minutes.
    Repeated,
    OutsideShifts,
    /// Its time is a `number` of days away.
    FarAway,
    /// The product is not among the machine's `cycles`.
    UnknownProduct,
    /// The order had another product.
    OtherProduct,
    /// The quantity takes a `number` of days at the ideal cycle.
    LongOrder,
    /// The order already has a `number` of good pieces, which reaches its quantity.
    AlreadyMade,
    /// The figures to compare it with could not be read.
    Unchecked,
}

/// The counts of a machine, without the entry in question.
#[derive(Clone, Copy, Debug)]
pub struct Made {
    pub pieces: f64,
    pub scrap: f64,
}

impl Question {
    pub fn new(kind: QuestionKind, message: String) -> Question {
        Question { kind, number: None, message }
    }

    fn with(kind: QuestionKind, number: f64, message: String) -> Question {
        Question { kind, number: Some(number), message }
    }
}

/// `shift` is `None` outside all shifts. `order` is its part with the order of that time.
pub fn of_scrap(pieces: f64, shift: Option<Made>, order: Option<Made>) -> Option<Question> {
    let Some(shift) = shift else {
        let message = "the time is outside all shifts, so this scrap lowers no OEE".to_owned();
        return Some(Question::new(QuestionKind::OutsideShifts, message));
    };
    let exceeds = |made: &Made| made.scrap + pieces > made.pieces;
    let made = shift.pieces.round();
    if exceeds(&shift) {
        let message = format!("the shift would have more scrap than its {made} pieces");
        return Some(Question::with(QuestionKind::MoreThanShift, made, message));
    }
    if let Some(made) = order.filter(exceeds).map(|order| order.pieces.round()) {
        let message = format!("the order would have more scrap than its {made} pieces of this shift");
        return Some(Question::with(QuestionKind::MoreThanOrder, made, message));
    }
    if pieces > FEW_PIECES && pieces > SCRAP_SHARE_MAX * shift.pieces {
        let message = format!("this is more than a tenth of the shift's {made} pieces");
        return Some(Question::with(QuestionKind::LargeShare, made, message));
    }
    None
}

/// `nearby` has the pieces of the other entries within [`REPEAT_WITHIN`].
pub fn of_repeat(pieces: f64, nearby: &[f64]) -> Option<Question> {
    let message = format!("{pieces} pieces of scrap have already been entered within five minutes");
    (pieces >= FEW_PIECES && nearby.contains(&pieces)).then(|| Question::with(QuestionKind::Repeated, pieces, message))
}

/// `distance` is that from now, or from the time that the entry had.
pub fn of_time(distance: Span) -> Option<Question> {
    let days = distance.as_secs_f64().abs() / DAY.as_secs_f64();
    let message = format!("the time is {days:.0} days away");
    (days > 1.0).then(|| Question::with(QuestionKind::FarAway, days.round(), message))
}

pub fn of_product(machine: &MachineSpec, product: &str) -> Option<Question> {
    let is_unknown = !product.is_empty() && !machine.cycles.is_empty() && !machine.cycles.contains_key(product);
    let message = format!("the machine has no cycle for the product `{product}`");
    is_unknown.then(|| Question::new(QuestionKind::UnknownProduct, message))
}

/// `earlier` is the product that the order has had so far.
pub fn of_resumed(product: &str, earlier: Option<&str>) -> Option<Question> {
    let earlier = earlier.filter(|earlier| !product.is_empty() && *earlier != product)?;
    Some(Question::new(QuestionKind::OtherProduct, format!("the order had the product `{earlier}`")))
}

/// `good` is what the machine has made for the order so far.
pub fn of_quantity(machine: &MachineSpec, product: &str, quantity: f64, good: f64) -> Option<Question> {
    if good >= quantity {
        let message = format!("the order already has {good:.0} good pieces");
        return Some(Question::with(QuestionKind::AlreadyMade, good.round(), message));
    }
    let cycle_s = machine.cycle_of(product)?.as_secs_f64() / machine.pieces_per_stroke(product);
    let days = quantity * cycle_s / DAY.as_secs_f64();
    let message = format!("the quantity takes {days:.0} days without a stop");
    (days > ORDER_DAYS_MAX).then(|| Question::with(QuestionKind::LongOrder, days.round(), message))
}

#[cfg(test)]
mod tests {
    use super::{QuestionKind::*, *};

    fn kind(question: Option<Question>) -> Option<QuestionKind> {
        question.map(|question| question.kind)
    }

    fn press() -> MachineSpec {
        toml::from_str("name = 'press'\ncycles = { cup = '10s' }\nper_stroke = 2").unwrap()
    }

    #[test]
    fn scrap_is_compared_with_the_pieces_of_its_shift() {
        let of = |pieces, scrap| kind(of_scrap(pieces, Some(Made { pieces: 8892.0, scrap }), None));
        assert_eq!([of(50.0, 0.0), of(889.0, 0.0), of(5000.0, 0.0)], [None, None, Some(LargeShare)]);
        assert_eq!([of(50_000.0, 0.0), of(50.0, 8850.0)], [Some(MoreThanShift); 2]);
    }

    #[test]
    fn a_few_pieces_early_in_a_shift_are_not_questioned() {
        assert_eq!(of_scrap(8.0, Some(Made { pieces: 20.0, scrap: 0.0 }), None), None);
    }

    #[test]
    fn scrap_that_lands_in_the_next_order_or_in_no_shift_is_questioned() {
        let made = |pieces| Some(Made { pieces, scrap: 0.0 });
        assert_eq!(kind(of_scrap(40.0, made(8892.0), made(3.0))), Some(MoreThanOrder));
        assert_eq!(kind(of_scrap(40.0, None, None)), Some(OutsideShifts));
    }

    #[test]
    fn only_a_larger_amount_is_taken_for_a_repeat() {
        assert_eq!([1.0, 12.0, 13.0].map(|pieces| kind(of_repeat(pieces, &[1.0, 12.0]))), [None, Some(Repeated), None]);
    }

    #[test]
    fn a_quantity_is_compared_with_the_cycle_and_the_progress() {
        let of = |quantity, good| of_quantity(&press(), "cup", quantity, good).map(|of| (of.kind, of.number));
        assert_eq!(of(5000.0, 4999.0), None);
        assert_eq!(of(50.0, 800.0), Some((AlreadyMade, Some(800.0))));
        assert_eq!(of(5_000_000.0, 0.0), Some((LongOrder, Some(289.0))));
    }

    #[test]
    fn a_product_is_compared_with_the_list_and_with_its_order() {
        assert_eq!(["cup", "", "cpu"].map(|name| kind(of_product(&press(), name))), [None, None, Some(UnknownProduct)]);
        assert_eq!(["cup", "lid"].map(|name| kind(of_resumed(name, Some("cup")))), [None, Some(OtherProduct)]);
    }

    #[test]
    fn a_time_on_another_day_is_questioned() {
        assert_eq!([8, -72].map(|hours| kind(of_time(Span::from_secs(hours * 3600)))), [None, Some(FarAway)]);
    }
}
