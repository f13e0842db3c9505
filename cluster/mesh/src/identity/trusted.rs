//! Other sites with which this one exchanges records: `identity/trusted/NAME.toml`.
//!
//! ```toml
//! site = "plant-8"
//! classes = ["alert", "pane"]         # which records of this site its nodes may fetch
//! devices = ["press-*", "oven-*"]     # from which devices; default: all
//! paths = ["line-1/*"]                # which shared state; default: all with the class `state`, all devices and no mask
//! addresses = ["10.1.0.5:7800"]       # where this node fetches that site's records; default: nowhere
//! mutual = true                       # each site fetches over the connections that either one opens; default: false
//! take = ["alert", "pane"]            # which classes it fetches; default: all that the other site permits
//! uplink = ["10.9.0.5:7800"]          # where this node delivers its site's records, if the other one is a cloud
//! permit = ["alerts", "commands"]     # what that cloud may do; default: rollouts, alerts and registry
//! authority = """-----BEGIN CERTIFICATE-----…"""
//! secret = "9f2c…"                    # key for tokens: 64 hexadecimal digits that must stay secret
//!
//! [budget]                            # bandwidth limits of the uplink; default: none
//! rate = 50_000                       # bytes per second
//! per_day = 500_000_000               # bytes per day; after that only alerts and state are delivered
//! metered = 2.0                       # factor by which each byte is counted
//! schedule = ["22:00-05:30"]          # when older events are delivered; `offset` is the clock's offset from UTC
//!
//! [[mask]]                            # masks some of the permitted values; any number of these
//! devices = ["press-*"]               # default: all
//! metrics = ["operator*"]
//! how = "token"                       # or "drop", or "round" with `digits` after the decimal point
//! device = true                       # also replaces the names of these devices; default: false
//! ```
//!
//! [`mask`](crate::sharing::mask) explains the masks. The nodes of a site [share](crate::shared) these files.

use millpond_core::{budget::BudgetSpec, record::Class};
use rand::Rng;
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::{certificate::site_of, enrollment::is_name, pem, token::Predecessor};
use crate::sharing::{
    mask::{Mask, Masks},
    policy::{ALL_DEVICES, PublicPolicy, SharingPolicy},
};

/// What a cloud may do unless the site names its permits.
const USUAL_PERMITS: [&str; 3] = ["rollouts", "alerts", "registry"];

/// What a site can let its cloud do.
pub fn all_permits() -> Vec<&'static str> {
    [&USUAL_PERMITS, &["desired", "commands", "diagnostics"], crate::definitions::order::ENTRY_KINDS].concat()
}

/// Stands for a missing secret.
const NO_SECRET: [u8; 32] = [0; 32];

/// A trusted site, and what is exchanged with it.
#[derive(Clone, Debug, PartialEq)]
pub struct Trusted {
    pub site: String,
    /// The certificate of its authority.
    pub authority: CertificateDer<'static>,
    /// The sharing policy for its nodes.
    pub terms: SharingPolicy,
    /// Nodes of the site from which records are fetched, as `host:port`.
    pub addresses: Vec<String>,
    /// Each site fetches over the connections that either one opens.
    pub is_mutual: bool,
    /// The classes that are fetched.
    pub take: Vec<Class>,
    /// Nodes to which this site's records are delivered within the sharing policy, as `host:port`. The first one that
    /// can be reached is used.
    pub uplink: Vec<String>,
    /// The bandwidth limits for the uplink.
    pub budget: Option<BudgetSpec>,
    /// Which of [`all_permits`] a cloud has, unless it has the usual ones.
    pub permit: Option<Vec<String>>,
}

/// Why a site cannot be trusted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadTrust(String);

/// The format of the file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    site: String,
    classes: Vec<Class>,
    #[serde(default = "all_devices")]
    devices: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    paths: Option<Vec<String>>,
    #[serde(default)]
    addresses: Vec<String>,
    #[serde(default, rename = "mutual", skip_serializing_if = "std::ops::Not::not")]
    is_mutual: bool,
    #[serde(default = "all_classes")]
    take: Vec<Class>,
    #[serde(default)]
    uplink: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    permit: Option<Vec<String>>,
    authority: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    /// TOML requires tables after the other values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    budget: Option<BudgetSpec>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    mask: Vec<Mask>,
}

