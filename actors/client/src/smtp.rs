//! Hands a mail to a server (RFC 5321), with TLS (RFC 8314, RFC 3207) and a login (RFC 4954).
//!
//! A password is only sent over TLS. Each mail has its own connection.

use std::net::{Ipv4Addr, Ipv6Addr};

use base64ct::{Base64, Encoding};
use millpond_core::time::Span;
use millpond_env::{Env, Stream};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{mail::Written, tls::Trust};

/// Limits on a response of the server.
const LINE_BYTES_MAX: u64 = 4096;
const LINES_MAX: usize = 100;

/// Limits on a domain, and on each of its parts (RFC 5321, 4.5.3.1.2; RFC 1035, 2.3.4).
const DOMAIN_BYTES_MAX: usize = 255;
const LABEL_BYTES_MAX: usize = 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// The connection changes to TLS before anything else is sent.
    StartTls,
    /// TLS from the beginning.
    Tls,
    /// No encryption, and so no password.
    None,
}

/// A server that accepts mails.
#[derive(Clone, Debug)]
pub struct MailServer<'a> {
    pub host: &'a str,
    pub port: u16,
    pub security: Security,
    /// The name with which the client greets. [`is_hello`] must hold for it.
    pub hello: &'a str,
    /// Name and password.
    pub login: Option<(&'a str, &'a str)>,
}

/// Why a mail was not accepted.
#[derive(Debug, thiserror::Error)]
pub enum MailError {
    /// The server does not want this mail, but may accept others.
    #[error("the mail server refused the mail: {0}")]
    Refused(String),
    #[error("cannot connect to {0}: {1}")]
    Connect(String, std::io::Error),
    #[error("cannot establish a TLS connection to {0}: {1}")]
    Tls(String, std::io::Error),
    #[error("the mail server offers no encryption, so the node sends it nothing")]
    NoStartTls,
    #[error("the mail server refused the login: {0}")]
    Login(String),
    #[error("the mail server accepts no login that the node knows (PLAIN, LOGIN)")]
    NoLogin,
    #[error("the mail server does not accept mails at present: {0}")]
    Busy(String),
    #[error("the connection to the mail server broke: {0}")]
    Broken(#[from] std::io::Error),
    #[error("no response within {0}")]
    TimedOut(Span),
}

/// Whether a client may greet with this: a domain, or an address in brackets (RFC 5321, 4.1.2 and 4.1.3).
pub fn is_hello(text: &str) -> bool {
    if let Some(address) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return match address.strip_prefix("IPv6:") {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => address.parse::<Ipv4Addr>().is_ok(),
        };
    }
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            && label.trim_matches('-') == label
    };
    text.len() <= DOMAIN_BYTES_MAX && text.split('.').all(is_label) && !is_number(text)
}

/// Makes a domain of one part from the name of a node. It is never `localhost`, which some servers refuse.
pub fn hello_of(node: &str) -> String {
    let name: String = node.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let name = name.trim_matches('-');
    let is_odd = is_number(name) || name.to_lowercase().starts_with("localhost");
    let mut name = if is_odd { format!("millpond-{name}") } else { name.to_owned() };
    name.truncate(LABEL_BYTES_MAX);
    name.trim_end_matches('-').to_owned()
}

/// Servers take such a name for an address without its brackets.
fn is_number(name: &str) -> bool {
    !name.bytes().take(LABEL_BYTES_MAX).any(|byte| byte.is_ascii_alphabetic())
}

/// Sends a mail and returns the server's response.
///
/// # Errors
/// When the server has not confirmed the mail within `timeout`. It may still have accepted it.
pub async fn send(
    env: &Env,
    trust: &Trust,
    server: &MailServer<'_>,
    mail: &Written,
    timeout: Span,
) -> Result<String, MailError> {
    let sent = async {
        let mut talk = open(env, trust, server).await?;
        talk.log_in(server).await?;
        let said = talk.hand_over(mail).await?;
        // The mail is delivered, whatever comes now.
        let _ = talk.tell("QUIT").await;
        Ok(said)
    };
    env.timeout(timeout, sent).await.unwrap_or(Err(MailError::TimedOut(timeout)))
}

/// Connects, and encrypts the connection if the settings want that.
async fn open(env: &Env, trust: &Trust, server: &MailServer<'_>) -> Result<Talk, MailError> {
    let place = format!("{}:{}", server.host, server.port);
    let tls = |error| MailError::Tls(place.clone(), error);
    let connected = env.net.connect(server.host, server.port).await;
    let mut stream = connected.map_err(|error| MailError::Connect(place.clone(), error))?;
    if server.security == Security::Tls {
        stream = trust.connect(server.host, stream).await.map_err(tls)?;
    }
    let mut talk = Talk { stream: BufReader::new(stream), offers: Vec::new() };
    talk.answer().await?.expect(2).map_err(MailError::Busy)?;
    talk.greet(server.hello).await?;
    if server.security == Security::StartTls {
        if !talk.offers("STARTTLS") {
            return Err(MailError::NoStartTls);
        }
        talk.ask("STARTTLS").await?.expect(2).map_err(MailError::Busy)?;
        // What arrived before the encryption is not from the server whose certificate is checked.
        let stream = trust.connect(server.host, talk.stream.into_inner()).await.map_err(tls)?;
        talk = Talk { stream: BufReader::new(stream), offers: Vec::new() };
        talk.greet(server.hello).await?;
    }
    Ok(talk)
}

