//! The API of a node, for commands and simulated devices: JSON in both directions.

use std::fmt;

use bytes::Bytes;
use hyper::StatusCode;
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::Value;

use crate::{
    http::{Body, Call, Client, HttpError, Response, Target},
    tls::Trust,
};

/// Time limit until a response begins. After it the node counts as unreachable.
const TIMEOUT: Span = Span::from_secs(30);
/// Maximum size of a response. The API splits longer ones into pages.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const JSON: &str = "application/json";
/// The header that carries the message of a warning, in responses that are not JSON.
pub const WARNING_HEADER: &str = "millpond-warning";
/// The header with the ids of the corrections that have changed a response.
pub const CORRECTED_HEADER: &str = "millpond-corrected";

#[derive(Clone)]
pub struct HttpClient {
    client: Client,
    /// Scheme, host and port.
    origin: String,
    token: Option<String>,
    idempotency_key: Option<String>,
}

impl HttpClient {
    /// `url` is `[http://]HOST[:PORT]` or `https://HOST[:PORT]`; a login or a path in it is ignored.
    pub fn new(env: Env, url: &str, token: Option<&str>) -> Result<HttpClient, HttpError> {
        HttpClient::trusting(env, url, token, None)
    }

    /// The same for a node whose certificate is from one of the `authorities` in PEM format, or from a public one.
    pub fn trusting(
        env: Env,
        url: &str,
        token: Option<&str>,
        authorities: Option<&[u8]>,
    ) -> Result<HttpClient, HttpError> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let server = rest.split(['/', '?', '#']).next().and_then(|authority| authority.rsplit('@').next());
        let origin = format!("{}://{}", scheme.to_lowercase(), server.unwrap_or_default());
        let trust = Target::parse(&origin)?.secure.then(|| Trust::new(&env, authorities)).transpose()?;
        let client = Client { env, trust, timeout: TIMEOUT };
        Ok(HttpClient { client, origin, token: token.map(str::to_owned), idempotency_key: None })
    }

    /// For one request that writes, which can then be repeated.
    pub fn with_idempotency_key(self, key: Option<String>) -> HttpClient {
        HttpClient { idempotency_key: key, ..self }
    }

    /// For requests that take the node longer than usual.
    pub fn with_timeout(mut self, timeout: Span) -> HttpClient {
        self.client.timeout = timeout;
        self
    }

    /// `path` contains the query string, already escaped: see [`escape`](crate::http::escape).
    pub async fn get(&self, path: &str) -> Result<Value, HttpError> {
        Ok(parse(&self.open("GET", path, JSON, None).await?.body.collect(RESPONSE_BYTES_MAX).await?)?)
    }

    /// A response as its type in the API.
    ///
    /// # Errors
    /// As for [`get`](Self::get), and when the response does not have that type.
    pub async fn get_as<T: serde::de::DeserializeOwned>(&self, path: &str) -> Result<T, HttpError> {
        let millpond_core::erased::Erased(response) = serde::Deserialize::deserialize(&self.get(path).await?)?;
        Ok(response)
    }

    pub async fn post(&self, path: &str, body: &Value) -> Result<Value, HttpError> {
        self.post_bytes(path, JSON, body.to_string().into()).await
    }

    /// Sends a request with any other method, with or without a JSON body.
    pub async fn ask(&self, method: &'static str, path: &str, body: Option<Bytes>) -> Result<Value, HttpError> {
        json_or_null(self.open(method, path, JSON, body).await?).await
    }

    /// Posts a body with another media type, such as `application/x-ndjson`.
    pub async fn post_bytes(&self, path: &str, content_type: &str, body: Bytes) -> Result<Value, HttpError> {
        json_or_null(self.open("POST", path, content_type, Some(body)).await?).await
    }

    /// Opens a stream of lines that stays open.
    pub async fn lines(&self, path: &str) -> Result<Lines, HttpError> {
        let Response { headers, body, .. } = self.open("GET", path, JSON, None).await?;
        let warnings = headers.get_all(WARNING_HEADER).iter();
        let warnings = warnings.map(|message| String::from_utf8_lossy(message.as_bytes()).into_owned()).collect();
        Ok(Lines { warnings, body, buffer: Vec::new() })
    }

    /// Returns only successful responses.
    async fn open(
        &self,
        method: &'static str,
        path: &str,
        content_type: &str,
        body: Option<Bytes>,
    ) -> Result<Response<Body>, HttpError> {
        let mut headers = Vec::from_iter(body.is_some().then(|| ("content-type".into(), content_type.into())));
        headers.extend(self.token.iter().map(|token| ("authorization".into(), format!("Bearer {token}"))));
        headers.extend(self.idempotency_key.iter().map(|key| ("idempotency-key".into(), key.clone())));
        let call = Call { method, url: format!("{}{path}", self.origin), headers, body: body.unwrap_or_default() };
        let response = self.client.open(&call).await?;
        if response.status.is_success() {
            return Ok(response);
        }
        let text = self.client.in_time(response.body.collect(RESPONSE_BYTES_MAX)).await?;
        let problem = parse(&text).unwrap_or_else(|_| String::from_utf8_lossy(&text).into());
        Err(HttpError::Refused { status: response.status, problem })
    }
}

