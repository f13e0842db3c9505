//! What must be true at the end.

use super::Site;

impl Site {
    /// Ends all faults, waits, and checks the site.
    pub fn settle(&mut self) -> Result<(), String> {
        self.mend();
        (0..self.nodes.len()).for_each(|at| self.start(at));
        self.run(60_000);
        self.check()
    }

    /// Checks that the nodes agree, and that each command is where its device is.
    pub fn check(&self) -> Result<(), String> {
        let state = |at: usize| {
            let core = self.core(at);
            let of = |device: &str| {
                (core.devices().home(device), core.documents().desired(device), core.twins().reported(device))
            };
            ["press", "oven", "mill"].map(of)
        };
        let first = state(0);
        if let Some(at) = (1..self.nodes.len()).find(|at| state(*at) != first) {
            return Err(format!("node {at}: {:?}, node 0: {first:?}", state(at)));
        }
        self.check_events()?;
        let is_everywhere = |name: &String| {
            self.nodes.iter().all(|node| node.disk.commands.values().any(|entry| entry.command.name == *name))
        };
        let lost: Vec<&String> = self.accepted.iter().filter(|name| !is_everywhere(name)).collect();
        if lost.is_empty() { Ok(()) } else { Err(format!("lost commands: {lost:?}")) }
    }
}