struct Talk {
    stream: BufReader<Box<dyn Stream>>,
    /// The extensions of the server, in capital letters.
    offers: Vec<String>,
}

struct Answer {
    code: u16,
    lines: Vec<String>,
}

impl Answer {
    /// The text of a response whose code begins with this digit.
    fn expect(self, digit: u16) -> Result<String, String> {
        let text = format!("{} {}", self.code, self.lines.join(" "));
        if self.code / 100 == digit { Ok(text) } else { Err(text) }
    }

    /// The same in the middle of a mail: a code from 500 on refuses this mail only.
    fn accept(self, digit: u16) -> Result<String, MailError> {
        let is_final = self.code >= 500;
        self.expect(digit).map_err(|text| if is_final { MailError::Refused(text) } else { MailError::Busy(text) })
    }
}

impl Talk {
    fn offers(&self, extension: &str) -> bool {
        self.offers.iter().any(|offer| offer.split(' ').next() == Some(extension))
    }

    async fn greet(&mut self, hello: &str) -> Result<(), MailError> {
        let answer = self.ask(&format!("EHLO {hello}")).await?;
        self.offers = answer.lines.iter().skip(1).map(|line| line.to_uppercase()).collect();
        answer.expect(2).map_err(MailError::Busy)?;
        Ok(())
    }

    async fn log_in(&mut self, server: &MailServer<'_>) -> Result<(), MailError> {
        let Some((user, password)) = server.login.filter(|_| server.security != Security::None) else { return Ok(()) };
        let ways = self.offers.iter().find_map(|offer| offer.strip_prefix("AUTH ")).unwrap_or_default();
        let knows = |way: &str| ways.split(' ').any(|known| known == way);
        let encoded = |text: &str| Base64::encode_string(text.as_bytes());
        let answer = if knows("PLAIN") {
            self.ask(&format!("AUTH PLAIN {}", encoded(&format!("\0{user}\0{password}")))).await?
        } else if knows("LOGIN") {
            self.ask("AUTH LOGIN").await?.expect(3).map_err(MailError::Login)?;
            self.ask(&encoded(user)).await?.expect(3).map_err(MailError::Login)?;
            self.ask(&encoded(password)).await?
        } else {
            return Err(MailError::NoLogin);
        };
        answer.expect(2).map_err(MailError::Login)?;
        Ok(())
    }

    async fn hand_over(&mut self, mail: &Written) -> Result<String, MailError> {
        self.ask(&format!("MAIL FROM:<{}>", mail.from)).await?.accept(2)?;
        self.ask(&format!("RCPT TO:<{}>", mail.to)).await?.accept(2)?;
        self.ask("DATA").await?.accept(3)?;
        self.stream.write_all(&with_end(&mail.content)).await?;
        self.stream.flush().await?;
        self.answer().await?.accept(2)
    }

    async fn tell(&mut self, line: &str) -> std::io::Result<()> {
        self.stream.write_all(format!("{line}\r\n").as_bytes()).await?;
        self.stream.flush().await
    }

    async fn ask(&mut self, line: &str) -> Result<Answer, MailError> {
        self.tell(line).await?;
        self.answer().await
    }

    /// A response: lines with the same code, of which the last has a space after it.
    async fn answer(&mut self) -> Result<Answer, MailError> {
        let odd = || std::io::Error::new(std::io::ErrorKind::InvalidData, "the response is not that of a mail server");
        let mut lines = Vec::new();
        while lines.len() < LINES_MAX {
            let mut line = Vec::new();
            (&mut self.stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await?;
            if line.is_empty() {
                return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
            }
            let line = String::from_utf8_lossy(&line).trim_end().to_owned();
            let code = line.get(..3).and_then(|code| code.parse::<u16>().ok()).ok_or_else(odd)?;
            lines.push(line.get(4..).unwrap_or_default().to_owned());
            if line.as_bytes().get(3) != Some(&b'-') {
                return Ok(Answer { code, lines });
            }
        }
        Err(odd().into())
    }
}

/// A line with a single dot ends the mail, so lines that begin with one get another.
fn with_end(content: &[u8]) -> Vec<u8> {
    let mut sent = Vec::with_capacity(content.len() + 64);
    for line in content.split_inclusive(|byte| *byte == b'\n') {
        if line.starts_with(b".") {
            sent.push(b'.');
        }
        sent.extend_from_slice(line);
    }
    if !sent.ends_with(b"\r\n") {
        sent.extend_from_slice(b"\r\n");
    }
    sent.extend_from_slice(b".\r\n");
    sent
}

#[cfg(test)]
mod tests;