/// Without the token.
impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpClient").field(&self.origin).finish()
    }
}

/// Lines of a response that does not end.
#[derive(Debug)]
pub struct Lines {
    /// What the response may lack.
    pub warnings: Vec<String>,
    body: Body,
    buffer: Vec<u8>,
}

impl Lines {
    /// The next line without its line break; `None` when the node closed the stream.
    pub async fn next(&mut self) -> Result<Option<String>, HttpError> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return Ok(Some(String::from_utf8_lossy(&line).trim_end().to_owned()));
            }
            if self.buffer.len() > RESPONSE_BYTES_MAX {
                return Err(HttpError::TooLong(RESPONSE_BYTES_MAX));
            }
            if !self.body.read(&mut self.buffer).await? {
                let rest = std::mem::take(&mut self.buffer);
                return Ok((!rest.is_empty()).then(|| String::from_utf8_lossy(&rest).into_owned()));
            }
        }
    }
}

async fn json_or_null(response: Response<Body>) -> Result<Value, HttpError> {
    let body = response.body.collect(RESPONSE_BYTES_MAX).await?;
    Ok(if body.is_empty() { Value::Null } else { parse(&body)? })
}

/// The body of an `async fn` is compiled in the crate that calls it, which may be optimized for size.
#[inline(never)]
fn parse(json: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(json)
}

pub(crate) fn refusal_text(status: &StatusCode, problem: &Value) -> String {
    let message = problem.get("error").unwrap_or(problem).as_str().unwrap_or_default();
    match problem.get("code").and_then(Value::as_str) {
        Some(code) => format!("the node returned {} {code}: {message}", status.as_u16()),
        None => format!("the node returned {status} {message}").trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use millpond_env::{Listener, testing};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::http::query_string;

    /// Serves one connection: reads a request's head, sends `answer`, and returns the head.
    async fn serve(mut listener: Box<dyn Listener>, answer: &'static str) -> String {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(answer.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
        String::from_utf8(head).unwrap()
    }

    async fn client(token: Option<&str>) -> (Box<dyn Listener>, HttpClient) {
        let env = testing::blank_env();
        let listener = env.net.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let url = format!("http://{}", listener.local_addr());
        let client = HttpClient::new(env, &url, token).unwrap();
        (listener, client)
    }

    #[tokio::test]
    async fn a_question_carries_the_token_and_its_answer_is_json() {
        let (listener, client) = client(Some("secret")).await;
        let answer = "HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"points\":[]}";
        let (head, json) = tokio::join!(serve(listener, answer), client.get("/v1/query?device_id=a%20b"));
        assert!(head.starts_with("GET /v1/query?device_id=a%20b HTTP/1.1\r\n"), "{head}");
        assert!(head.to_lowercase().contains("authorization: bearer secret"), "{head}");
        assert_eq!(json.unwrap(), serde_json::json!({ "points": [] }));
    }

    #[tokio::test]
    async fn a_refusal_is_an_error_with_what_the_node_said() {
        let (listener, client) = client(None).await;
        let answer =
            "HTTP/1.1 404 Not Found\r\n\r\n{\"code\":\"MP0204\",\"error\":\"no window `warm`\",\"hint\":\"h\"}";
        let (_, refused) = tokio::join!(serve(listener, answer), client.get("/v1/windows/warm"));
        assert_eq!(refused.unwrap_err().to_string(), "the node returned 404 MP0204: no window `warm`");
    }

    #[tokio::test]
    async fn lines_come_one_by_one_until_the_node_ends_them() {
        let (listener, client) = client(None).await;
        let answer = "HTTP/1.1 200 OK\r\n\r\none\ntwo\r\nthree";
        let lines = async {
            let mut lines = client.lines("/v1/tap").await.unwrap();
            let mut all = Vec::new();
            while let Some(line) = lines.next().await.unwrap() {
                all.push(line);
            }
            all
        };
        let (_, all) = tokio::join!(serve(listener, answer), lines);
        assert_eq!(all, ["one", "two", "three"]);
    }

    #[test]
    fn parts_of_a_query_are_escaped() {
        let query =
            query_string(&[("device_id", Some("press 1/ü".into())), ("limit", None), ("step", Some("5m".into()))]);
        assert_eq!(query, "?device_id=press%201%2F%C3%BC&step=5m");
        assert_eq!(query_string(&[("a", None)]), "");
    }
}
