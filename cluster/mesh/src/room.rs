//! Divides a disk among a node's own journal and its replicas.
//!
//! All get the same share, and what one does not need goes to the others. A file keeps what it has, because deleting in it
//! frees nothing for the rest.

/// Room for growth that a file claims in any case.
const GROWTH_BYTES: u64 = 256 << 20;

/// A journal or a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub file_bytes: u64,
    /// The size of its records, or of those that it is to get.
    pub bytes: u64,
    /// They never exceed this size.
    pub bytes_max: u64,
}

impl Claim {
    fn need(&self) -> u64 {
        let content = self.bytes.saturating_mul(4).saturating_add(GROWTH_BYTES).min(self.bytes_max);
        content.saturating_add(content / 4)
    }
}

/// The length to which a file may grow beside the `others`, when so many bytes are `free`.
pub fn share(free: u64, file_bytes: u64, others: &[Claim]) -> u64 {
    let growth = |level: u64| {
        let of_other = |other: &Claim| other.need().min(level).saturating_sub(other.file_bytes);
        others.iter().map(of_other).fold(level - file_bytes, u64::saturating_add)
    };
    let mut fits = file_bytes;
    let mut too_large = file_bytes.saturating_add(free).saturating_add(1);
    while too_large - fits > 1 {
        let level = fits + (too_large - fits) / 2;
        if growth(level) <= free { fits = level } else { too_large = level }
    }
    fits
}

/// The size of the records that fit into a file of this length.
pub fn content_of(file_bytes: u64) -> u64 {
    file_bytes / 5 * 4
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn claim(file_gib: u64, max_gib: u64) -> Claim {
        Claim { file_bytes: file_gib * GIB, bytes: file_gib * GIB, bytes_max: max_gib * GIB }
    }

    #[test]
    fn a_small_disk_is_divided_equally() {
        assert_eq!(share(7 * GIB, 0, &[claim(1, 8)]), 4 * GIB);
        assert_eq!(share(7 * GIB, 0, &[claim(1, 8), claim(1, 8)]), 3 * GIB);
    }

    #[test]
    fn what_one_file_does_not_need_goes_to_the_others() {
        assert_eq!(share(104 * GIB, 0, &[claim(1, 4)]), 100 * GIB);
    }

    #[test]
    fn a_file_keeps_its_length_on_a_full_disk() {
        assert_eq!(share(0, 3 * GIB, &[claim(1, 8)]), 3 * GIB);
        assert_eq!(share(GIB, 0, &[claim(6, 8)]), GIB);
    }

    #[test]
    fn an_unlimited_disk_has_room() {
        assert!(share(u64::MAX, GIB, &[claim(1, 8)]) > 1000 * GIB);
    }
}
