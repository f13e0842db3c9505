//! A plant, as its users describe it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    description::{Location, Quoted, Scalar, Since},
    schema::template::Template,
    signal::Kind,
    time::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PlantSpec {
    /// Areas and lines.
    pub places: Vec<PlaceSpec>,
    /// What devices are called, where they stand, and what their values mean.
    pub machines: Vec<MachineSpec>,
    /// Metrics that the node computes from others of the same device, and stores with them.
    pub computed: Vec<ComputedSpec>,
    /// A configuration has them at its top.
    #[serde(skip)]
    pub streams: Vec<crate::stream::StreamSpec>,
    /// Working hours, in `ingest.time_zone`. Without any, each day is one shift.
    pub shifts: Vec<ShiftSpec>,
    /// Days on which no shift begins.
    pub holidays: Vec<HolidaySpec>,
    /// The reasons for stops from which operators choose.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<ReasonSpec>,
    /// Screens of the web console.
    pub dashboards: Vec<DashboardSpec>,
    /// Figures that the site sends by mail.
    pub reports: Vec<ReportSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaceSpec {
    /// Name of the place: letters, digits, `-` and `_`.
    pub name: String,
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// `line` or `area`. Default: `line`.
    #[serde(default)]
    pub kind: PlaceKind,
    /// The area that it is in. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The machine or line that sets its pace, and whose figures are those of the place. Default: unset, which adds up all
    /// machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead: Option<String>,
    /// The machine whose energy meter measures the whole place. Default: unset, which adds up all meters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub main_meter: Option<String>,
    /// Where it is. It holds for the machines in it. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
    /// Facts of your own that hold for the machines in it. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Scalar>,
    /// The day or time from which this edit holds, such as `2027-03-01`. Finished shifts since then are revised. Default: unset,
    /// which means from the present shift on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Its earlier names, whose figures it keeps. A rename sets it. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub formerly: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PlaceKind {
    #[default]
    Line,
    Area,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MachineSpec {
    /// Name of the device.
    pub name: String,
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Its line or area. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// Its device type, from which it gets its source and all keys that it does not set. `""` in the place of a metric says
    /// that it lacks one of its type. Default: the first type whose patterns match, without that one's source and topic.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub device_type: Option<String>,
    /// The values of the placeholders in its type, such as `address`. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Scalar>,
    /// The keys in which its source differs from that of its type. An item of a list such as `registers` replaces the one with its
    /// name, and `{ name = "oil", omit = true }` leaves that out. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Template>,
    /// Where it stands. Default: the location of its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<Location>,
    /// Facts of your own, such as `vendor`, by which queries, windows, rules and sinks select. Up to 64. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Scalar>,
    /// Names of receivers. Its alerts go to these, and to those with `every_device`. Default: empty, which leaves the choice
    /// to the receivers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub contacts: Vec<String>,
    /// What its metrics mean and how they are shown, by name. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, MetricLook>,
    /// The metric with its state: text, a code, a boolean, or a measurement such as its power. Default: unset, with which a
    /// machine that has a cycle runs while its `pieces` rise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// What the values of that metric mean. A key can be a range such as `100-199`, or a threshold such as `>5`.
    /// Default: `true` and words such as `running` and `fault` mean what they say, and
    /// other values mean idle.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub states: BTreeMap<String, StateSpec>,
    /// The counter of all pieces, scrap included. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pieces: Option<String>,
    /// The counter of scrap. Default: unset, which means that all pieces are good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrap: Option<String>,
    /// The reasons for scrap from which operators choose. Default: empty, which offers those of the last week.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scrap_reasons: Vec<String>,
    /// The counter of its energy meter, not a power. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub energy: Option<String>,
    /// What that meter counts: `Wh`, `kWh` or `MWh`. A meter needs it. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub energy_unit: Option<EnergyUnit>,
    /// The ideal time for one piece, such as `2.5s`. Default: unset, which means no performance and no OEE.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cycle: Option<Span>,
    /// The metric that names its product. Default: unset, which leaves the choice to operators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// The metric that names its order. Blanks and 0 mean none. Default: unset, which leaves orders to operators and programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<String>,
    /// The metric with the good pieces that this order asks for. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_quantity: Option<String>,
    /// The ideal time for one piece of each product. Other products get `cycle`, and are doubted. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cycles: BTreeMap<String, Span>,
    /// The pieces that one count of `pieces` stands for, as in a mold with several cavities. `cycle` is then the time for
    /// one count. Default: 1.
    #[schemars(range(min = 1))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_stroke: Option<u32>,
    /// The same for each product. Other products get `per_stroke`. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub per_stroke_of: BTreeMap<String, u32>,
    /// Without a `state`, the machine stands when its next piece is overdue by this time. From 1s to 1h. Default: two
    /// cycles, and at least 1m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_after: Option<Span>,
    /// As what the time counts in which it sends nothing, such as `planned_stop` for a machine that is switched off with its
    /// gateway. It must send some metric regularly while it is on. Default: unset, which means that data is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silence: Option<StateKind>,
    /// Shorter stops lower the performance instead of the availability. Up to 1h. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_stop: Option<Span>,
    /// The OEE that it should reach, in percent. It gives the target of pieces. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// How long its state and its counters hold without a new reading. The time after that is without data. From 1s to 7d.
    /// Default: unset, which follows how often they are sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_gap: Option<Span>,
    /// The day or time from which this edit holds, such as `2027-03-01`. Finished shifts since then are revised. Default: unset,
    /// which means from the present shift on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MetricLook {
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The unit that is shown. Values are not converted. Default: that of the device.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Digits after the decimal mark, up to 9. Default: six digits in all.
    #[schemars(range(max = 9))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decimals: Option<u8>,
    /// `measurement`, `state`, `counter`, `lifetime_counter`, `resetting_counter`, `net_counter`, `down_counter`, or for
    /// readings that add up `amount` and `amount_at_start`. Default: text, booleans and the machine's
    /// `state` are states, its `pieces`, `scrap` and `energy` are counters, and the rest are measurements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// The day or time from which the device has sent this `kind`, in UTC unless it has an offset. Before it, an amount was
    /// a counter, and a counter an amount. `1970-01-01` covers the past. Default: unset, with which queries read all times
    /// by this kind, and finished shifts keep the kind that they had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Since>,
    /// `text` or `number`: what digits in quotes are. Default: what its schema says, or else the node guesses.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub quoted: Option<Quoted>,
    /// How long a reading holds at most, from 1s to 400d. Default: unset, which follows how often it is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_gap: Option<Span>,
    /// How much a counter can rise in a second. A faster rise counts nothing, and is doubted. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<f64>,
    /// Its tiles mark a value below this. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub low: Option<f64>,
    /// Its tiles mark a value above this. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high: Option<f64>,
    /// The value that it should have. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
}

impl MetricLook {
    /// With the keys of `other` that it does not set.
    #[must_use]
    pub fn or(&self, other: &MetricLook) -> MetricLook {
        MetricLook {
            label: self.label.clone().or_else(|| other.label.clone()),
            unit: self.unit.clone().or_else(|| other.unit.clone()),
            decimals: self.decimals.or(other.decimals),
            kind: self.kind.or(other.kind),
            // A date belongs to its kind.
            from: self.from.or(other.from.filter(|_| self.kind.is_none())),
            quoted: self.quoted.or(other.quoted),
            max_gap: self.max_gap.or(other.max_gap),
            max_rate: self.max_rate.or(other.max_rate),
            low: self.low.or(other.low),
            high: self.high.or(other.high),
            target: self.target.or(other.target),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StateSpec {
    /// What people call it. Default: the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// `running`, `idle`, `planned_stop`, `fault`, `setup` or `no_data`.
    pub kind: StateKind,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StateKind {
    Running,
    #[default]
    Idle,
    PlannedStop,
    Fault,
    Setup,
    NoData,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReasonSpec {
    /// Name of the reason: letters, digits, `-` and `_`.
    pub name: String,
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// As what a stop with this reason counts, such as `setup` or `planned_stop`. Default: unset, which keeps its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<StateKind>,
    /// The areas, lines and machines whose operators are offered it. Default: empty, which means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// The day or time from which this edit holds, such as `2027-03-01`. Finished shifts since then are revised. Default: unset,
    /// which means from the present shift on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ComputedSpec {
    /// Name of the entry: letters, digits, `-` and `_`.
    pub name: String,
    /// Name of the new metric. Default: that of the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Its devices; `*` stands for any run of characters.
    pub devices: Vec<String>,
    /// A CEL expression over the last values of a device, such as `voltage * current`.
    pub expr: String,
    /// Its unit, such as `W`. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
}

impl ComputedSpec {
    pub fn metric(&self) -> &str {
        self.metric.as_ref().unwrap_or(&self.name)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShiftSpec {
    /// Name of the shift: letters, digits, `-` and `_`.
    pub name: String,
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The days on which it begins, from `mon` to `sun`. Default: empty, which means all.
    #[serde(default)]
    pub days: Vec<Weekday>,
    /// Start and end, such as `06:00-14:00` or `22:00-06:00`.
    pub hours: String,
    /// Its breaks, such as `09:00-09:15`. Default: empty.
    #[serde(default)]
    pub breaks: Vec<String>,
    /// The areas, lines and machines that work it. The nearest place with shifts gives a machine its calendar. Default: empty,
    /// which means the site.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Makes it an extra shift on these days only, such as `2027-03-06`, also on holidays. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dates: Vec<String>,
    /// The day or time from which this edit holds, such as `2027-03-01`. Finished shifts since then are revised. Default: unset,
    /// which means from the present shift on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Weekday {
    #[default]
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HolidaySpec {
    /// Name of the holiday: letters, digits, `-` and `_`.
    pub name: String,
    /// Its first day, such as `2027-12-24`.
    pub first: String,
    /// Its last day. Default: the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<String>,
    /// The areas, lines and machines that rest. Default: empty, which means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// The day or time from which this edit holds, such as `2027-03-01`. Finished shifts since then are revised. Default: unset,
    /// which means from the present shift on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DashboardSpec {
    /// Name of the dashboard. With the name of a place or machine, it replaces the one that this has by default.
    pub name: String,
    /// What people call it. Default: its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// At most 100, which fill a grid of 12 columns in their order. Default: empty.
    #[serde(default)]
    pub tiles: Vec<TileSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TileSpec {
    /// `value`, `chart`, `timeline`, `bars`, `table` or `alerts`.
    pub kind: TileKind,
    /// Its heading. Default: what it shows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The device of a value, a chart or a timeline. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// The metric of that device. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Up to 7 further metrics of a chart. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more: Vec<TileSeries>,
    /// The area, line or machine that a tile without a device shows. Default: the whole site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// What bars, or a value without a device, show. Default: `oee`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub figure: Option<Figure>,
    /// A bar for each `shift`, `day`, `week` or `month`. Default: `shift`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<Every>,
    /// How far it looks back. Default: 1h for a chart, 8h for a timeline, 7d for bars.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<Span>,
    /// The value that it should show. Ratios are in percent. Default: that of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<f64>,
    /// A value below this is marked. Default: that of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub low: Option<f64>,
    /// A value above this is marked. Default: that of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high: Option<f64>,
    /// In columns, from 1 to 12. Default: 3.
    #[schemars(range(min = 1, max = 12))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub width: Option<u8>,
    /// In rows, from 1 to 8. Default: 1.
    #[schemars(range(min = 1, max = 8))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub height: Option<u8>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TileSeries {
    /// Its device.
    pub device: String,
    /// The metric of that device.
    pub metric: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TileKind {
    #[default]
    Value,
    Chart,
    Timeline,
    Bars,
    Table,
    Alerts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    #[default]
    Oee,
    Availability,
    Performance,
    Quality,
    Pieces,
    Scrap,
    EnergyTotalKwh,
    EnergyIdleKwh,
    KwhPerPiece,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Every {
    #[default]
    Shift,
    Day,
    Week,
    Month,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportSpec {
    /// Name of the report: letters, digits, `-` and `_`.
    pub name: String,
    /// Name of the receiver of mails whose server and addresses it uses.
    pub receiver: String,
    /// It is sent after each `shift`, `day`, `week` or `month`. Default: `shift`.
    #[serde(default)]
    pub every: Every,
    /// The area, line or machine that it is about. Default: the whole site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// How long it waits for late events and for the reasons of stops, up to 1d. Default: 5m.
    #[serde(default = "Span::seconds::<300>")]
    pub after: Span,
    /// Writes numbers with a decimal comma, and separates the columns of its table by semicolons. Default: false.
    #[serde(default)]
    pub decimal_comma: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum EnergyUnit {
    #[serde(rename = "Wh")]
    WattHours,
    #[serde(rename = "kWh")]
    KilowattHours,
    #[serde(rename = "MWh")]
    MegawattHours,
}

impl EnergyUnit {
    pub fn name(self) -> &'static str {
        match self {
            EnergyUnit::WattHours => "Wh",
            EnergyUnit::KilowattHours => "kWh",
            EnergyUnit::MegawattHours => "MWh",
        }
    }

    pub fn in_kwh(self) -> f64 {
        match self {
            EnergyUnit::WattHours => 0.001,
            EnergyUnit::KilowattHours => 1.0,
            EnergyUnit::MegawattHours => 1000.0,
        }
    }
}
