//! Determines the role of each column of a table from its header, its cells and the user's options.
//!
//! There are two forms. A *wide* table has a column for each metric, and a row is an event. A *long* one has a column with the names of the
//! metrics and one with their values, and a row is one value.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::value::Quality;
use millpond_payload::tables::{Cell, Looks, Problem, Row, Times, plain};

mod words;

use words::Word;

/// What a column means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    Device,
    /// With `Date`, a time of day.
    Time,
    Date,
    /// Milliseconds that are added to the time.
    Millis,
    /// The metric's name, in a long table.
    Metric,
    /// The metric's value, in a long table.
    Value,
    Quality,
    /// The unit of the value, in a long table.
    Unit,
    /// A metric of this name, in a wide table.
    Named(String),
    /// Ignored, for this reason.
    Out(&'static str),
}

impl Role {
    pub const IGNORED: Role = Role::Out("by --columns");
}

/// What the user says about a table.
#[derive(Clone, Copy, Default)]
pub struct Asked<'a> {
    pub columns: Option<&'a str>,
    /// For all rows.
    pub device: Option<&'a str>,
    pub split_by: &'a [String],
}

/// The columns of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Columns {
    pub roles: Vec<Role>,
    /// Names of the columns in the file, where it has a header.
    pub header: Vec<String>,
    /// The maximum number of columns in a row, if a header defines it.
    pub width: Option<usize>,
    /// Rows above the first event.
    pub above: usize,
    /// The columns whose cells are appended to the names of the metrics.
    pub splits: Vec<usize>,
}

/// Rows among which the first event is searched.
const ABOVE_MAX: usize = 100;
/// The number of rows from which a column's content is inferred.
const ROWS_SEEN: usize = 20;
const NAME_THEM: &str =
    "name the columns, for example --columns time=Zeit,device=Machine or --columns device,time,temperature,-";

impl Columns {
    pub fn find(rows: &[&Row], Asked { columns: wanted, device, split_by }: Asked<'_>) -> Result<Columns, Problem> {
        if rows.is_empty() {
            return Err(Problem::new(
                "the file has no rows",
                "is it the right file? A failed export leaves an empty one",
            ));
        }
        let wanted = wanted.map(Wanted::parse).transpose()?.unwrap_or_default();
        let (header, above) = match &wanted {
            Wanted::Positions(roles) => first_event(rows, roles)?,
            Wanted::Names(names) => header_of(rows, names)?,
        };
        let data = &rows[above..];
        let names: Vec<String> =
            header.map(|row| row.cells.iter().map(|cell| one_line(&cell.to_string())).collect()).unwrap_or_default();
        let width = data.iter().take(ROWS_SEEN).map(|row| row.width()).max().unwrap_or(0).max(names.len());
        let listed = if let Wanted::Positions(roles) = &wanted { roles.len() } else { 0 };
        let seen = Seen { data, names: &names };
        let splits = split_by.iter().map(|column| seen.position(column, width)).collect::<Result<Vec<_>, _>>()?;
        let mut roles = match wanted {
            Wanted::Positions(mut roles) => {
                roles.resize(width.max(roles.len()), Role::Out("not in --columns"));
                // In a wide table it is a metric.
                if roles.contains(&Role::Metric)
                    && let Some(at) = roles.iter().position(|role| *role == Role::Named("unit".to_owned()))
                {
                    roles[at] = Role::Unit;
                }
                roles
            }
            Wanted::Names(wanted) => seen.roles(width, &wanted, device)?,
        };
        for at in &splits {
            roles[*at] = match roles[*at] {
                Role::Named(_) | Role::Out(_) => Role::IGNORED,
                Role::Unit => Role::Unit,
                _ => {
                    return Err(Problem::new(
                        format!("column {} cannot tell series apart", at + 1),
                        "it has another meaning; --dry-run shows which",
                    ));
                }
            };
        }
        let most = (!names.is_empty()).then_some(names.len().max(listed));
        let columns = Columns { roles, header: names, width: most, above, splits };
        columns.check(device)?;
        Ok(columns)
    }

    pub fn position(&self, role: &Role) -> Option<usize> {
        self.roles.iter().position(|known| known == role)
    }

