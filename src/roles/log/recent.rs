//! The last lines of the log, in memory. A cloud can ask for them, wherever stderr leads.

use std::{collections::VecDeque, io};

use millpond_env::Env;
use parking_lot::Mutex;
use tracing_subscriber::fmt::MakeWriter;

use crate::world::World;

const BYTES_MAX: usize = 256 << 10;

/// A process has one log.
static RECENT: Mutex<Lines> = Mutex::new(Lines { lines: VecDeque::new(), bytes: 0 });

struct Lines {
    lines: VecDeque<Box<str>>,
    bytes: usize,
}

/// Gets each line in one piece.
pub(super) struct Stderr {
    /// Gives the time to lines that have none, because the journal adds its own.
    clock: Option<Env>,
}

pub fn recent() -> String {
    RECENT.lock().lines.iter().map(|line| &**line).collect()
}

impl Lines {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line.into());
        while self.bytes > BYTES_MAX
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}

impl Stderr {
    pub fn new(adds_time: bool) -> Stderr {
        Stderr { clock: adds_time.then(World::client) }
    }
}

impl<'a> MakeWriter<'a> for Stderr {
    type Writer = &'a Stderr;

    fn make_writer(&'a self) -> &'a Stderr {
        self
    }
}

impl io::Write for &Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = without_colors(&String::from_utf8_lossy(line));
        let time = self.clock.as_ref().map(|clock| format!("{} ", clock.wall())).unwrap_or_default();
        RECENT.lock().push(time + &text);
        io::stderr().write_all(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

fn without_colors(text: &str) -> String {
    let mut parts = text.split("\x1b[");
    let first = parts.next().unwrap_or_default();
    [first].into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, rest)| rest))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lines_make_room() {
        let mut recent = Lines { lines: VecDeque::new(), bytes: 0 };
        (0..100_000).for_each(|number| recent.push(format!("line {number}\n")));
        assert!(recent.bytes <= BYTES_MAX && recent.bytes > BYTES_MAX - 20);
        assert_eq!(recent.lines.back().map(|line| &**line), Some("line 99999\n"));
    }

    #[test]
    fn colors_are_not_kept() {
        assert_eq!(without_colors("\x1b[32m INFO\x1b[0m ready"), " INFO ready");
    }
}
