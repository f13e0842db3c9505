use millpond_env::testing::blank_env;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// Sends `answer` on one connection after the complete request has arrived. Returns the URL and, later, the request.
async fn server(env: &Env, answer: &'static str) -> (String, tokio::sync::oneshot::Receiver<String>) {
    let mut listener = env.net.listen(([127, 0, 0, 1], 0).into()).await.expect("a free port");
    let url = format!("http://{}/hook?x=1", listener.local_addr());
    let (tell, told) = tokio::sync::oneshot::channel();
    env.spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("a connection");
        let mut request = Vec::new();
        while !request.ends_with(b"{\"a\":1}") {
            let mut buffer = [0; 1024];
            let read = stream.read(&mut buffer).await.expect("a request");
            request.extend_from_slice(&buffer[..read]);
        }
        stream.write_all(answer.as_bytes()).await.expect("a client that listens");
        let _ = tell.send(String::from_utf8(request).expect("text"));
        // A server that never responds stays open until the client disconnects.
        let _ = stream.read(&mut [0; 1]).await;
    });
    (url, told)
}

async fn send(env: &Env, url: &str, timeout: Span) -> Result<Response, HttpError> {
    let headers = [("content-type".to_owned(), "application/json".to_owned())];
    post(env, url, &headers, Bytes::from_static(b"{\"a\":1}"), timeout).await
}

async fn post(
    env: &Env,
    url: &str,
    headers: &[(String, String)],
    body: Bytes,
    timeout: Span,
) -> Result<Response, HttpError> {
    let call = Call { method: "POST", url: url.to_owned(), headers: headers.to_vec(), body };
    Client { env: env.clone(), trust: None, timeout }.send(&call).await
}

#[tokio::test]
async fn a_body_that_is_cut_off_or_too_long_fails_only_those_who_need_all_of_it() {
    let env = blank_env();
    let client = Client { env: env.clone(), trust: None, timeout: Span::from_secs(60) };
    let call = |url| Call { method: "PUT", url, headers: Vec::new(), body: Bytes::from_static(b"{\"a\":1}") };
    let whole = "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello";
    assert_eq!(client.fetch(&call(server(&env, whole).await.0), 5).await.unwrap().body, "hello");
    assert!(matches!(client.fetch(&call(server(&env, whole).await.0), 4).await, Err(HttpError::TooLong(4))));
    let broken = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nhe\r\nno size\r\n";
    assert!(matches!(client.fetch(&call(server(&env, broken).await.0), 5).await, Err(HttpError::Broken(_))));
    assert_eq!(client.send(&call(server(&env, broken).await.0)).await.unwrap().status, 200);
}

#[tokio::test]
async fn an_error_page_does_not_repeat_a_token() {
    let env = blank_env();
    let client = Client { env: env.clone(), trust: None, timeout: Span::from_secs(60) };
    let headers = vec![("Authorization".to_owned(), "Bearer hunter22".to_owned())];
    let call = |url| Call { method: "PUT", url, headers: headers.clone(), body: Bytes::from_static(b"{\"a\":1}") };
    let page = "HTTP/1.1 401 Unauthorized\r\ncontent-length: 11\r\n\r\nno hunter22";
    assert_eq!(client.fetch(&call(server(&env, page).await.0), 100).await.unwrap().body, "no (masked)");
    assert_eq!(client.send(&call(server(&env, page).await.0)).await.unwrap().body, "no (masked)");
}