    /// The name of a row's metric in a long table, and the cells of the splits.
    pub fn series(&self, row: &Row) -> String {
        let mut name = self.position(&Role::Metric).map(|at| row.cell(at).to_string()).unwrap_or_default();
        for cell in self.splits.iter().map(|at| row.cell(*at)).filter(|cell| **cell != Cell::Empty) {
            name.extend([".", &cell.to_string()]);
        }
        name
    }

    /// The zone that the header states for the times.
    pub fn zone(&self) -> Option<millpond_payload::tables::Zone> {
        [Role::Time, Role::Date].iter().find_map(|role| Some(words::zone(self.header.get(self.position(role)?)?)?.1))
    }

    /// The quality of a row. An unknown word is uncertain.
    pub fn quality(&self, row: &Row) -> Quality {
        let Some(at) = self.position(&Role::Quality) else { return Quality::Good };
        quality(self.header.get(at).map_or("", String::as_str), row.cell(at)).unwrap_or(Quality::Uncertain)
    }

    /// Whether the row is a note of a SIMATIC panel about itself, such as `$RT_OFF$`.
    pub fn is_note(&self, row: &Row) -> bool {
        self.position(&Role::Metric)
            .is_some_and(|at| matches!(row.cell(at), Cell::Text(name) if name.starts_with("$RT_")))
    }

    /// The name of a column in messages.
    pub fn name(&self, at: usize) -> String {
        match self.header.get(at).filter(|name| !name.is_empty()) {
            Some(name) => format!("column {} `{name}`", at + 1),
            None => format!("column {}", at + 1),
        }
    }

    fn check(&self, device: Option<&str>) -> Result<(), Problem> {
        for (at, role) in self.roles.iter().enumerate() {
            if !matches!(role, Role::Out(_)) && self.roles[..at].contains(role) {
                let first = self.name(self.position(role).unwrap_or(at));
                let message = format!("{first} and {} have the same name", self.name(at));
                return Err(Problem::new(message, "give each a name of its own: --columns device,time,inlet,outlet"));
            }
        }
        let is_long = self.position(&Role::Metric).is_some();
        if is_long != self.position(&Role::Value).is_some() {
            return Err(Problem::new("a column `metric` needs a column `value`, and vice versa", NAME_THEM));
        }
        if !is_long && !self.roles.iter().any(|role| matches!(role, Role::Named(_))) {
            return Err(Problem::new("no column is left for a metric", NAME_THEM));
        }
        match (self.position(&Role::Device), device) {
            (None, None) => {
                let hint =
                    "for a file about one device use --device NAME; otherwise name the column: --columns device=COLUMN";
                Err(Problem::new("no column names the device", hint))
            }
            (Some(at), Some(_)) => {
                let message = format!("{} names the devices already", self.name(at));
                let hint = format!(
                    "remove --device, or ignore the column: --columns '-={}'",
                    self.header.get(at).map_or("COLUMN", |name| name)
                );
                Err(Problem::new(message, hint))
            }
            _ => Ok(()),
        }
    }
}

/// The meaning of a cell in the column `title`.
fn quality(title: &str, cell: &Cell) -> Option<Quality> {
    match (plain(title).as_str(), cell.to_string().trim()) {
        ("validity", "1") | ("status" | "statuscode", "0") => Some(Quality::Good),
        // The letters are those of FactoryTalk: disabled, error, stale, uninitialized.
        ("validity", "0" | "2") | ("status", "D" | "E" | "S" | "U") => Some(Quality::Bad),
        (_, text) => millpond_payload::quality_of_text(text),
    }
}

/// The columns that the user specified.
enum Wanted {
    /// `device,time,temperature,-`: from the left.
    Positions(Vec<Role>),
    /// `device=Machine,time=Zeit`: by the header. The other columns are recognized.
    Names(Vec<(Role, String)>),
}

impl Default for Wanted {
    fn default() -> Wanted {
        Wanted::Names(Vec::new())
    }
}

impl Wanted {
    fn parse(text: &str) -> Result<Wanted, Problem> {
        let items: Vec<&str> = text.split(',').map(str::trim).collect();
        let pairs: Vec<_> = items.iter().filter_map(|item| item.split_once('=')).collect();
        if pairs.is_empty() {
            let roles: Vec<Role> = items.into_iter().map(role).collect();
            return match roles.contains(&Role::Time) {
                true => Ok(Wanted::Positions(roles)),
                false => Err(Problem::new("--columns needs a time", NAME_THEM)),
            };
        }
        if pairs.len() < items.len() {
            return Err(Problem::new("--columns has names both with and without `=`", NAME_THEM));
        }
        Ok(Wanted::Names(pairs.into_iter().map(|(name, column)| (role(name.trim()), one_line(column))).collect()))
    }
}