fn all_devices() -> Vec<String> {
    vec![ALL_DEVICES.to_owned()]
}

fn all_classes() -> Vec<Class> {
    Class::ALL.to_vec()
}

impl Trusted {
    /// Creates an entry from a site's certificate in PEM. Nothing is fetched from the site yet.
    ///
    /// # Errors
    /// When the certificate does not belong to an authority, or the site's name cannot be a file name.
    pub fn new(authority: &str, terms: SharingPolicy) -> Result<Trusted, BadTrust> {
        let bad = || BadTrust("not the certificate of a site's authority in PEM".to_owned());
        let authority = pem::certificate(authority.as_bytes()).ok_or_else(bad)?;
        let site = site_of(&authority).map_err(|_| bad())?;
        if !is_file_name(&site) {
            return Err(BadTrust(format!("{site:?} cannot be used as a file name")));
        }
        Ok(Trusted {
            site,
            authority,
            terms,
            addresses: Vec::new(),
            is_mutual: false,
            take: all_classes(),
            uplink: Vec::new(),
            budget: None,
            permit: None,
        })
    }

    /// A site that gets alerts and panes of all devices; with an `uplink`, all classes.
    ///
    /// # Errors
    /// See [`Trusted::new`].
    pub fn with_defaults(authority: &str, uplink: Vec<String>) -> Result<Trusted, BadTrust> {
        let classes = if uplink.is_empty() { vec![Class::Alert, Class::Pane] } else { all_classes() };
        let terms = SharingPolicy { classes, ..SharingPolicy::default() };
        Ok(Trusted { uplink, ..Trusted::new(authority, terms)? })
    }

    /// Permits and shares what the box before this one did. No device is shared if that is unknown. Tokens get a new secret.
    pub fn inherit(&mut self, predecessor: &Predecessor, rng: &mut impl Rng) {
        self.permit.clone_from(&predecessor.permits);
        if let Some(permits) = &mut self.permit {
            permits.retain(|permit| all_permits().contains(&permit.as_str()));
        }
        let is_valid = |policy: &PublicPolicy| policy.masks.iter().all(|mask| mask.problem().is_none());
        let Some(PublicPolicy { classes, devices, paths, masks }) = predecessor.policy.clone().filter(is_valid) else {
            return self.terms.devices.clear();
        };
        self.terms = SharingPolicy { classes, devices, paths, masks: Masks { masks, secret: NO_SECRET } };
        draw_secret(&mut self.terms.masks, None, rng);
    }

    pub fn is_fetched(&self) -> bool {
        self.is_mutual || !self.addresses.is_empty()
    }

    pub fn permits(&self) -> Vec<String> {
        self.permit.clone().unwrap_or_else(|| USUAL_PERMITS.map(str::to_owned).into())
    }

    pub fn may(&self, what: &str) -> bool {
        self.permits().iter().any(|word| word == what)
    }

    /// The content of the file.
    ///
    /// # Errors
    /// When TOML cannot express a value.
    pub fn to_toml(&self) -> Result<String, BadTrust> {
        toml::to_string(&self.file()).map_err(|error| BadTrust(error.to_string()))
    }

    /// The same keys in JSON, as the site shares them.
    pub fn to_json(&self) -> String {
        serde_json::json!(self.file()).to_string()
    }

    /// Reads the entry of the site `name`.
    ///
    /// # Errors
    /// When it is invalid, or has the name of another site.
    pub fn from_json(name: &str, text: &str) -> Result<Trusted, BadTrust> {
        let file = serde_json::from_str(text).map_err(|error| BadTrust(format!("{name}: {error}")))?;
        Trusted::of_file(name, name, file)
    }

    fn file(&self) -> File {
        let Trusted { site, authority, terms, addresses, is_mutual, take, uplink, budget, permit } = self.clone();
        let authority = pem::encode(pem::CERTIFICATE, &authority);
        let SharingPolicy { classes, devices, paths, masks: Masks { masks: mask, secret } } = terms;
        let secret = (secret != NO_SECRET).then(|| hex::encode(secret));
        File {
            classes,
            devices,
            paths,
            addresses,
            is_mutual,
            take,
            uplink,
            authority,
            site,
            secret,
            budget,
            permit,
            mask,
        }
    }

