//! Encodes packets.

use bytes::{BufMut, BytesMut};

use super::{
    Connect, Packet, Properties, Publish, REMAINING_MAX, SubscribeOptions, Version,
    property::{id, put_short},
};

/// Appends `packet` in the format of `version` (a CONNECT contains its own). Text longer than 65,535 bytes is cut off.
pub fn encode(version: Version, packet: &Packet, out: &mut BytesMut) {
    let mut body = BytesMut::new();
    let first = match packet {
        Packet::Publish(packet) => return publish(version, packet, &Extra::default(), out),
        Packet::Connect(packet) => {
            put_connect(packet, &mut body);
            0x10
        }
        Packet::ConnAck(packet) => {
            body.put_slice(&[packet.session_present.into(), packet.code]);
            put_properties(version, &packet.properties, &mut body);
            0x20
        }
        Packet::PubAck(ack) | Packet::PubRec(ack) | Packet::PubRel(ack) | Packet::PubComp(ack) => {
            body.put_u16(ack.id);
            put_tail(version, ack.reason, &ack.properties, &mut body);
            match packet {
                Packet::PubAck(_) => 0x40,
                Packet::PubRec(_) => 0x50,
                Packet::PubRel(_) => 0x62,
                _ => 0x70,
            }
        }
        Packet::Subscribe(packet) => {
            body.put_u16(packet.id);
            put_properties(version, &packet.properties, &mut body);
            for (filter, options) in &packet.filters {
                put_short(&mut body, filter.as_bytes());
                body.put_u8(option_bits(version, options));
            }
            0x82
        }
        Packet::SubAck(ack) | Packet::UnsubAck(ack) => {
            let is_suback = matches!(packet, Packet::SubAck(_));
            body.put_u16(ack.id);
            put_properties(version, &ack.properties, &mut body);
            if is_suback || version.is_5() {
                body.put_slice(&ack.codes);
            }
            if is_suback { 0x90 } else { 0xb0 }
        }
        Packet::Unsubscribe(packet) => {
            body.put_u16(packet.id);
            put_properties(version, &packet.properties, &mut body);
            packet.filters.iter().for_each(|filter| put_short(&mut body, filter.as_bytes()));
            0xa2
        }
        Packet::PingReq => 0xc0,
        Packet::PingResp => 0xd0,
        Packet::Disconnect(packet) | Packet::Auth(packet) => {
            put_tail(version, packet.reason, &packet.properties, &mut body);
            0xe0
        }
    };
    out.put_u8(if matches!(packet, Packet::Auth(_)) { 0xf0 } else { first });
    put_varint(out, body.len());
    out.put_slice(&body);
}

/// Appends the first answer to a PUBLISH: PUBACK, or PUBREC for QoS 2. In 5.0 the reason is omitted when it is success.
pub fn acknowledge(version: Version, qos: u8, id: u16, reason: u8, out: &mut BytesMut) {
    let first = if qos == 2 { 0x50 } else { 0x40 };
    let [high, low] = id.to_be_bytes();
    if version.is_5() && reason != 0 {
        out.put_slice(&[first, 3, high, low, reason]);
    } else {
        out.put_slice(&[first, 2, high, low]);
    }
}

/// What the server adds to the properties of a message for a subscriber with 5.0.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extra<'a> {
    pub expires_s: Option<u32>,
    pub subscription_ids: &'a [u32],
    pub topic_alias: Option<u16>,
}

