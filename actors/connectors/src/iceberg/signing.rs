//! Signs a request with AWS Signature Version 4, as services other than S3 expect it.

use anyhow::{Context, Result};
use millpond_client::http::{Call, escape};
use millpond_core::time::Timestamp;
use ring::{digest, hmac};

use super::Signing;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The parts of the call's URL must be escaped, and its parameters sorted.
pub fn sign(call: &mut Call, signing: &Signing, [key_id, secret]: [&str; 2], now: Timestamp) -> Result<()> {
    let (_, address) = call.url.split_once("://").context("the address has no scheme")?;
    let (host, target) = address.split_once('/').unwrap_or((address, ""));
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    // The path is escaped a second time.
    let path = Vec::from_iter(path.split('/').map(escape)).join("/");
    let time = format!("{}Z", now.to_string()[..19].replace(['-', ':'], ""));
    let content = sha256(&call.body);

    let names = "host;x-amz-content-sha256;x-amz-date";
    let headers = format!("host:{host}\nx-amz-content-sha256:{content}\nx-amz-date:{time}\n");
    let request = format!("{}\n/{path}\n{query}\n{headers}\n{names}\n{content}", call.method);
    let scope = [&time[..8], &signing.region, &signing.service, "aws4_request"];
    let signed = format!("{ALGORITHM}\n{time}\n{}\n{}", scope.join("/"), sha256(request.as_bytes()));
    let step = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let signature = hex::encode(step(scope.into_iter().fold(format!("AWS4{secret}").into_bytes(), step), &signed));

    let authorization =
        format!("{ALGORITHM} Credential={key_id}/{}, SignedHeaders={names}, Signature={signature}", scope.join("/"));
    let added = [("X-Amz-Content-Sha256", content), ("X-Amz-Date", time), ("Authorization", authorization)];
    call.headers.extend(added.map(|(name, value)| (name.to_owned(), value)));
    Ok(())
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// botocore computes the same for this request.
    #[test]
    fn a_request_with_an_escaped_path_has_the_signature_that_aws_expects() {
        let url = "https://glue.eu-west-1.amazonaws.com/iceberg/v1/a%3Ab/namespaces?warehouse=c%2Fd".to_owned();
        let mut call = Call { method: "POST", url, headers: Vec::new(), body: "{}".into() };
        let signing = Signing { region: "eu-west-1".into(), service: "glue".into() };
        sign(&mut call, &signing, ["key", "secret"], "2026-11-20T08:15:00Z".parse().unwrap()).unwrap();
        let expected = "AWS4-HMAC-SHA256 Credential=key/20261120/eu-west-1/glue/aws4_request, \
            SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature=41c7d3ed04dfc94ee4096acc7984cbad27b074d2efdc2cf75906eaaeee9953b0";
        assert_eq!(call.headers[2], ("Authorization".to_owned(), expected.to_owned()));
    }
}
