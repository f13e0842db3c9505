//! The site's certificate for OPC UA. Each controller must be made to trust it, so it changes as rarely as possible.
#![expect(clippy::disallowed_methods, reason = "these files belong to the library, which does not use `Env`")]

use std::{fs, path::Path};

use anyhow::{Context, Result};
use base64ct::{Base64, Encoding};
use millpond_core::time::Timestamp;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose::*, SanType, date_time_ymd,
};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

use super::folder::{CERTIFICATE as FILE, KEY};

pub const NAME: &str = "Millpond";
/// Controllers without a battery begin in this year, and so may the node's clock.
const FIRST_YEAR: i32 = 1990;
const LAST_YEAR_MIN: i32 = 2049;
const WARNING_DAYS: i64 = 30;

pub fn exists(folder: &Path) -> bool {
    fs::metadata(folder.join(FILE)).is_ok()
}

pub fn read(folder: &Path) -> Result<Vec<u8>> {
    let path = folder.join(FILE);
    fs::read(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces the library's certificate of one year if it `is_new`, and one of the node's that has expired. Returns its end.
pub fn prolong(folder: &Path, is_new: bool, now: Timestamp) -> Result<Timestamp> {
    let (path, fresh) = (folder.join(FILE), folder.join("own/cert.new"));
    let der = read(folder)?;
    let (_, old) =
        x509_parser::parse_x509_certificate(&der).with_context(|| format!("{} is no certificate", path.display()))?;
    let end = Timestamp(old.validity().not_after.timestamp().saturating_mul(1_000_000_000));
    let is_ours =
        old.issuer() == old.subject() && old.subject().iter_common_name().any(|name| name.as_str() == Ok(NAME));
    if !is_ours || !is_new && now < end {
        return Ok(end);
    }
    if !is_new {
        fs::write(folder.join("own/expired.der"), &der)?;
        tracing::warn!(path = %path.display(), "the certificate for OPC UA was renewed; servers must trust the new one");
    }
    let pem = fs::read_to_string(folder.join(KEY))?;
    let key = Base64::decode_vec(&String::from_iter(pem.split(['\r', '\n']).filter(|line| !line.starts_with('-'))));
    let key = KeyPair::try_from(key.ok().context("the key for OPC UA is not PEM")?)?;
    fs::write(&fresh, like(&old, now).self_signed(&key)?.der())?;
    fs::rename(fresh, path)?;
    Ok(Timestamp::MAX)
}

fn like(old: &X509Certificate<'_>, now: Timestamp) -> CertificateParams {
    let (mut params, year) = (CertificateParams::default(), 1970 + (now.as_millis() / 31_557_600_000) as i32);
    (params.not_before, params.not_after) =
        (date_time_ymd(FIRST_YEAR, 1, 1), date_time_ymd(LAST_YEAR_MIN.max(year + 20), 1, 1));
    params.distinguished_name.push(DnType::CommonName, NAME);
    params.distinguished_name.push(DnType::OrganizationName, NAME);
    let names = old.subject_alternative_name().ok().flatten().into_iter().flat_map(|names| &names.value.general_names);
    params.subject_alt_names.extend(names.filter_map(|name| match name {
        GeneralName::URI(uri) => (*uri).try_into().ok().map(SanType::URI),
        GeneralName::DNSName(host) => (*host).try_into().ok().map(SanType::DnsName),
        _ => None,
    }));
    (params.is_ca, params.use_authority_key_identifier_extension) = (IsCa::ExplicitNoCa, true);
    params.key_usages = vec![DigitalSignature, ContentCommitment, KeyEncipherment, DataEncipherment, KeyCertSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    params
}

pub fn warning(end: Timestamp, now: Timestamp) -> Option<String> {
    let is_near = end.as_millis() - now.as_millis() < WARNING_DAYS * 86_400_000;
    is_near.then(|| format!("it ends at {end}; the server must then trust a new opcua/{FILE}"))
}
