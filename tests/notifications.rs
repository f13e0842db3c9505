//! Notifications from outside: mails reach a real mail server, also across a `kill -9` of the node, and operators can
//! test receivers, mute alerts and write notes.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener},
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

use serde_json::Value;

use crate::support::{
    MILLPOND, Node, folder, free,
    tls::{Certified, self_signed},
    write,
};

/// Accepts mails after STARTTLS and a login, except those to `nobody@…`, and prints each as JSON.
const SERVER: &str = r#"
import email, email.policy, json, signal, ssl, sys
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

port, certificate, key = sys.argv[1:]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(certificate, key)

class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("nobody@"):
            return "550 no such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        said = {name.lower(): str(value) for name, value in mail.items()}
        print(json.dumps(said | {"text": mail.get_content(), "for": envelope.rcpt_tos}), flush=True)
        return "250 stored"

def login(server, session, envelope, mechanism, data):
    return AuthResult(success=(data.login, data.password) == (b"edge", "geheim ß".encode()))

Controller(Handler(), hostname="127.0.0.1", port=int(port), tls_context=context, require_starttls=True,
           authenticator=login, auth_required=True).start()
signal.pause()
"#;

struct MailServer {
    child: Child,
    mails: mpsc::Receiver<Value>,
}

impl MailServer {
    fn start(address: SocketAddr, certified: &Certified) -> MailServer {
        let mut command = Command::new("python3");
        command.args(["-c", SERVER, &address.port().to_string()]).arg(&certified.certificate).arg(&certified.key);
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the mail server starts");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let (tell, mails) = mpsc::channel();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let _ = tell.send(serde_json::from_str(&line).expect("JSON"));
            }
        });
        MailServer { child, mails }
    }

    fn next(&self) -> Value {
        self.mails.recv_timeout(Duration::from_secs(60)).expect("a mail")
    }
}

impl Drop for MailServer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const RULE: &str = r#"
[[rules]]
name = "hot"
severity = "critical"
message = "{device} ist zu heiß"
when = { type = "threshold", metric = "t", op = ">", value = 80.0 }
"#;

#[test]
#[ignore = "needs Python with tests/requirements.txt, and openssl"]
fn a_mail_waits_for_its_server_while_the_node_is_killed() {
    let (data, folder, address) = (folder(), folder(), free());
    let certified = self_signed(folder.path());
    let password = write(folder.path(), "password", "geheim ß\n");
    let text = format!(
        r#"{RULE}
[node]
url = "http://10.0.0.5:8080"
[[mails]]
name = "night"
server = "localhost"
port = {}
user = "edge"
password_file = {password:?}
from = "Halle 2 <edge@example.com>"
to = ["nobody@example.com", "anna@example.com"]
ca = {:?}
"#,
        address.port(),
        certified.certificate
    );
    let config = write(folder.path(), "edge.toml", &text);
    let node = Node::start(data.path(), Some(&config), &[]);
    let publish = |node: &Node, t: f64| {
        assert_eq!(
            node.post("/v1/telemetry", "application/json", &format!(r#"{{"device":"ofen-1","t":{t}}}"#)),
            Some(200)
        );
    };
    publish(&node, 95.5);
    node.wait_for("an attempt", |node| (node.metric("millpond_notifications_failed_total") >= 1.0).then_some(()));
    node.kill();
    let server = MailServer::start(address, &certified);
    let node = Node::start(data.path(), Some(&config), &[]);
    let begin = server.next();
    assert_eq!((&begin["to"], &begin["for"][0]), (&"anna@example.com".into(), &"anna@example.com".into()));
    assert_eq!(begin["subject"], "ofen-1 ist zu heiß (critical)");
    let text = begin["text"].as_str().expect("text");
    for part in [
        "ofen-1 ist zu heiß.",
        "The value of t is 95.5.",
        "at most 80.",
        "What to do next",
        "http://10.0.0.5:8080/#/alerts/",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    publish(&node, 20.0);
    let end = server.next();
    assert_eq!(end["subject"], "Resolved: ofen-1 ist zu heiß");
    assert_eq!((&end["in-reply-to"], &end["references"]), (&begin["message-id"], &begin["message-id"]));
    assert_ne!(end["message-id"], begin["message-id"]);
    node.terminate();
}

/// A chat server that accepts only `{"text": …}` and responds to everything else as the real one does.
fn chat() -> (SocketAddr, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    let (tell, told) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            let (mut request, mut buffer) = (Vec::new(), [0; 4096]);
            let body = loop {
                let Ok(read @ 1..) = stream.read(&mut buffer) else { break Value::Null };
                request.extend_from_slice(&buffer[..read]);
                let text = String::from_utf8_lossy(&request).into_owned();
                let Some((_, body)) = text.split_once("\r\n\r\n") else { continue };
                if let Ok(body) = serde_json::from_str(body) {
                    break body;
                }
            };
            let (status, said) = match body["text"].as_str() {
                Some(text) => {
                    let _ = tell.send(text.to_owned());
                    (200, "ok")
                }
                None => (400, "no_text"),
            };
            let length = said.len();
            let _ =
                write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{said}");
        }
    });
    (address, told)
}