fn role(name: &str) -> Role {
    match name {
        "device" | "device_id" | "key" => Role::Device,
        "time" | "ts" | "event_time_ms" => Role::Time,
        "date" => Role::Date,
        "millis" => Role::Millis,
        "metric" => Role::Metric,
        "value" => Role::Value,
        "quality" => Role::Quality,
        "-" | "" => Role::IGNORED,
        other => Role::Named(other.to_owned()),
    }
}

/// Names in spreadsheets may have line breaks, to keep the column narrow.
fn one_line(name: &str) -> String {
    name.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The header, if there is one, and how many rows are above the first event, for known columns.
fn first_event<'a>(rows: &[&'a Row], roles: &[Role]) -> Result<(Option<&'a Row>, usize), Problem> {
    let at = |wanted: Role| roles.iter().position(|role| *role == wanted);
    let column = at(Role::Date).or_else(|| at(Role::Time)).unwrap_or(0);
    let Some(above) = rows.iter().take(ABOVE_MAX).position(|row| may_be_time(row.cell(column))) else {
        let message = format!("column {} has no times", column + 1);
        return Err(Problem::new(message, "name the columns in the order of the file").at(rows[0].line));
    };
    Ok((above.checked_sub(1).map(|header| rows[header]), above))
}

/// The row with the names, and how many rows are above the first event.
fn header_of<'a>(rows: &[&'a Row], wanted: &[(Role, String)]) -> Result<(Option<&'a Row>, usize), Problem> {
    // A name from the user, or a common name for times, above a cell that can be a time.
    let names_time = |cell: &Cell| {
        let name = one_line(&cell.to_string());
        let is_wanted = wanted.iter().any(|(role, column)| matches!(role, Role::Time | Role::Date) && *column == name);
        is_wanted || matches!(words::of(&name), Some(Word::Time | Word::Date))
    };
    for (at, row) in rows.iter().enumerate().take(ABOVE_MAX) {
        let columns = (0..row.cells.len()).filter(|column| row.filled() > 1 && names_time(row.cell(*column)));
        for column in columns {
            // A row of units may come in between.
            let first = (at + 1..(at + 4).min(rows.len())).find(|below| may_be_time(rows[*below].cell(column)));
            if let Some(first) = first {
                return Ok((Some(row), first));
            }
        }
    }
    // Any name above a column of times.
    let is_time = |row: usize, column: usize| rows.get(row).is_none_or(|row| Times::looks(row.cell(column)).is_some());
    let first = (0..rows.len().min(ABOVE_MAX)).find(|row| {
        rows[*row].filled() > 1
            && (0..rows[*row].cells.len()).any(|column| (0..3).all(|below| is_time(row + below, column)))
    });
    // Rows with units or types may lie between the names and the values. They repeat their cells.
    let different = |row: &&&Row| BTreeSet::from_iter(row.cells.iter().map(ToString::to_string)).len();
    let has_names = |row: &&&Row| different(row) + 1 >= row.cells.len();
    let above = first.map_or(&[][..], |first| &rows[..first]);
    let nearest = above.last();
    let fullest = above
        .iter()
        .filter(|row| nearest.is_some_and(|nearest| different(row) > different(&nearest)))
        .max_by_key(different);
    let header = nearest.filter(has_names).or(fullest).or(nearest).copied();
    match (header.filter(|row| row.filled() > 1), first) {
        (Some(header), Some(first)) => Ok((Some(header), first)),
        (None, Some(_)) => Err(Problem::new("the file has no header that names its columns", NAME_THEM)),
        (_, None) => Err(Problem::new("no column has times", NAME_THEM)),
    }
}

/// Also accepts a spreadsheet's number of days. Use it only below a name for times.
fn may_be_time(cell: &Cell) -> bool {
    let is_day = |number: f64| (20_000.0..80_000.0).contains(&number);
    Times::looks(cell).is_some()
        || match cell {
            Cell::Number(number) => is_day(*number),
            Cell::Text(text) => text.replacen(',', ".", 1).parse().is_ok_and(is_day),
            _ => false,
        }
}

