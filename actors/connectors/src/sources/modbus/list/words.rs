//! How manufacturers write titles, types, addresses and units.

use millpond_payload::tables::plain;

use crate::sources::modbus::RegisterTable::{self, *};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Column {
    Name,
    Address,
    Type,
    Scale,
    Divisor,
    /// Some manufacturers multiply by it, and others divide.
    Factor,
    /// Powers of ten, or the names of registers that hold them.
    Exponent,
    Decimals,
    Offset,
    Unit,
    Length,
    Bytes,
    Bit,
    Order,
    Signed,
    Table,
    Ignore,
}

/// For each column, the most specific first.
pub const TITLES: [(Column, &str); 16] = [
    (
        Column::Name,
        "name tagname pointname variablename registername signalname parametername parameter tag variable signal point \
        label item bezeichnung description beschreibung",
    ),
    (
        Column::Address,
        "address registeraddress modbusaddress startaddress addressdec decaddress addr adresse register registernumber \
        registerno modbusregister startregister reg addresshex hexaddress",
    ),
    (Column::Type, "datatype datentyp type typ dataformat format"),
    (Column::Scale, "scale multiplier resolution auflösung"),
    (Column::Divisor, "divisor divider teiler"),
    (Column::Factor, "scalefactor scalingfactor scaling factor faktor gain ratio coefficient skalierung sf"),
    (Column::Exponent, "exponent"),
    (Column::Decimals, "decimals decimalplaces nachkommastellen"),
    (Column::Offset, "offset"),
    (Column::Unit, "unit units engunits engineeringunits uom einheit"),
    (Column::Length, "length len size words registers quantity count numberofregisters länge anzahl"),
    (Column::Bytes, "bytes lengthbytes sizebytes"),
    (Column::Bit, "bit bitnumber"),
    (Column::Order, "order byteorder wordorder endianness"),
    (Column::Signed, "signed sign"),
    (Column::Table, "table registertype function functioncode fc"),
];

/// Parts of the titles of columns that change values.
const WEIGHTY: &str = "scal factor faktor gain multipl divi resol formula conver coeff precis endian swap";

/// With their numbers of registers.
const TYPES: [(&str, u16, &str); 9] = [
    ("u16", 1, "uint16 int16u unsigned16 word ushort unsignedshort enum16 bitfield16 acc16"),
    ("i16", 1, "int16 s16 sint16 int16s signed16 short sunssf"),
    ("u32", 2, "uint32 int32u unsigned32 udint dword ulong unsignedlong acc32 enum32 bitfield32"),
    ("i32", 2, "int32 s32 sint32 int32s signed32 dint long"),
    ("u64", 4, "uint64 int64u unsigned64 ulint qword acc64"),
    ("i64", 4, "int64 s64 sint64 signed64 lint llong"),
    ("f32", 2, "float32 float real single ieee754 floatingpoint"),
    ("f64", 4, "float64 double lreal"),
    ("text", 0, "string str ascii utf8 char"),
];
/// Types whose width depends on the number of registers.
const UNSIGNED: &str = "uint unsigned unsignedint unsignedinteger bool boolean bit enum bitfield bitmap";
const SIGNED: &str = "int integer signed signedint signedinteger";
const ORDERS: [(&str, &str); 4] =
    [("abcd", "abcd be bigendian"), ("cdab", "cdab sw swapped"), ("badc", "badc sb"), ("dcba", "dcba le")];

/// Whether it is the title of the number of registers.
pub fn is_count(word: &str) -> bool {
    is_in(word, "totalregisters numberofregisters registercount anzahlregister")
}

fn is_in(word: &str, words: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

pub fn changes_values(title: &str) -> bool {
    WEIGHTY.split(' ').any(|part| title.contains(part))
}

pub fn metric(title: &str) -> String {
    Vec::from_iter(title.to_lowercase().split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())).join("_")
}

pub fn order(text: &str) -> Option<&'static str> {
    ORDERS.iter().find(|(_, words)| is_in(&plain(text), words)).map(|(order, _)| *order)
}

pub fn table(text: &str) -> Option<RegisterTable> {
    let first = plain(text.split(['/', ',']).next()?);
    Some(match first.trim_start_matches("fc").trim_start_matches(['0', 'x']).trim_end_matches(['s', 'h']) {
        "3" | "4x" | "hr" | "holding" | "holdingregister" => Holding,
        "4" | "3x" | "ir" | "input" | "inputregister" => Input,
        "1" | "coil" => Coil,
        "2" | "1x" | "discrete" | "discreteinput" => Discrete,
        _ => return None,
    })
}

pub struct Type {
    pub name: &'static str,
    pub width: u16,
    pub order: Option<&'static str>,
}

