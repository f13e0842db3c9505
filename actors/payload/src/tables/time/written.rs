//! Splits written times into their parts, without interpreting them: which number is the day may depend on the file.

/// The parts of a cell. At least one of date and time of day is present.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub day: Option<Day>,
    pub clock: Option<Clock>,
    /// Seconds east of Greenwich.
    pub offset: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Day {
    /// Year, month and day.
    Known([u16; 3]),
    /// `03/04/2026`: day and month, or month and day.
    YearLast([u16; 3]),
    /// `26/03/04`: the year may also be the last.
    Short([u16; 3]),
}

/// From `0:00` to `24:00`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    pub hour: u8,
    pub minute: u8,
    pub second: u8,
    pub nanos: u32,
}

/// How the names of the months begin in English, German, French, Spanish, Italian and Dutch.
const MONTHS: [&[&str]; 12] = [
    &["jan", "ene", "gen"],
    &["feb", "fév", "fev"],
    &["mar", "mär", "mrz", "maa", "mrt"],
    &["apr", "avr", "abr"],
    &["may", "mai", "mag", "mei"],
    &["jun", "juin", "giu"],
    &["jul", "juil", "lug"],
    &["aug", "aoû", "ago"],
    &["sep", "set"],
    &["oct", "okt", "ott"],
    &["nov"],
    &["dec", "dez", "déc", "dic"],
];
const WEEKDAYS: [&str; 28] = [
    "mon",
    "tue",
    "wed",
    "thu",
    "fri",
    "sat",
    "sun",
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
    "mo",
    "di",
    "mi",
    "do",
    "fr",
    "sa",
    "so",
    "montag",
    "dienstag",
    "mittwoch",
    "donnerstag",
    "freitag",
    "samstag",
    "sonntag",
];
/// Names of offsets that mean the same everywhere, in hours.
const OFFSETS: [(&str, i32); 17] = [
    ("z", 0),
    ("utc", 0),
    ("gmt", 0),
    ("wet", 0),
    ("west", 1),
    ("cet", 1),
    ("mez", 1),
    ("cest", 2),
    ("mesz", 2),
    ("eet", 2),
    ("eest", 3),
    ("est", -5),
    ("edt", -4),
    ("mst", -7),
    ("mdt", -6),
    ("pst", -8),
    ("pdt", -7),
];

impl Written {
    /// `None` if the text is not a time. Plain numbers are not times.
    pub fn of(text: &str) -> Option<Written> {
        let mut scan = Scan(text.trim());
        let mut written = Written::default();
        let mut month_first = None;
        if let Some(word) = scan.peek_word() {
            if WEEKDAYS.contains(&word.to_lowercase().as_str()) {
                scan.skip(word.len());
                scan.any(&['.', ',', ' ']);
            }
            if let Some(month) = scan.peek_word().and_then(month) {
                scan.skip(scan.peek_word()?.len());
                scan.any(&['.', ' ']);
                let (day, _) = scan.digits(1, 2)?;
                scan.any(&[',', ' ']);
                month_first = Some([month, day]);
                if let Some((year, _)) = scan.try_digits(4, 4) {
                    written.day = Some(Day::Known([year, month, day]));
                }
            }
        }
        if month_first.is_none() {
            written.day = scan.day();
        }
        if written.day.is_some() || month_first.is_some() {
            scan.any(&['T', 't', '_', ',', ' ', '\u{a0}', '\u{202f}']);
            if scan.0.starts_with(['-', ':'])
                && scan.0[1..].starts_with(|c: char| c.is_ascii_digit())
                && scan.has_clock(1)
            {
                scan.skip(1);
            }
        }
        written.clock = scan.clock();
        if written.clock.is_some() {
            scan.any(&[' ', '\u{a0}', '\u{202f}']);
            written.offset = scan.offset()?;
        }
        if let (Some([month, day]), None) = (month_first, written.day) {
            // As C's ctime and the command `date` write it.
            scan.any(&[' ']);
            written.day = Some(Day::Known([scan.digits(4, 4)?.0, month, day]));
        }
        let is_something = written.day.is_some() || written.clock.is_some();
        (is_something && scan.0.trim().is_empty()).then_some(written)
    }
}

fn month(word: &str) -> Option<u16> {
    let word = word.to_lowercase();
    let at = MONTHS.iter().position(|names| names.iter().any(|name| word.starts_with(name)))?;
    Some(at as u16 + 1)
}

struct Scan<'a>(&'a str);

impl<'a> Scan<'a> {
    fn skip(&mut self, bytes: usize) {
        self.0 = &self.0[bytes..];
    }

    fn any(&mut self, chars: &[char]) {
        self.0 = self.0.trim_start_matches(chars);
    }

    fn one(&mut self, chars: &[char]) -> Option<char> {
        let c = self.0.chars().next().filter(|c| chars.contains(c))?;
        self.skip(c.len_utf8());
        Some(c)
    }