    /// Reads the file `name`.
    ///
    /// # Errors
    /// When it is invalid, or has the name of another site.
    pub fn parse(name: &str, bytes: &[u8]) -> Result<Trusted, BadTrust> {
        let wrong = |why: String| BadTrust(format!("{name}: {why}"));
        let text = std::str::from_utf8(bytes).map_err(|_| wrong("not UTF-8 text".to_owned()))?;
        let file: File = millpond_core::toml_text::parse(text).map_err(|error| wrong(error.to_string()))?;
        Trusted::of_file(name, name.strip_suffix(".toml").unwrap_or_default(), file)
    }

    fn of_file(name: &str, site: &str, file: File) -> Result<Trusted, BadTrust> {
        let wrong = |why: String| BadTrust(format!("{name}: {why}"));
        if let Some(problem) = file.mask.iter().find_map(Mask::problem) {
            return Err(wrong(problem));
        }
        let secret = match &file.secret {
            Some(text) => <[u8; 32] as hex::FromHex>::from_hex(text)
                .ok()
                .ok_or_else(|| wrong("`secret` is not 64 hexadecimal digits".to_owned()))?,
            None => NO_SECRET,
        };
        let masks = Masks { masks: file.mask, secret };
        // Without a secret, anyone could create the tokens of guessed values and compare them.
        if masks.has_tokens() && secret == NO_SECRET {
            return Err(wrong(
                "a mask with how = \"token\" needs a `secret`; `millpond site trust` makes one".to_owned(),
            ));
        }
        let trusted = Trusted::new(
            &file.authority,
            SharingPolicy { classes: file.classes, devices: file.devices, paths: file.paths, masks },
        )?;
        if trusted.site != file.site || file.site != site {
            return Err(wrong(format!("the certificate belongs to {}", trusted.site)));
        }
        if let Some(address) = file.addresses.iter().chain(&file.uplink).find(|address| !is_address(address)) {
            return Err(wrong(format!("{address:?} is not host:port, such as 10.1.0.5:7800")));
        }
        if let Some(problem) = file.budget.iter().flat_map(BudgetSpec::problems).next() {
            return Err(wrong(format!("budget: {problem}")));
        }
        if let Some(word) = file.permit.iter().flatten().find(|word| !all_permits().contains(&word.as_str())) {
            return Err(wrong(format!("permit: {word:?} is not one of {}", all_permits().join(", "))));
        }
        let File { addresses, is_mutual, take, uplink, budget, permit, .. } = file;
        Ok(Trusted { addresses, is_mutual, take, uplink, budget, permit, ..trusted })
    }
}

/// Draws the secret for tokens if the masks need one and have none. A site that already has a secret in `known` keeps
/// it, so that its tokens stay the same.
pub fn draw_secret(masks: &mut Masks, known: Option<&Masks>, rng: &mut impl Rng) {
    masks.secret = known.map_or(NO_SECRET, |known| known.secret);
    if masks.has_tokens() && masks.secret == NO_SECRET {
        rng.fill_bytes(&mut masks.secret);
    }
}

/// Whether this consists of letters, digits, `-`, `_` and `.`, and does not start with a dot.
pub fn is_file_name(name: &str) -> bool {
    is_name(name)
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'))
}

