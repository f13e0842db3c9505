use millpond_env::{Listener, testing::blank_env};

use super::*;

/// A server that responds to each line with the next response, and returns what it got.
async fn server(env: &Env, responses: &'static [&'static str]) -> (u16, tokio::sync::oneshot::Receiver<String>) {
    let mut listener: Box<dyn Listener> = env.net.listen(([127, 0, 0, 1], 0).into()).await.expect("a free port");
    let port = listener.local_addr().port();
    let (tell, told) = tokio::sync::oneshot::channel();
    env.spawn(async move {
        let (stream, _) = listener.accept().await.expect("a connection");
        let (mut stream, mut got) = (BufReader::new(stream), Vec::new());
        for response in responses {
            stream.write_all(format!("{response}\r\n").as_bytes()).await.expect("a client that listens");
            let is_data = response.starts_with("354");
            let mut line = Vec::new();
            while stream.read_until(b'\n', &mut line).await.expect("a line") > 0
                && is_data
                && !line.ends_with(b"\r\n.\r\n")
            {}
            got.extend(line);
        }
        let _ = tell.send(String::from_utf8(got).expect("text"));
    });
    (port, told)
}

async fn try_to_send(responses: &'static [&'static str], security: Security) -> (Result<String, MailError>, String) {
    let env = blank_env();
    let (port, told) = server(&env, responses).await;
    let server = MailServer { host: "127.0.0.1", port, security, hello: "north", login: Some(("edge", "secret")) };
    let mail = Written { from: "a@x".into(), to: "b@x".into(), content: b"Subject: hot\r\n\r\n.\r\n".into() };
    let trust = Trust::new(&env, None).expect("Mozilla's certificates");
    let sent = send(&env, &trust, &server, &mail, Span::from_secs(5)).await;
    (sent, told.await.expect("a connection"))
}

#[tokio::test]
async fn without_encryption_a_mail_is_sent_and_a_password_is_not() {
    let responses = &["220 x", "250-x\r\n250 AUTH PLAIN", "250 ok", "250 ok", "354 go", "250 stored"];
    let (sent, told) = try_to_send(responses, Security::None).await;
    assert_eq!(sent.expect("it is stored"), "250 stored");
    let expected = "EHLO north\r\nMAIL FROM:<a@x>\r\nRCPT TO:<b@x>\r\nDATA\r\nSubject: hot\r\n\r\n..\r\n.\r\nQUIT\r\n";
    assert_eq!(told, expected);
}

#[tokio::test]
async fn a_server_without_starttls_gets_neither_password_nor_mail() {
    let (sent, told) = try_to_send(&["220 x", "250-x\r\n250 AUTH PLAIN"], Security::StartTls).await;
    assert!(matches!(sent, Err(MailError::NoStartTls)), "{sent:?}");
    assert_eq!(told, "EHLO north\r\n");
}

#[tokio::test]
async fn a_final_refusal_concerns_one_mail_and_a_temporary_one_the_server() {
    let refused = try_to_send(&["220 x", "250 x", "250 ok", "550 no such mailbox"], Security::None).await.0;
    assert!(matches!(&refused, Err(MailError::Refused(said)) if said == "550 no such mailbox"), "{refused:?}");
    let busy = try_to_send(&["220 x", "250 x", "250 ok", "451 try later"], Security::None).await.0;
    assert!(matches!(&busy, Err(MailError::Busy(said)) if said == "451 try later"), "{busy:?}");
    let closed = try_to_send(&["554 go away"], Security::None).await.0;
    assert!(matches!(closed, Err(MailError::Busy(_))), "{closed:?}");
}

#[tokio::test]
async fn a_server_that_speaks_something_else_is_an_error() {
    let odd = try_to_send(&["HTTP/1.1 400 Bad Request"], Security::None).await.0;
    assert!(matches!(odd, Err(MailError::Broken(_))), "{odd:?}");
}

#[test]
fn a_line_with_a_dot_does_not_end_the_mail() {
    assert_eq!(with_end(b"a\r\n.\r\n..b\r\nc"), b"a\r\n..\r\n...b\r\nc\r\n.\r\n");
    assert_eq!(with_end(b"a\r\n"), b"a\r\n.\r\n");
}

#[test]
fn every_name_of_a_node_makes_a_valid_greeting() {
    let check = |node: &str, expected: &str| {
        assert_eq!(hello_of(node), expected);
        assert!(is_hello(expected), "{expected}");
    };
    check("north-1", "north-1");
    check("_Hall_2-", "Hall-2");
    check("a\r\nQUIT ü", "a--QUIT");
    check("LocalHost", "millpond-LocalHost");
    check("7", "millpond-7");
    check("__", "millpond");
    check(&format!("{}_b", "a".repeat(62)), &"a".repeat(62));
    check(&format!("{}a", "1".repeat(63)), &format!("millpond-{}", "1".repeat(54)));
}

#[test]
fn a_greeting_is_a_domain_or_an_address_in_brackets() {
    for good in ["edge", "edge-1.example.com", "3m.example", "[192.0.2.1]", "[IPv6:2001:db8::1]"] {
        assert!(is_hello(good), "{good}");
    }
    let (label, domain) = ("a".repeat(64), "a.".repeat(128) + "a");
    for bad in ["", "a b", "a\r\nQUIT", "a_b", "-a", "a-.b", "a..b", "a.", "192.0.2.1", "[a]", "[::1]", &label, &domain]
    {
        assert!(!is_hello(bad), "{bad}");
    }
}