#[tokio::test]
async fn a_post_arrives_and_its_status_comes_back() {
    let env = blank_env();
    let (url, told) = server(&env, "HTTP/1.1 202 Accepted\r\ncontent-length: 2\r\n\r\nok").await;
    assert_eq!(send(&env, &url, Span::from_secs(5)).await.expect("an answer").status, 202);
    let request = told.await.expect("a request");
    assert!(request.starts_with("POST /hook?x=1 HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("content-type: application/json\r\n"), "{request}");
    assert!(request.contains("host: 127.0.0.1:"), "{request}");
    assert!(request.contains("content-length: 7\r\n"), "{request}");
}

#[tokio::test]
async fn a_server_says_when_it_wants_to_be_asked_again() {
    let env = blank_env();
    let (url, _told) = server(&env, "HTTP/1.1 429 Slow down\r\nretry-after: 120\r\ncontent-length: 0\r\n\r\n").await;
    let answer = send(&env, &url, Span::from_secs(5)).await.expect("an answer");
    assert_eq!(answer.retry_after(env.wall()), Some(Span::from_secs(120)));
    let wait = |text: &str, now| {
        let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
        Response { status: answer.status, headers, body: Bytes::new() }.retry_after(now)
    };
    let now: Timestamp = "2026-11-20T08:15:00Z".parse().expect("a time");
    assert_eq!(wait("Fri, 20 Nov 2026 08:16:30 GMT", now), Some(Span::from_secs(90)));
    assert_eq!(wait("Fri, 20 Nov 2026 08:10:00 GMT", now), Some(Span::ZERO));
    assert_eq!(wait("soon", now), None);
}

#[tokio::test]
async fn a_server_that_does_not_answer_is_given_up() {
    let env = blank_env();
    let (url, _told) = server(&env, "").await;
    let error = send(&env, &url, Span::from_millis(50)).await.expect_err("no answer");
    assert!(matches!(error, HttpError::TimedOut(_)), "{error}");
}

#[tokio::test]
async fn a_server_that_speaks_no_http_is_an_error() {
    let env = blank_env();
    let (url, _told) = server(&env, "hello there\r\n\r\n").await;
    let error = send(&env, &url, Span::from_secs(5)).await.expect_err("no answer");
    assert!(matches!(error, HttpError::Broken(_)), "{error}");
}

#[tokio::test]
async fn https_needs_a_server_that_speaks_tls() {
    let env = blank_env();
    let (url, _told) = server(&env, "").await;
    let url = url.replace("http://", "https://");
    let error = send(&env, &url, Span::from_millis(200)).await.expect_err("no trust");
    assert!(matches!(error, HttpError::Tls { .. } | HttpError::TimedOut(_)), "{error}");
}

/// The authority and the certificate for 127.0.0.1 that it signed are valid for a hundred years, and only used here.
#[tokio::test]
async fn https_trusts_the_authority_that_it_is_given_and_no_other() {
    let env = blank_env();
    let trust = Trust::new(&env, Some(include_bytes!("tests/authority.pem"))).expect("a certificate");
    let body = || Bytes::from_static(b"{}");
    let url = tls_server(&env).await;
    let call = Call { method: "POST", url, headers: Vec::new(), body: body() };
    let status = Client { env: env.clone(), trust: Some(trust), timeout: Span::from_secs(5) }
        .send(&call)
        .await
        .expect("an answer");
    assert_eq!(status.status, 204);
    let url = tls_server(&env).await;
    let error = post(&env, &url, &[], body(), Span::from_secs(5)).await.expect_err("a stranger's certificate");
    assert!(matches!(&error, HttpError::Tls { .. }) && error.to_string().contains("UnknownIssuer"), "{error}");
}

/// Responds to one connection with 204, over TLS.
async fn tls_server(env: &Env) -> String {
    use tokio_rustls::{
        TlsAcceptor,
        rustls::{
            ServerConfig,
            pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        },
    };
    let pem = include_bytes!("tests/server.pem");
    let certificate = CertificateDer::from_pem_slice(pem).expect("a certificate");
    let config = ServerConfig::builder_with_provider(crate::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("ring knows them")
        .with_no_client_auth()
        .with_single_cert(vec![certificate], PrivateKeyDer::from_pem_slice(pem).expect("a key"))
        .expect("they belong together");
    let mut listener = env.net.listen(([127, 0, 0, 1], 0).into()).await.expect("a free port");
    let url = format!("https://{}/", listener.local_addr());
    env.spawn(async move {
        let (stream, _) = listener.accept().await.expect("a connection");
        let acceptor = TlsAcceptor::from(std::sync::Arc::new(config));
        // A client that does not trust the certificate disconnects here.
        let Ok(mut stream) = acceptor.accept(stream).await else { return };
        let mut request = Vec::new();
        while !request.ends_with(b"{}") {
            let mut buffer = [0; 1024];
            let read = stream.read(&mut buffer).await.expect("a request");
            request.extend_from_slice(&buffer[..read]);
        }
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("a client that listens");
        let _ = stream.read(&mut [0; 1]).await;
    });
    url
}

#[tokio::test]
async fn own_roots_must_be_certificates() {
    let env = blank_env();
    assert!(Trust::new(&env, None).is_ok());
    let error = Trust::new(&env, Some(b"hello")).expect_err("no certificate");
    assert!(error.to_string().contains("no PEM certificate"), "{error}");
}

#[test]
fn addresses_are_checked() {
    let good = Target::parse("https://example.com/x").expect("a good URL");
    assert_eq!((good.secure, good.host.as_str(), good.port, good.path.as_str()), (true, "example.com", 443, "/x"));
    let v6 = Target::parse("http://[::1]:8080").expect("a good URL");
    assert_eq!((v6.host.as_str(), v6.port, v6.path.as_str(), v6.authority.as_str()), ("::1", 8080, "/", "[::1]:8080"));
    for bad in
        ["", "example.com", "ftp://x/", "http://", "http:///x", "http://me:pw@x/", "http://x:99999/", "http://x y/"]
    {
        assert!(matches!(Target::parse(bad), Err(HttpError::BadUrl { .. })), "{bad}");
    }
}

#[tokio::test]
async fn headers_cannot_break_the_framing() {
    let env = blank_env();
    for (name, value) in [("content-length", "1"), ("x y", "1"), ("x", "a\r\nb: c"), ("Transfer-Encoding", "chunked")] {
        let headers = [(name.to_owned(), value.to_owned())];
        let error = post(&env, "http://127.0.0.1:1/", &headers, Bytes::new(), Span::from_secs(1)).await;
        assert!(matches!(error, Err(HttpError::BadHeader(_))), "{name}: {value}");
    }
}
