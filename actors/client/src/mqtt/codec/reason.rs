//! The reason codes of MQTT 5.0 that this server sends.

/// A reason code; the number is the byte on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Reason {
    Success = 0x00,
    NoMatchingSubscribers = 0x10,
    NoSubscriptionExisted = 0x11,
    Unspecified = 0x80,
    MalformedPacket = 0x81,
    ProtocolError = 0x82,
    UnsupportedVersion = 0x84,
    BadClientId = 0x85,
    BadUserOrPassword = 0x86,
    NotAuthorized = 0x87,
    ServerUnavailable = 0x88,
    ServerShuttingDown = 0x8b,
    BadAuthenticationMethod = 0x8c,
    KeepAliveTimeout = 0x8d,
    SessionTakenOver = 0x8e,
    TopicFilterInvalid = 0x8f,
    TopicNameInvalid = 0x90,
    ReceiveMaximumExceeded = 0x93,
    TopicAliasInvalid = 0x94,
    PacketTooLarge = 0x95,
    QuotaExceeded = 0x97,
    AdministrativeAction = 0x98,
    MaximumConnectTime = 0xa0,
}

/// The reason codes that each packet type may have.
pub(super) mod reasons {
    /// PUBACK and PUBREC.
    pub const PUBLISHED: [u8; 9] = [0x00, 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99];
    /// PUBREL and PUBCOMP.
    pub const RELEASED: [u8; 2] = [0x00, 0x92];
    pub const DISCONNECT: [u8; 29] = [
        0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x87, 0x89, 0x8b, 0x8d, 0x8e, 0x8f, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97,
        0x98, 0x99, 0x9a, 0x9b, 0x9c, 0x9d, 0x9e, 0x9f, 0xa0, 0xa1, 0xa2,
    ];
    pub const AUTH: [u8; 3] = [0x00, 0x18, 0x19];
}

impl Reason {
    /// Whether the publish was accepted.
    pub fn is_success(self) -> bool {
        (self as u8) < 0x80
    }

    /// The most similar CONNACK return code of versions before 5.0.
    pub fn connect_code_311(self) -> u8 {
        match self {
            Reason::Success => 0,
            Reason::UnsupportedVersion => 1,
            Reason::BadClientId => 2,
            Reason::BadUserOrPassword => 4,
            Reason::NotAuthorized | Reason::BadAuthenticationMethod => 5,
            _ => 3,
        }
    }

    pub const fn text(self) -> &'static str {
        match self {
            Reason::Success => "success",
            Reason::NoMatchingSubscribers => "no matching subscribers",
            Reason::NoSubscriptionExisted => "no subscription existed",
            Reason::Unspecified => "unspecified error",
            Reason::MalformedPacket => "malformed packet",
            Reason::ProtocolError => "protocol error",
            Reason::UnsupportedVersion => "unsupported version of the protocol",
            Reason::BadClientId => "client identifier not valid",
            Reason::BadUserOrPassword => "bad user name or password",
            Reason::NotAuthorized => "not authorized",
            Reason::ServerUnavailable => "server unavailable",
            Reason::ServerShuttingDown => "server shutting down",
            Reason::BadAuthenticationMethod => "bad authentication method",
            Reason::KeepAliveTimeout => "keep-alive timeout",
            Reason::SessionTakenOver => "session taken over",
            Reason::TopicFilterInvalid => "topic filter not valid",
            Reason::TopicNameInvalid => "topic name not valid",
            Reason::ReceiveMaximumExceeded => "receive maximum exceeded",
            Reason::TopicAliasInvalid => "topic alias not valid",
            Reason::PacketTooLarge => "packet too large",
            Reason::QuotaExceeded => "quota exceeded",
            Reason::AdministrativeAction => "administrative action",
            Reason::MaximumConnectTime => "maximum connect time",
        }
    }
}