/// `width` is the number of registers, if the list has it.
pub fn value_type(text: &str, width: Option<u16>) -> Result<Type, String> {
    let word = plain(text);
    let bits = ["16", "32", "64"].into_iter().find(|bits| word.contains(&format!("{bits}bit")));
    let word = bits.map_or(word.clone(), |bits| word.replace(&format!("{bits}bit"), ""));
    let width = bits.and_then(|bits| bits.parse::<u16>().ok()).map(|bits| bits / 16).or(width);
    let find = |word: &str| {
        let sign = if is_in(word, SIGNED) {
            "i"
        } else if word.is_empty() || is_in(word, UNSIGNED) {
            "u"
        } else {
            ""
        };
        let word =
            if sign.is_empty() { word.to_owned() } else { format!("{sign}{}", 16 * u32::from(width.unwrap_or(1))) };
        TYPES.iter().find(|(name, _, words)| *name == word || is_in(&word, words))
    };
    let letters = word.trim_end_matches(|c: char| c.is_ascii_digit());
    if find(&word).or(find(letters)).is_some_and(|(name, ..)| *name == "text") {
        let width = width.or(word[letters.len()..].parse().ok().filter(|_| word != "utf8"));
        return Ok(Type { name: "text", width: width.ok_or("the text has no length")?, order: None });
    }
    let ordered = || (1..word.len()).find_map(|at| Some((find(word.get(..at)?)?, Some(order(&word[at..])?))));
    let found = find(&word).map(|found| (found, None)).or_else(ordered);
    let (&(name, own, _), order) = found.ok_or(format!("{text:?} is not a known type of this length"))?;
    match width.filter(|width| *width != own) {
        Some(width) => {
            Err(format!("{text:?} takes {own} registers, not {width}; if these are bytes, use --column bytes=TITLE"))
        }
        None => Ok(Type { name, width: own, order }),
    }
}

#[derive(Clone, Copy, Debug, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Numbering {
    /// From 0, as in the requests; usual for hexadecimal addresses
    Zero,
    /// From 1
    One,
    /// 40001 is the first holding register, and 30001 the first input register
    Prefixed,
}

pub struct Place {
    pub table: Option<RegisterTable>,
    pub address: u16,
    pub width: Option<u16>,
    pub bit: Option<u16>,
}

/// `40101`, `0x1F`, `63-64`, `40010.3`.
pub fn place(text: &str, numbering: Numbering, is_hex: bool) -> Option<Place> {
    let text = text.to_lowercase().replace(' ', "").replace("..", "-");
    let (range, bit) = text.split_once(['.', ':']).map_or((&*text, None), |(range, bit)| (range, Some(bit)));
    // More digits follow a separator of thousands.
    let bit = bit.map(|bit| bit.parse().ok().filter(|_| bit.len() < 3).ok_or(())).transpose().ok()?;
    let ends = range.split(['-', '–', '~']).map(|end| address(end, numbering, is_hex));
    match ends.collect::<Option<Vec<_>>>()?[..] {
        [(table, address)] => Some(Place { table, address, width: None, bit }),
        [(table, address), (_, last)] => {
            Some(Place { table, address, width: Some(last.checked_sub(address)?.checked_add(1)?), bit })
        }
        _ => None,
    }
}

fn address(text: &str, numbering: Numbering, is_hex: bool) -> Option<(Option<RegisterTable>, u16)> {
    let hex = text.strip_prefix("0x").or(text.strip_suffix('h')).or(is_hex.then_some(text));
    let number = hex.map_or(text.parse(), |digits| u32::from_str_radix(digits, 16)).ok()?;
    let (table, address) = match numbering {
        Numbering::Zero => (None, number),
        Numbering::One => (None, number.checked_sub(1)?),
        Numbering::Prefixed => {
            let size = if text.len() == 6 { 100_000 } else { 10_000 };
            let table =
                *[Some(Coil), Some(Discrete), None, Some(Input), Some(Holding)].get((number / size) as usize)?;
            (Some(table.filter(|_| hex.is_none())?), (number % size).checked_sub(1)?)
        }
    };
    Some((table, address.try_into().ok()?))
}

/// The size of a step and its unit, from `0.1V`, `1/10 °C`, `x0.01`, `10^-2` or `V/10`. `None` for `V*10`, which has
/// two meanings.
pub fn step(text: &str) -> Option<(Option<f64>, &str)> {
    fn number(text: &str) -> Option<(f64, &str)> {
        let (digits, rest) =
            text.split_at(text.find(|c: char| !c.is_ascii_digit() && !".,-".contains(c)).unwrap_or(text.len()));
        Some((digits.replace(',', ".").parse().ok()?, rest.trim()))
    }
    let bare = text.trim_start_matches(['x', '×', '*', ' ']);
    let Some((first, rest)) = number(bare) else {
        let Some((at, sign)) = text.rmatch_indices(['/', '÷', '*', '×', 'x']).next() else {
            return Some((None, text));
        };
        return match number(text[at + sign.len()..].trim()) {
            Some((by, "")) if "/÷".contains(sign) => Some((Some(1.0 / by), text[..at].trim())),
            Some((by, "")) => (by <= 1.0).then(|| (Some(by), text[..at].trim())),
            _ => Some((None, text)),
        };
    };
    Some(match (rest.chars().next(), rest.get(1..).and_then(number)) {
        (Some('/'), Some((by, unit))) => (Some(first / by), unit),
        (Some('/'), None) if first == 1.0 => (None, text),
        (Some('^'), Some((power, unit))) => (Some(first.powi(power as i32)), unit),
        _ => (Some(first), rest),
    })
}
