//! Encodes and decodes the MQTT 3.1.1 packets that this client needs.

/// Bytes from a server that make this client close the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("a packet with an invalid length")]
    Length,
    #[error("a packet that ends too early")]
    Short,
    #[error("a packet of type {0}, which a server does not send")]
    Type(u8),
    #[error("a publish with QoS 2, which was not requested")]
    Qos,
    #[error("an acknowledgement for a packet that was not sent ({0})")]
    Unasked(u16),
    #[error("a refusal of a subscription")]
    Subscription,
    #[error("a topic that is not UTF-8")]
    Topic,
}

pub const CONNACK: u8 = 0x20;
pub const PUBLISH: u8 = 0x30;
pub const PUBACK: u8 = 0x40;
pub const SUBACK: u8 = 0x90;
pub const PINGRESP: u8 = 0xd0;

/// A packet from the server: its first byte, its body, and its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet<'a> {
    pub head: u8,
    pub body: &'a [u8],
    pub len: usize,
}

/// The packet at the start of `bytes`; `None` when more bytes are needed.
pub fn split(bytes: &[u8]) -> Result<Option<Packet<'_>>, Malformed> {
    let [head, rest @ ..] = bytes else { return Ok(None) };
    let mut length = 0;
    for place in 0..4 {
        let Some(byte) = rest.get(place) else { return Ok(None) };
        length |= usize::from(byte & 0x7f) << (7 * place);
        if byte & 0x80 == 0 {
            let start = 2 + place;
            let packet = bytes.get(start..start + length);
            return Ok(packet.map(|body| Packet { head: *head, body, len: start + length }));
        }
    }
    Err(Malformed::Length)
}

pub fn connect(out: &mut Vec<u8>, client_id: &str, keep_session: bool, login: Option<&(String, String)>) {
    let login_len = login.map_or(0, |(user, password)| 4 + user.len() + password.len());
    head(out, 0x10, 12 + client_id.len() + login_len);
    text(out, "MQTT");
    let login_flags = if login.is_some() { 0b1100_0000 } else { 0 };
    out.extend([4, login_flags | if keep_session { 0 } else { 0b0010 }, 0, 0]);
    text(out, client_id);
    if let Some((user, password)) = login {
        text(out, user);
        text(out, password);
    }
}

/// Writes a PUBLISH: with an `id` at QoS 1, without one at QoS 0, which only test servers use here.
pub fn publish(out: &mut Vec<u8>, topic: &str, payload: &[u8], id: Option<u16>, again: bool) {
    let qos = if id.is_some() { 0b0010 } else { 0 };
    let dup = if again { 0b1000 } else { 0 };
    head(out, PUBLISH | qos | dup, 2 + topic.len() + if id.is_some() { 2 } else { 0 } + payload.len());
    text(out, topic);
    if let Some(id) = id {
        out.extend(id.to_be_bytes());
    }
    out.extend_from_slice(payload);
}

pub fn puback(out: &mut Vec<u8>, id: [u8; 2]) {
    out.extend([PUBACK, 2, id[0], id[1]]);
}

pub fn subscribe(out: &mut Vec<u8>, id: u16, filters: &[(String, u8)]) {
    head(out, 0x82, 2 + filters.iter().map(|(filter, _)| 3 + filter.len()).sum::<usize>());
    out.extend(id.to_be_bytes());
    for (filter, qos) in filters {
        text(out, filter);
        out.push(*qos);
    }
}

pub fn disconnect(out: &mut Vec<u8>) {
    out.extend([0xe0, 0]);
}

fn head(out: &mut Vec<u8>, first: u8, mut length: usize) {
    out.push(first);
    loop {
        let byte = (length & 0x7f) as u8;
        length >>= 7;
        out.push(if length > 0 { byte | 0x80 } else { byte });
        if length == 0 {
            return;
        }
    }
}

/// Texts longer than MQTT allows are cut off; callers check theirs.
fn text(out: &mut Vec<u8>, text: &str) {
    let bytes = &text.as_bytes()[..text.len().min(usize::from(u16::MAX))];
    out.extend((bytes.len() as u16).to_be_bytes());
    out.extend_from_slice(bytes);
}
