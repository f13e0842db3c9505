//! The limits of the broker, from its settings and the size of its machine.

use millpond_broker::Settings;
use millpond_core::time::Span;

use crate::mqtt::MqttSettings;

/// The memory that a message takes while it waits on disk.
const MESSAGE_BYTES: u64 = 400;

/// 0 where it is not known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Capacity {
    pub disk_bytes: u64,
    pub memory_bytes: u64,
}

impl Capacity {
    pub(super) fn limits(self, settings: &MqttSettings) -> Settings {
        let fitting_memory = (self.memory_bytes / 8 / MESSAGE_BYTES).max(100_000);
        let fitting_disk = (self.disk_bytes / 10).max(64 << 20);
        let session_messages_max = settings.session_messages_max.unwrap_or(fitting_memory);
        let session_messages_max = usize::try_from(session_messages_max).unwrap_or(usize::MAX);
        Settings {
            session_messages_max,
            session_bytes_max: settings.session_bytes_max.unwrap_or(fitting_disk),
            session_expiry_max: settings.session_expiry_max,
            local_topics: settings.local_topics.iter().filter(|filter| *filter != "#").cloned().collect(),
            messages_max: session_messages_max.saturating_mul(2).max(1_000_000),
            bytes_max: if settings.session_bytes_max.is_some() { u64::MAX } else { 2 * fitting_disk },
            spare_bytes_max: 256 << 20,
            spare_facts_max: 100_000,
            closed_logs_max: 4,
            bodies_bytes_max: 16 << 20,
            write_within: Span::from_secs(30),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOX: Capacity = Capacity { disk_bytes: 64_000_000_000, memory_bytes: 8_000_000_000 };

    fn of_session(capacity: Capacity, settings: &MqttSettings) -> (usize, u64) {
        let limits = capacity.limits(settings);
        (limits.session_messages_max, limits.session_bytes_max)
    }

    #[test]
    fn a_queue_grows_with_its_machine() {
        assert_eq!(of_session(Capacity::default(), &MqttSettings::default()), (100_000, 64 << 20));
        assert_eq!(of_session(BOX, &MqttSettings::default()), (2_500_000, 6_400_000_000));
    }

    #[test]
    fn a_configured_limit_holds_on_any_machine() {
        let settings = MqttSettings {
            session_messages_max: Some(100),
            session_bytes_max: Some(1 << 20),
            ..MqttSettings::default()
        };
        assert_eq!(of_session(BOX, &settings), (100, 1 << 20));
    }
}
