//! Buckets of S3 and of servers like it. Keys, region and endpoint come from the usual environment variables.
//!
//! In a build without the feature `s3`, all functions fail with the kind `Unsupported`.

use std::{io, sync::Arc};

use object_store::ObjectStore;
#[cfg(feature = "s3")]
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};

pub const IS_BUILT: bool = cfg!(feature = "s3");

/// An access key. One with a `token` expires.
#[derive(Clone)]
pub struct AccessKey {
    pub id: String,
    pub secret: String,
    pub token: Option<String>,
}

/// Gets the access key of this machine as the archive does: from the environment, for a web identity, or from the
/// container's or the instance's role.
#[derive(Clone)]
pub struct Keys(#[cfg(feature = "s3")] object_store::aws::AwsCredentialProvider);

/// The store at `s3://BUCKET/PREFIX`.
///
/// # Errors
/// When the address or the environment is invalid. The bucket itself is not checked.
#[cfg(feature = "s3")]
pub fn open(url: &str) -> io::Result<Arc<dyn ObjectStore>> {
    let path = url.trim_start_matches("s3://");
    let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
    let mut builder = AmazonS3Builder::from_env().with_bucket_name(name);
    // Object Lock needs a checksum. Servers that refuse one are told apart by the variable of the AWS SDKs.
    #[expect(clippy::disallowed_methods, reason = "the client reads its other variables itself")]
    let calculation = std::env::var("AWS_REQUEST_CHECKSUM_CALCULATION").unwrap_or_default();
    if !calculation.eq_ignore_ascii_case("when_required") {
        builder = with_checksum(builder);
    }
    Ok(Arc::new(object_store::prefix::PrefixStore::new(client(builder)?, prefix)))
}

/// # Errors
/// Always.
#[cfg(not(feature = "s3"))]
pub fn open(_url: &str) -> io::Result<Arc<dyn ObjectStore>> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(feature = "s3")]
impl Keys {
    /// # Errors
    /// When the environment is invalid.
    pub fn of_machine() -> io::Result<Keys> {
        Ok(Keys(client(AmazonS3Builder::from_env().with_bucket_name("any"))?.credentials().clone()))
    }

    /// A key that expires soon is renewed first.
    ///
    /// # Errors
    /// When there is none.
    pub async fn current(&self) -> io::Result<AccessKey> {
        let key = self.0.get_credential().await.map_err(io::Error::other)?;
        Ok(AccessKey { id: key.key_id.clone(), secret: key.secret_key.clone(), token: key.token.clone() })
    }
}

#[cfg(not(feature = "s3"))]
impl Keys {
    /// # Errors
    /// Always.
    pub fn of_machine() -> io::Result<Keys> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// # Errors
    /// Always.
    pub fn current(&self) -> impl Future<Output = io::Result<AccessKey>> {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

#[cfg(feature = "s3")]
pub(crate) fn with_checksum(builder: AmazonS3Builder) -> AmazonS3Builder {
    match builder.get_config_value(&Key::Checksum) {
        Some(_) => builder,
        None => builder.with_checksum_algorithm(object_store::aws::Checksum::SHA256),
    }
}

#[cfg(feature = "s3")]
pub(crate) fn client(mut builder: AmazonS3Builder) -> io::Result<AmazonS3> {
    if let Some(problem) = problem(&builder) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
    }
    if endpoint(&builder).is_some_and(|(_, url)| url.starts_with("http://")) {
        builder = builder.with_allow_http(true);
    }
    // reqwest takes its cryptography from the process. An error means that an earlier client has installed it.
    #[expect(deprecated, reason = "the program has no other cryptography")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    // All work is repeated anyway, and a query should soon turn to the node's own records.
    let retry = object_store::RetryConfig {
        max_retries: 5,
        retry_timeout: std::time::Duration::from_secs(20),
        ..Default::default()
    };
    let builder = builder.with_retry(retry).with_conditional_put(object_store::aws::S3ConditionalPut::ETagMatch);
    builder.build().map_err(io::Error::other)
}

/// With the name of its variable.
#[cfg(feature = "s3")]
fn endpoint(builder: &AmazonS3Builder) -> Option<(&'static str, String)> {
    let all = [("AWS_ENDPOINT_URL_S3", Key::S3Endpoint), ("AWS_ENDPOINT", Key::Endpoint)];
    all.into_iter().find_map(|(name, key)| Some((name, builder.get_config_value(&key)?)))
}

/// The client would panic at its first request.
#[cfg(feature = "s3")]
fn problem(builder: &AmazonS3Builder) -> Option<String> {
    if let Some((name, url)) = endpoint(builder) {
        let has_scheme = url.starts_with("http://") || url.starts_with("https://");
        if !has_scheme || !url.bytes().all(|byte| byte.is_ascii_graphic()) || reqwest::Url::parse(&url).is_err() {
            return Some(format!("{name} is {url:?}, but must be like https://HOST:PORT or http://HOST:PORT"));
        }
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    for (name, key) in [("the name of the bucket", Key::Bucket), ("AWS_REGION", Key::Region)] {
        if let Some(value) = builder.get_config_value(&key).filter(|value| !value.bytes().all(is_plain)) {
            return Some(format!("{name} is {value:?}, but can have only letters, digits, `-`, `.` and `_`"));
        }
    }
    for (name, key) in [("AWS_ACCESS_KEY_ID", Key::AccessKeyId), ("AWS_SESSION_TOKEN", Key::Token)] {
        if builder.get_config_value(&key).is_some_and(|value| value.chars().any(char::is_control)) {
            return Some(format!("{name} has a line break or another control character"));
        }
    }
    None
}

#[cfg(all(test, feature = "s3"))]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_address_is_refused_at_once() {
        let refusal = |key, value: &str| {
            client(AmazonS3Builder::new().with_bucket_name("lake").with_config(key, value))
                .err()
                .map(|of| of.to_string())
        };
        assert_eq!(refusal(Key::Endpoint, "http://minio:9000"), None);
        for endpoint in ["minio:9000", "127.0.0.1:9000", "http://", "https://minio:port", "http://minio:9000\n", ""] {
            assert!(refusal(Key::Endpoint, endpoint).unwrap().starts_with("AWS_ENDPOINT is"), "{endpoint}");
        }
        assert!(refusal(Key::Region, "eu west").unwrap().starts_with("AWS_REGION is"));
        assert!(!refusal(Key::Token, "secret\n").unwrap().contains("secret"));
    }
}
