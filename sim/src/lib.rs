//! A simulated environment for real nodes: time, network, disks, devices and faults, with checks of the promises that
//! must hold despite the faults.
//!
//! ```text
//! scenario ──► rehearsal ──► world (heap, hosts, clocks, network, disks) ──► evidence ──► checks ──► report
//!                 │  site: nodes as an operating system runs them
//!                 └─ floor: devices, receivers, and what they saw (witness)
//! ```

pub mod asking;
pub mod checks;
pub mod company;
pub mod evidence;
pub mod excuse;
pub mod fleet;
pub mod floor;
pub mod follow;
pub mod omissions;
pub mod oracle;
pub mod outage;
pub mod promise;
pub mod recording;
pub mod rehearsal;
pub mod report;
pub mod scenario;
pub mod shrink;
pub mod site;
pub mod spread;
pub mod swarm;
pub mod tls;
pub mod trace_file;
pub mod verdict;
pub mod witness;
pub mod world;

#[cfg(test)]
mod ambient;
#[cfg(test)]
mod tests;