    fn peek_word(&self) -> Option<&'a str> {
        let end = self.0.find(|c: char| !c.is_alphabetic()).unwrap_or(self.0.len());
        (end > 0).then(|| &self.0[..end])
    }

    fn count_digits(&self) -> usize {
        self.0.bytes().take_while(u8::is_ascii_digit).count()
    }

    /// Consumes all digits at this position, if there are between `least` and `most`.
    fn digits(&mut self, least: usize, most: usize) -> Option<(u16, usize)> {
        let count = self.count_digits();
        let number = (least..=most).contains(&count).then(|| self.0[..count].parse().ok())??;
        self.skip(count);
        Some((number, count))
    }

    /// The same, but consumes nothing if they are the hours of a time of day.
    fn try_digits(&mut self, least: usize, most: usize) -> Option<(u16, usize)> {
        if self.0[self.count_digits()..].starts_with(':') { None } else { self.digits(least, most) }
    }

    /// Exactly this many digits of a longer number.
    fn part(&mut self, digits: usize) -> Option<u16> {
        let number = self.0.get(..digits).filter(|part| part.bytes().all(|byte| byte.is_ascii_digit()))?.parse().ok();
        self.skip(digits);
        number
    }

    fn day(&mut self) -> Option<Day> {
        let start = self.0;
        let day = self.some_day();
        if day.is_none() {
            self.0 = start;
        }
        day
    }

    fn some_day(&mut self) -> Option<Day> {
        if matches!(self.count_digits(), 8 | 12 | 14) {
            let date @ [year, month, day] = [self.part(4)?, self.part(2)?, self.part(2)?];
            // Other numbers of this length are not dates.
            let is_date = (1970..2100).contains(&year) && (1..=12).contains(&month) && (1..=31).contains(&day);
            return is_date.then_some(Day::Known(date));
        }
        let (first, digits) = self.digits(1, 4)?;
        let between = self.one(&['-', '/', '.', ' '])?;
        self.any(&[' ']);
        let named = self.peek_word().and_then(month);
        let second = match named {
            Some(month) => {
                self.skip(self.peek_word()?.len());
                self.any(&['.', '-', '/', ' ']);
                month
            }
            None if between == ' ' => return None,
            None => {
                let (second, _) = self.digits(1, 2)?;
                self.one(&[between])?;
                self.any(&[' ']);
                second
            }
        };
        let (third, last_digits) = self.digits(1, 4)?;
        match (digits, last_digits) {
            (4, 1 | 2) => Some(Day::Known([first, second, third])),
            (1 | 2, 2 | 4) if named.is_some() || between == '.' => {
                Some(Day::Known([if last_digits == 2 { century(third) } else { third }, second, first]))
            }
            (1 | 2, 4) => Some(Day::YearLast([first, second, third])),
            (1 | 2, 2) => Some(Day::Short([first, second, third])),
            _ => None,
        }
    }

    /// Whether hours and minutes follow after `behind` bytes.
    fn has_clock(&self, behind: usize) -> bool {
        Scan(&self.0[behind..]).clock().is_some()
    }

    fn clock(&mut self) -> Option<Clock> {
        let start = self.0;
        let clock = self.some_clock();
        if clock.is_none() {
            self.0 = start;
        }
        clock
    }

    fn some_clock(&mut self) -> Option<Clock> {
        let mut clock = Clock::default();
        let digits = self.count_digits();
        if matches!(digits, 4 | 6) {
            clock.hour = self.part(2)? as u8;
            clock.minute = self.part(2)? as u8;
            clock.second = if digits == 6 { self.part(2)? as u8 } else { 0 };
        } else {
            clock.hour = self.digits(1, 2)?.0 as u8;
            if let Some(between) = self.one(&[':', '.', 'h']) {
                clock.minute = self.digits(2, 2)?.0 as u8;
                let between = if between == 'h' { ':' } else { between };
                if self.one(&[between]).is_some() {
                    clock.second = self.digits(2, 2)?.0 as u8;
                }
            } else if !self.0.trim_start().starts_with(['a', 'A', 'p', 'P']) {
                return None;
            }
        }
        if self.one(&['.', ',', ':']).is_some() {
            let digits = self.count_digits();
            let nanos: u32 = format!("{:0<9}", &self.0[..digits.min(9)]).parse().ok()?;
            self.skip(digits);
            clock.nanos = (digits > 0).then_some(nanos)?;
        }
        self.half_of_day(&mut clock);
        let is_end = clock.hour == 24 && clock.minute == 0 && clock.second == 0 && clock.nanos == 0;
        ((clock.hour < 24 || is_end) && clock.minute < 60 && clock.second <= 60).then_some(clock)
    }

    /// `AM`, `p.m.` and the like.
    fn half_of_day(&mut self, clock: &mut Clock) {
        let rest = self.0.trim_start();
        let letters: String = rest.chars().filter(|c| !matches!(c, '.' | ' ' | '\u{a0}')).take(3).collect();
        let is_after_noon = match letters.to_lowercase().as_str() {
            "am" => false,
            "pm" => true,
            _ => return,
        };
        // Some loggers write 13:15 PM.
        if (1..=12).contains(&clock.hour) {
            clock.hour = clock.hour % 12 + if is_after_noon { 12 } else { 0 };
        }
        self.0 = "";
    }

    /// The offset from UTC. The outer `None` means that something else is at this position.
    fn offset(&mut self) -> Option<Option<i32>> {
        let mut hours = None;
        if let Some(word) = self.peek_word() {
            let word_lower = word.to_lowercase();
            hours = Some(OFFSETS.iter().find(|(name, _)| *name == word_lower)?.1);
            self.skip(word.len());
        }
        let Some(sign) = self.one(&['+', '-', '\u{2212}']) else { return Some(hours.map(|hours| hours * 3600)) };
        let (first, digits) = self.digits(1, 4)?;
        let (hours, minutes) = match digits {
            4 => (first / 100, first % 100),
            1 | 2 => (first, if self.one(&[':']).is_some() { self.digits(2, 2)?.0 } else { 0 }),
            _ => return None,
        };
        if hours > 14 || minutes > 59 {
            return None;
        }
        // Java adds the name of the zone.
        if self.0.starts_with('[') && self.0.ends_with(']') {
            self.0 = "";
        }
        let seconds = i32::from(hours) * 3600 + i32::from(minutes) * 60;
        Some(Some(if sign == '+' { seconds } else { -seconds }))
    }
}

/// Completes a two-digit year as spreadsheets do.
pub fn century(year: u16) -> u16 {
    if year < 70 { 2000 + year } else { 1900 + year }
}