#[test]
fn operators_test_a_chat_mute_a_machine_and_write_notes() {
    let ((address, told), data, folder) = (chat(), folder(), folder());
    let text = format!(
        "{RULE}\n[[webhooks]]\nname = \"chat\"\nformat = \"slack\"\nurl = \"http://{address}/\"\n\
         [[webhooks]]\nname = \"wrong\"\nurl = \"http://{address}/\"\nrules = [\"none\"]\n"
    );
    let config = write(folder.path(), "edge.toml", &text);
    let notify = |name: &str, place: &[&str]| {
        let output = Command::new(MILLPOND).args(["notify", "test", name]).args(place).output().expect("it runs");
        (
            output.status.code(),
            String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr),
        )
    };
    let next = || told.recv_timeout(Duration::from_secs(60)).expect("a message");
    let file = config.to_str().expect("a path");
    assert_eq!(notify("chat", &["--config", file]), (Some(0), format!("delivered to {address}: status 200: ok\n")));
    assert!(next().contains("no machine has a problem"));
    let node = Node::start(data.path(), Some(&config), &[]);
    let url = format!("http://{}", node.http);
    assert_eq!(notify("chat", &["--url", &url]).0, Some(0));
    assert!(next().contains("no machine has a problem"));
    let (code, said) = notify("wrong", &["--url", &url]);
    assert_eq!(code, Some(1));
    assert!(said.contains("status 400: no_text") && said.contains("hint: "), "{said}");

    let post = |path: &str, body: &str| assert_eq!(node.post(path, "application/json", body), Some(200), "{path}");
    post("/v1/mutes", r#"{"device":"ofen-1","for":"2h","note":"new door"}"#);
    assert_eq!(node.post("/v1/mutes", "application/json", r#"{"for":"2h"}"#), Some(400));
    post("/v1/telemetry", r#"{"device":"ofen-1","t":95.5}"#);
    node.wait_for("the alert", |node| node.get("/v1/alerts?state=firing")["alerts"][0]["id"].as_str().map(|_| ()));
    post("/v1/alerts", r#"{"device_id":"press-1","rule":"plc","message":"door open","severity":"critical"}"#);
    assert_eq!(next(), "press-1: door open (critical)", "the alert of the muted device is not told");
    let mutes = node.get("/v1/mutes");
    assert_eq!((&mutes["mutes"][0]["note"], &mutes["mutes"][0]["device"]), (&"new door".into(), &"ofen-1".into()));
    let alerts = node.get("/v1/alerts?rule=plc");
    let id = alerts["alerts"][0]["id"].as_str().expect("an id");
    post(&format!("/v1/alerts/{id}/acknowledge"), r#"{"note":"on my way"}"#);
    post(&format!("/v1/alerts/{id}/resolve"), "");
    assert_eq!(next(), "Resolved: press-1: door open");
    assert_eq!(node.get("/v1/alerts?rule=plc")["alerts"][0]["note"], "on my way");
    // The alert of the muted device waits.
    node.wait_for("one waiting notification", |node| {
        let receivers = node.get("/v1/notifications");
        let chat = &receivers["receivers"][0];
        (chat["name"] == "chat" && chat["waiting"] == 1 && chat["delivered_at"].is_i64()).then_some(())
    });
    node.terminate();
}
