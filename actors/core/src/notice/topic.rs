//! The topics of a node's health. Each has an alert.

use super::Notice;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    Archive,
    Audit,
    Backup,
    Certificate,
    Clock,
    Configuration,
    Disk,
    Loss,
    Plant,
    Queue,
    Site,
    Unreadable,
    Uplink,
    Work,
    /// The mesh raises the alert of this rule, once for the whole site.
    OfMesh(&'static str),
}

impl Topic {
    /// Those whose alerts each node raises about itself.
    pub const OF_NODE: [Topic; 14] = [
        Topic::Archive,
        Topic::Audit,
        Topic::Backup,
        Topic::Certificate,
        Topic::Clock,
        Topic::Configuration,
        Topic::Disk,
        Topic::Loss,
        Topic::Plant,
        Topic::Queue,
        Topic::Site,
        Topic::Unreadable,
        Topic::Uplink,
        Topic::Work,
    ];

    pub fn rule(self) -> &'static str {
        match self {
            Topic::Archive => "millpond-archive",
            Topic::Audit => "millpond-audit",
            Topic::Backup => "millpond-backup",
            Topic::Certificate => "millpond-listener-certificate",
            Topic::Clock => "millpond-clock",
            Topic::Configuration => "millpond-configuration",
            Topic::Disk => "millpond-disk",
            Topic::Loss => "millpond-data-lost",
            Topic::Plant => "millpond-plant",
            Topic::Queue => "millpond-queue",
            Topic::Site => "millpond-site",
            Topic::Unreadable => "millpond-data-unreadable",
            Topic::Uplink => "millpond-uplink",
            Topic::Work => "millpond-work-stopped",
            Topic::OfMesh(rule) => rule,
        }
    }

    /// A notice that a person should attend to.
    pub fn notice(self, text: impl Into<String>) -> Notice {
        Notice { topic: Some(self), text: text.into(), ..Notice::default() }
    }
}