/// The first rows, from which the roles are inferred.
struct Seen<'a> {
    data: &'a [&'a Row],
    names: &'a [String],
}

impl Seen<'_> {
    /// Of the column with a name, or else with a number.
    fn position(&self, column: &str, width: usize) -> Result<usize, Problem> {
        let exact = self.names.iter().position(|name| name == column);
        let named = exact.or_else(|| self.names.iter().position(|name| plain(name) == plain(column)));
        let numbered = || column.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < width);
        named.or_else(numbered).ok_or_else(|| {
            let names = self.names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
            Problem::new(format!("no column is called `{column}`"), format!("the file has {names}"))
        })
    }

    fn roles(&self, width: usize, wanted: &[(Role, String)], device: Option<&str>) -> Result<Vec<Role>, Problem> {
        let mut roles: Vec<Option<Role>> = vec![None; width];
        for (role, column) in wanted {
            roles[self.position(column, width)?] = Some(role.clone());
        }
        if !roles.contains(&Some(Role::Time)) {
            self.find_time(&mut roles)?;
        }
        self.find_names(&mut roles, device)?;
        let free = |at: usize| match self.names.get(at).map_or("", String::as_str) {
            "" => Role::Out("it has no name"),
            "seq" | "ts" | "device" | "device_id" | "quality" => Role::Out("events use its name for something else"),
            name => Role::Named(name.to_owned()),
        };
        let is_long = roles.contains(&Some(Role::Metric));
        let rest = |at: usize| if is_long { Role::Out("rows have one value each") } else { free(at) };
        Ok(roles.into_iter().enumerate().map(|(at, role)| role.unwrap_or_else(|| rest(at))).collect())
    }

    /// The column with the times, or two with dates and times of day.
    fn find_time(&self, roles: &mut [Option<Role>]) -> Result<(), Problem> {
        let free: Vec<usize> = (0..roles.len()).filter(|at| roles[*at].is_none()).collect();
        let of = |wanted: &[Looks]| -> Vec<usize> {
            free.iter().copied().filter(|at| self.looks(*at).is_some_and(|looks| wanted.contains(&looks))).collect()
        };
        let is_named = |at: &usize| matches!(self.word(*at), Some(Word::Time | Word::Date));
        let named = |columns: &[usize]| -> Vec<usize> { columns.iter().copied().filter(is_named).collect() };
        let (moments, dates, clocks) = (of(&[Looks::Moment]), of(&[Looks::Date]), of(&[Looks::Clock]));
        // A number can be a time only if the column's name indicates that.
        let numbers = free
            .iter()
            .copied()
            .filter(|at| is_named(at) && self.data.iter().take(3).all(|row| may_be_time(row.cell(*at))));
        let all_numbers: Vec<usize> = numbers.filter(|at| !dates.contains(at) && !clocks.contains(at)).collect();
        if let Some((date, clock)) = self.numbered_days(&all_numbers, &clocks, &free) {
            (roles[date], roles[clock]) = (Some(Role::Date), Some(Role::Time));
            return Ok(());
        }
        for columns in [all_numbers, named(&moments), moments] {
            match columns[..] {
                [] => {}
                [time] => {
                    roles[time] = Some(Role::Time);
                    // Separate date and time columns are redundant then.
                    named(&[dates, clocks].concat())
                        .into_iter()
                        .for_each(|at| roles[at] = Some(Role::Out("another column has both date and time")));
                    return Ok(());
                }
                [first, second, ..] => {
                    let message = format!("`{}` and `{}` are both times", self.names[first], self.names[second]);
                    let hint = format!("choose one: --columns 'time={}'", self.names[first]);
                    return Err(Problem::new(message, hint));
                }
            }
        }
        match (&dates[..], &clocks[..]) {
            ([date], [clock]) => (roles[*date], roles[*clock]) = (Some(Role::Date), Some(Role::Time)),
            ([date], []) => roles[*date] = Some(Role::Time),
            _ => return Err(Problem::new("it is not clear which column has the times", NAME_THEM)),
        }
        Ok(())
    }

    /// Dates as whole numbers of days, as a spreadsheet keeps them, and the column with the times of day beside them.
    fn numbered_days(&self, numbers: &[usize], clocks: &[usize], free: &[usize]) -> Option<(usize, usize)> {
        let all = |at: usize, is: fn(&Cell) -> bool| self.data.iter().take(3).all(|row| is(row.cell(at)));
        let is_fraction = |cell: &Cell| matches!(cell, Cell::Number(number) if (0.0..1.0).contains(number));
        let is_clock = |at: &&usize| self.word(**at) == Some(Word::Time) && all(**at, is_fraction);
        let ([date], 0..2) = (numbers, clocks.len()) else { return None };
        let clock = clocks.first().or_else(|| free.iter().find(is_clock))?;
        let is_day = |cell: &Cell| cell.to_string().parse().is_ok_and(|day: u32| day < 80_000);
        all(*date, is_day).then_some((*date, *clock))
    }

    /// Finds the columns that can be recognized only by their names.
    fn find_names(&self, roles: &mut [Option<Role>], device: Option<&str>) -> Result<(), Problem> {
        let of = |word: Word, roles: &[Option<Role>]| -> Vec<usize> {
            (0..roles.len()).filter(|at| roles[*at].is_none() && self.word(*at) == Some(word)).collect()
        };
        if !roles.contains(&Some(Role::Device)) {
            match of(Word::Device, roles)[..] {
                [] => {}
                [at] => roles[at] = Some(Role::Device),
                [first, second, ..] if device.is_none() => {
                    let message =
                        format!("`{}` and `{}` may both be the device", self.names[first], self.names[second]);
                    return Err(Problem::new(message, format!("choose one: --columns 'device={}'", self.names[first])));
                }
                _ => {}
            }
        }
        // Home Assistant calls the value of an entity its state.
        let titled =
            |title: &str| (0..self.names.len()).find(|at| roles[*at].is_none() && plain(&self.names[*at]) == title);
        if let Some((metric, value)) =
            titled("entityid").zip(titled("state")).filter(|_| !roles.contains(&Some(Role::Metric)))
        {
            roles[metric] = Some(Role::Metric);
            roles[value] = Some(Role::Value);
        }
        if let [value] = of(Word::Value, roles)[..]
            && !roles.contains(&Some(Role::Metric))
        {
            let named = of(Word::Metric, roles);
            if let [first, second, ..] = named[..] {
                let message = format!("`{}` and `{}` may both name the metric", self.names[first], self.names[second]);
                return Err(Problem::new(
                    message,
                    format!("choose one: --columns 'metric={},value={}'", self.names[first], self.names[value]),
                ));
            }
            if let Some(metric) = named.first().copied().or_else(|| self.names_of_values(roles)) {
                (roles[metric], roles[value]) = (Some(Role::Metric), Some(Role::Value));
            }
        }
        if !roles.contains(&Some(Role::Metric))
            && let Some((metric, value)) = self.names_beside_values(roles)
        {
            (roles[metric], roles[value]) = (Some(Role::Metric), Some(Role::Value));
        }
        if let [at] = of(Word::Unit, roles)[..]
            && roles.contains(&Some(Role::Metric))
        {
            roles[at] = Some(Role::Unit);
        }
        let is_long = roles.contains(&Some(Role::Metric));
        if let [at] = of(Word::Millis, roles)[..]
            && self.cells(at).all(|cell| cell.to_string().parse().is_ok_and(|ms: u16| ms < 1000))
            && (is_long || plain(&self.names[at]) == "millitm")
        {
            roles[at] = Some(Role::Millis);
        }
        // In a wide table it may be the quality of the product.
        let is_quality = |at: &usize| {
            let is_code = |cell: &Cell| {
                cell.to_string()
                    .parse()
                    .is_ok_and(|code: u8| code.is_multiple_of(4) && matches!(code, 0..=28 | 64 | 80..=88 | 192 | 216))
            };
            let is_word = |cell: &Cell| {
                ["good", "bad", "uncertain"].iter().any(|word| plain(&cell.to_string()).starts_with(word))
            };
            is_long || self.cells(*at).all(is_code) || self.cells(*at).any(is_word)
        };
        let is_status = |at: &usize| {
            is_long
                && (self.cells(*at).next().is_none()
                    || self.data.iter().any(|row| quality(&self.names[*at], row.cell(*at)) == Some(Quality::Good)))
        };
        let found = of(Word::Quality, roles)
            .into_iter()
            .find(is_quality)
            .or_else(|| of(Word::Status, roles).into_iter().find(is_status));
        if let Some(at) = found.filter(|_| !roles.contains(&Some(Role::Quality))) {
            roles[at] = Some(Role::Quality);
        }
        Ok(())
    }

    /// The first cells of a column that are not empty.
    fn cells(&self, at: usize) -> impl Iterator<Item = &Cell> {
        self.data.iter().take(ROWS_SEEN).map(move |row| row.cell(at)).filter(|cell| **cell != Cell::Empty)
    }

    /// The column of texts that tells apart rows of the same device and time, which would otherwise be one series.
    fn names_of_values(&self, roles: &[Option<Role>]) -> Option<usize> {
        (0..roles.len()).filter(|at| roles[*at].is_none() && self.word(*at).is_none() && self.is_text(*at)).find(|at| {
            let is_name =
                self.names.get(*at).is_some_and(|name| matches!(plain(name).as_str(), "name" | "item" | "path"));
            is_name || self.tells_rows_apart(*at, roles)
        })
    }

    /// The two columns that are left, if one has the names of the values in the other. Otherwise the first is a state.
    fn names_beside_values(&self, roles: &[Option<Role>]) -> Option<(usize, usize)> {
        let is_attribute =
            |at: usize| matches!(self.word(at), Some(Word::Unit | Word::Quality | Word::Status | Word::Millis));
        let left = (0..roles.len())
            .filter(|at| roles[*at].is_none() && !is_attribute(*at) && self.cells(*at).next().is_some());
        let (names, values): (Vec<usize>, Vec<usize>) = left.partition(|at| self.is_text(*at));
        let ([name], [value]) = (&names[..], &values[..]) else { return None };
        let is_titled = self.word(*name) == Some(Word::Metric) || self.word(*value) == Some(Word::Value);
        let is_state = self.names.get(*name).is_some_and(|title| words::is_state(title));
        let is_sure = self.names.get(*name).is_some_and(|title| words::is_metric_for_sure(title));
        let are_names =
            is_sure || self.tells_rows_apart(*name, roles) || is_titled && !is_state && self.take_turns(*name);
        are_names.then_some((*name, *value))
    }

    fn is_text(&self, at: usize) -> bool {
        self.cells(at).all(|cell| cell.to_string().starts_with(char::is_alphabetic))
    }

    /// Whether rows of the same device and time differ in a column.
    fn tells_rows_apart(&self, at: usize, roles: &[Option<Role>]) -> bool {
        let is_head = |column: &usize| matches!(roles[*column], Some(Role::Device | Role::Date | Role::Time));
        let head =
            |row: &Row| Vec::from_iter((0..roles.len()).filter(is_head).map(|column| row.cell(column).to_string()));
        let mut seen = BTreeMap::new();
        self.data.iter().any(|row| *seen.entry(head(row)).or_insert(row.cell(at)) != row.cell(at))
    }

    /// Whether the texts of a column come again, and change in most rows. A state lasts longer.
    fn take_turns(&self, at: usize) -> bool {
        let texts = Vec::from_iter(self.data.iter().map(|row| row.cell(at).to_string()));
        let changes = texts.windows(2).filter(|pair| pair[0] != pair[1]).count();
        2 * changes > texts.len() && 2 * BTreeSet::from_iter(&texts).len() <= texts.len()
    }

    fn word(&self, at: usize) -> Option<Word> {
        words::of(self.names.get(at)?)
    }

    /// What most cells of a column look like, ignoring empty ones.
    fn looks(&self, at: usize) -> Option<Looks> {
        let seen: Vec<Option<Looks>> = self.cells(at).map(Times::looks).collect();
        let count = |wanted| seen.iter().filter(|looks| **looks == Some(wanted)).count();
        let (moments, dates, clocks) = (count(Looks::Moment), count(Looks::Date), count(Looks::Clock));
        let (looks, cells) = match (moments, dates, clocks) {
            // Midnight looks like a date.
            (1.., ..) => (Looks::Moment, moments + dates),
            _ if dates > clocks => (Looks::Date, dates),
            _ => (Looks::Clock, clocks),
        };
        (cells * 2 > seen.len()).then_some(looks)
    }
}