/// Whether this has the form of a node's address, `host:port`.
pub fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Timestamp;
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;
    use crate::{
        identity::{Authority, Key},
        sharing::mask::How,
    };

    fn bakery() -> Trusted {
        let authority = Authority::found("bakery", &Key::new([1; 32]), Timestamp(1_800_000_000_000_000_000));
        let mask = |how, digits| Mask {
            devices: vec!["oven-1*".to_owned()],
            metrics: vec!["operator*".to_owned()],
            how,
            digits,
            device: how == How::Token,
        };
        let masks = Masks { masks: vec![mask(How::Token, None), mask(How::Round, Some(-1))], secret: [0xa5; 32] };
        let terms = SharingPolicy {
            classes: vec![Class::Pane],
            devices: vec!["oven-*".to_owned()],
            paths: Some(vec!["line-1/*".to_owned()]),
            masks,
        };
        let (authority, addresses) = (authority.certificate().clone(), vec!["oven.example:7800".to_owned()]);
        Trusted {
            is_mutual: true,
            permit: Some(vec!["commands".to_owned()]),
            site: "bakery".to_owned(),
            authority,
            terms,
            addresses,
            take: vec![Class::Alert],
            uplink: vec!["10.9.0.5:7800".to_owned()],
            budget: Some(BudgetSpec {
                per_day: Some(500_000_000),
                schedule: vec!["22:00-05:30".to_owned()],
                ..BudgetSpec::default()
            }),
        }
    }

    #[test]
    fn a_trust_file_is_read_as_it_was_written() {
        let text = bakery().to_toml().unwrap();
        assert_eq!(Trusted::parse("bakery.toml", text.as_bytes()).unwrap(), bakery());
    }

    #[test]
    fn a_file_of_a_site_and_its_classes_alone_means_all_devices_and_nothing_fetched() {
        let text = bakery().to_toml().unwrap();
        let lines =
            text.lines().filter(|line| !["devices", "addresses", "take"].iter().any(|key| line.starts_with(key)));
        let read = Trusted::parse("bakery.toml", lines.collect::<Vec<_>>().join("\n").as_bytes()).unwrap();
        assert!(read.terms.has_all_devices() && read.addresses.is_empty());
        assert_eq!(read.take, Class::ALL);
    }

    fn heir(policy: Option<PublicPolicy>) -> SharingPolicy {
        let mut cloud = Trusted { terms: SharingPolicy::default(), ..bakery() };
        cloud.inherit(&Predecessor { site: "mill".into(), permits: None, policy }, &mut StdRng::seed_from_u64(1));
        cloud.terms
    }

    #[test]
    fn a_new_box_shares_what_the_one_before_it_did_with_a_secret_of_its_own() {
        let old = bakery().terms;
        let new = heir(Some(old.public()));
        assert_eq!(new.public(), old.public());
        assert!(![NO_SECRET, old.masks.secret].contains(&new.masks.secret));
    }

    #[test]
    fn a_new_box_shares_no_device_if_the_earlier_policy_is_unknown() {
        assert!(!heir(None).has_device("press"));
    }

    #[test]
    fn tokens_need_a_secret_and_keep_it() {
        let text = bakery().to_toml().unwrap();
        let secret = |text: &str| text.replace(&"a5".repeat(32), "");
        let error = |text: &str| Trusted::parse("bakery.toml", text.as_bytes()).unwrap_err().to_string();
        assert!(error(&secret(&text)).contains("64 hexadecimal digits"));
        assert!(error(&secret(&text).replace("secret = \"\"", "")).contains("needs a `secret`"));
        assert!(error(&text.replace("digits = -1", "digits = 99")).contains("from -12 to 12"));
        let (mut rng, mut drawn) = (StdRng::seed_from_u64(1), bakery().terms.masks);
        draw_secret(&mut drawn, None, &mut rng);
        assert_ne!(drawn.secret, NO_SECRET);
        let (mut again, known) = (bakery().terms.masks, drawn);
        draw_secret(&mut again, Some(&known), &mut rng);
        assert_eq!(again.secret, known.secret);
        let mut none = Masks::default();
        draw_secret(&mut none, None, &mut rng);
        assert_eq!(none, Masks::default());
    }

    #[test]
    fn a_file_that_says_something_else_is_not_believed() {
        let text = bakery().to_toml().unwrap();
        let check = |name: &str, text: &str, words: &str| {
            let error = Trusted::parse(name, text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        };
        check("mill.toml", &text, "the certificate belongs to bakery");
        check(
            "bakery.toml",
            &text.replace("site = \"bakery\"", "site = \"mill\""),
            "the certificate belongs to bakery",
        );
        check("bakery.toml", &text.replace("oven.example:7800", "oven.example"), "is not host:port");
        check("bakery.toml", &text.replace("classes", "clases"), "clases");
        check("bakery.toml", &text.replace("pane", "panes"), "panes");
        check("bakery.toml", &text.replace("BEGIN CERTIFICATE", "BEGIN LETTER"), "not the certificate");
    }
}
