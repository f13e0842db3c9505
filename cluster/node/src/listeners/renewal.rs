//! Renews the certificates of `millpond certificate server` in the last third of their validity, if their authority is in
//! the same folder. For any other certificate, health says when it is about to expire.

use std::{collections::BTreeMap, fmt, io, path::Path, sync::Arc};

use millpond_actors::journal::ages::Ages;
use millpond_cluster::identity::{
    BACKDATED,
    tls::{self, Certified},
};
use millpond_core::time::{Span, Timestamp};
use millpond_env::Disk;
use millpond_gateway::listeners::Reissuer;
use parking_lot::Mutex;

use crate::address::certificates::authority_beside;

/// Other authorities renew up to a month before the end.
const WARNED_BEFORE: Span = Span::from_secs(21 * 86_400);

pub struct Renewal {
    ages: Arc<Ages>,
    /// Gets the renewed certificate.
    next: Arc<dyn Reissuer>,
    /// By path: the certificate in a file that cannot be written, and the one that replaces it.
    in_memory: Mutex<BTreeMap<String, (String, String)>>,
    problems: Mutex<BTreeMap<String, String>>,
}

/// What is left of a certificate's validity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Left {
    Little,
    AThird,
    Enough,
}

impl Renewal {
    pub fn new(ages: Arc<Ages>, next: Arc<dyn Reissuer>) -> Renewal {
        Renewal { ages, next, in_memory: Mutex::default(), problems: Mutex::default() }
    }

    pub fn problems(&self) -> Vec<String> {
        self.problems.lock().values().cloned().collect()
    }

    /// The certificate to use instead of the one in the file.
    fn renewed(&self, disk: &dyn Disk, path: &str, of_file: Certified) -> Option<String> {
        // Held throughout, because several listeners may have the same file.
        let mut in_memory = self.in_memory.lock();
        let earlier = in_memory.get(path).filter(|(old, _)| *old == of_file.certificate).map(|(_, new)| new.clone());
        let now = self.ages.calendar();
        let (begins, expires) = tls::validity(earlier.as_ref().unwrap_or(&of_file.certificate).as_bytes())?;
        let left = left_of(begins, expires, now);
        if left == Left::Enough {
            self.problems.lock().remove(path);
            return earlier;
        }
        let renewed = authority_beside(disk, path)
            .and_then(|authority| tls::renewed(&authority, &of_file, now).map_err(|error| error.to_string()));
        match renewed {
            Ok(new) => {
                match write(disk, path, &new) {
                    Ok(()) => tracing::info!(file = path, "renewed a listener's certificate"),
                    Err(error) => tracing::info!(file = path, %error, "renewed a listener's certificate in memory"),
                }
                self.problems.lock().remove(path);
                in_memory.insert(path.to_owned(), (of_file.certificate, new.clone()));
                Some(new)
            }
            Err(why) if left == Left::Little => {
                let when = if now < expires { "expires" } else { "has expired" };
                let problem = format!(
                    "the certificate {path} {when} at {expires} (MP0311), and cannot be renewed here: {why}; replace the file"
                );
                self.problems.lock().insert(path.to_owned(), problem);
                earlier
            }
            Err(_) => {
                self.problems.lock().remove(path);
                earlier
            }
        }
    }
}

impl Reissuer for Renewal {
    fn reissue(&self, disk: &dyn Disk, path: &str, certificate: &[u8], key: &[u8]) -> Option<Vec<u8>> {
        let text = |pem: &[u8]| String::from_utf8_lossy(pem).into_owned();
        let of_file = Certified { certificate: text(certificate), key: text(key) };
        let renewed = self.renewed(disk, path, of_file).map(String::into_bytes);
        self.next.reissue(disk, path, renewed.as_deref().unwrap_or(certificate), key).or(renewed)
    }
}

impl fmt::Debug for Renewal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewal").finish_non_exhaustive()
    }
}

fn left_of(begins: Timestamp, expires: Timestamp, now: Timestamp) -> Left {
    let valid = expires.since(begins.saturating_add(BACKDATED));
    match expires.since(now) {
        left if left <= WARNED_BEFORE.min(Span(valid.0 / 4)) => Left::Little,
        left if left <= Span(valid.0 / 3) => Left::AThird,
        _ => Left::Enough,
    }
}

fn write(disk: &dyn Disk, path: &str, certificate: &str) -> io::Result<()> {
    let path = disk.without_links(Path::new(path))?;
    let (folder, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::NotFound)?;
    disk.elsewhere(&folder.to_string_lossy())?.write(&name.to_string_lossy(), certificate.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_long_before_health_warns_of_it() {
        let day = |days: i64| Timestamp::from_millis((20_000 + days) * 86_400_000);
        let left = |valid, now| left_of(day(0).saturating_sub(BACKDATED), day(valid), day(now));
        assert_eq!(
            [549, 550, 803, 804].map(|now| left(825, now)),
            [Left::Enough, Left::AThird, Left::AThird, Left::Little]
        );
        assert_eq!([0, 4, 5, 9].map(|now| left(6, now)), [Left::Enough, Left::AThird, Left::Little, Left::Little]);
    }
}