/// Appends a PUBLISH.
pub fn publish(version: Version, packet: &Publish, more: &Extra<'_>, out: &mut BytesMut) {
    let mut extra = BytesMut::new();
    if let Some(seconds) = more.expires_s {
        extra.put_u8(id::MESSAGE_EXPIRY);
        extra.put_u32(seconds);
    }
    if let Some(alias) = more.topic_alias {
        extra.put_u8(id::TOPIC_ALIAS);
        extra.put_u16(alias);
    }
    for subscription in more.subscription_ids {
        extra.put_u8(id::SUBSCRIPTION_ID);
        put_varint(&mut extra, *subscription as usize);
    }
    let properties = packet.properties.as_bytes();
    let properties_len = if version.is_5() { properties.len() + extra.len() } else { 0 };
    let prefix = if version.is_5() { varint_len(properties_len) } else { 0 };
    let Publish { dup, qos, retain, ref topic, id, .. } = *packet;
    PublishHead { dup, qos, retain, topic: topic.as_bytes(), id }
        .encode(prefix + properties_len + packet.payload.len(), out);
    if version.is_5() {
        put_varint(out, properties_len);
        out.put_slice(properties);
        out.put_slice(&extra);
    }
    out.put_slice(&packet.payload);
}

/// What precedes the properties and the payload of a PUBLISH. See [`Publish`] for the fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PublishHead<'a> {
    pub dup: bool,
    pub qos: u8,
    pub retain: bool,
    pub topic: &'a [u8],
    pub id: Option<u16>,
}

impl PublishHead<'_> {
    /// The caller appends `rest_len` more bytes.
    #[inline]
    pub fn encode(self, rest_len: usize, out: &mut BytesMut) {
        let id_len = if self.id.is_some() { 2 } else { 0 };
        let len = 2 + self.topic.len().min(usize::from(u16::MAX)) + id_len + rest_len;
        debug_assert!(len <= REMAINING_MAX);
        out.reserve(len + 5);
        out.put_u8(0x30 | u8::from(self.dup) << 3 | self.qos << 1 | u8::from(self.retain));
        put_varint(out, len);
        put_short(out, self.topic);
        if let Some(id) = self.id {
            out.put_u16(id);
        }
    }
}

pub(super) fn put_varint(out: &mut BytesMut, mut n: usize) {
    loop {
        let low = (n & 0x7f) as u8;
        n >>= 7;
        if n == 0 {
            return out.put_u8(low);
        }
        out.put_u8(low | 0x80);
    }
}

fn varint_len(n: usize) -> usize {
    match n {
        0..0x80 => 1,
        0x80..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        _ => 4,
    }
}

fn put_connect(packet: &Connect, body: &mut BytesMut) {
    let (name, level): (&[u8], u8) = match packet.version {
        Version::V31 => (b"MQIsdp", 3),
        Version::V311 => (b"MQTT", 4),
        Version::V5 => (b"MQTT", 5),
    };
    put_short(body, name);
    body.put_u8(level | u8::from(packet.is_bridge) << 7);
    let will = packet.will.as_ref().map_or(0, |will| 4 | will.qos << 3 | u8::from(will.retain) << 5);
    let logins = u8::from(packet.username.is_some()) << 7 | u8::from(packet.password.is_some()) << 6;
    body.put_u8(will | logins | u8::from(packet.clean_start) << 1);
    body.put_u16(packet.keep_alive);
    put_properties(packet.version, &packet.properties, body);
    put_short(body, packet.client_id.as_bytes());
    if let Some(will) = &packet.will {
        put_properties(packet.version, &will.properties, body);
        put_short(body, will.topic.as_bytes());
        put_short(body, &will.payload);
    }
    if let Some(name) = &packet.username {
        put_short(body, name.as_bytes());
    }
    if let Some(password) = &packet.password {
        put_short(body, password);
    }
}

fn option_bits(version: Version, options: &SubscribeOptions) -> u8 {
    if !version.is_5() {
        return options.qos;
    }
    options.qos
        | u8::from(options.no_local) << 2
        | u8::from(options.retain_as_published) << 3
        | options.retain_handling << 4
}

fn put_properties(version: Version, properties: &Properties, body: &mut BytesMut) {
    if version.is_5() {
        put_varint(body, properties.as_bytes().len());
        body.put_slice(properties.as_bytes());
    }
}

fn put_tail(version: Version, reason: u8, properties: &Properties, body: &mut BytesMut) {
    if !version.is_5() || (reason == 0 && properties.is_empty()) {
        return;
    }
    body.put_u8(reason);
    if !properties.is_empty() {
        put_properties(version, properties, body);
    }
}
