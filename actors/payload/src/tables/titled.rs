//! Tables whose columns are known by their titles, such as those of machines, devices and registers.

use super::{Cell, Problem, Row, Table};

/// Rows among which the titles are searched.
pub(super) const ABOVE_MAX: usize = 100;

/// The titles of columns about a machine or a device, in their [`plain`] forms: the keys, and what the console shows for
/// them in English, German and Spanish.
const TITLES: [(Title, &str); 10] = [
    (Title::Device, "device deviceid gerät dispositivo"),
    (Title::Name, "name machine maschine nombre máquina"),
    (Title::Label, "label displayname anzeigename nombreparamostrar"),
    (Title::Type, "type devicetype machinetype typ gerätetyp maschinentyp tipo"),
    (Title::Place, "place line ort linie lugar línea"),
    (Title::Cycle, "cycle cycletime idealcycletime taktzeit idealetaktzeit tiempodeciclo tiempodecicloideal"),
    (
        Title::Target,
        "target targetoee oeetarget targetoeeinpercent solloee solloeeinprozent metadeoee metadeoeeenporcentaje",
    ),
    (Title::Contacts, "contacts kontakte contactos"),
    (Title::Latitude, "latitude lat breitengrad latitud"),
    (Title::Longitude, "longitude lon lng längengrad longitud"),
];
const TOTALS: &str = "total totals sum subtotal grandtotal summe gesamt insgesamt somme totale totaal suma";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Title {
    Device,
    Name,
    Label,
    Type,
    Place,
    Cycle,
    Target,
    Contacts,
    Latitude,
    Longitude,
}

/// A table below its titles.
#[derive(Debug)]
pub struct Titled {
    pub titles: Row,
    /// Without repetitions of the titles, as printed pages have them.
    pub rows: Vec<Row>,
}

/// The most that a caller holds in memory.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub rows: usize,
    /// Empty cells count, except at the end of a row.
    pub cells: usize,
}

impl Title {
    pub fn of(text: &str) -> Option<Title> {
        let text = plain(text);
        TITLES.iter().find(|(_, words)| words.split(' ').any(|word| word == text)).map(|(title, _)| *title)
    }

    /// The number of known titles in a row that has one for names; otherwise 0.
    pub fn count_in(row: &Row) -> usize {
        let titles = Vec::from_iter(row.cells.iter().filter_map(|cell| Title::of(&cell.to_string())));
        if titles.contains(&Title::Name) || titles.contains(&Title::Device) { titles.len() } else { 0 }
    }
}

impl Row {
    /// Whether it sums up the other rows, or is the fence of a table in a text. `name` is the column of the names.
    pub fn is_no_item(&self, name: usize) -> bool {
        let first = self.cells.iter().find(|cell| **cell != Cell::Empty);
        let label = if *self.cell(name) == Cell::Empty { first } else { Some(self.cell(name)) };
        label.map(Cell::to_string).is_some_and(|label| is_total(&label) || label.starts_with("```"))
    }
}

impl Table {
    /// Reads the table whole. Its titles are the row with the highest `score` near the top, and what is above them is
    /// ignored. `None` when all of these rows score 0.
    ///
    /// # Errors
    /// When the file is damaged, or exceeds `max`.
    pub fn titled(&mut self, score: impl Fn(&Row) -> usize, max: Size) -> Result<Option<Titled>, Problem> {
        let too_large = |message| Problem::too_large(message, "is this the right file? Else divide it");
        let mut rows = Vec::new();
        let mut cells = 0;
        while let Some(mut row) = self.next_row()? {
            row.cells.truncate(row.width());
            row.cells.shrink_to_fit();
            cells += row.cells.len();
            if cells > max.cells {
                return Err(too_large(format!("it has more than {} cells", max.cells)));
            }
            if rows.len() > max.rows + ABOVE_MAX {
                return Err(too_large(format!("it has more than {} rows", max.rows)));
            }
            rows.push(row);
        }
        // A heading can be the word of a title, so the wider row wins, and then the earlier one.
        let scored = rows.iter().take(ABOVE_MAX).enumerate().map(|(at, row)| (at, (score(row), row.filled().min(2))));
        let best = scored.rev().filter(|(_, (score, _))| *score > 0).max_by_key(|(_, rank)| *rank);
        let Some((at, _)) = best else { return Ok(None) };
        let mut below = rows.split_off(at + 1);
        let titles = rows.swap_remove(at);
        below.retain(|row| row.cells != titles.cells);
        if below.len() > max.rows {
            return Err(too_large(format!("it has more than {} rows", max.rows)));
        }
        Ok(Some(Titled { titles, rows: below }))
    }
}

/// The letters and digits of a title, in lower case.
pub fn plain(title: &str) -> String {
    title.chars().filter(|letter| letter.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

/// Whether it is the label of a row of sums.
pub fn is_total(label: &str) -> bool {
    let label = plain(label);
    TOTALS.split(' ').any(|word| word == label)
}
