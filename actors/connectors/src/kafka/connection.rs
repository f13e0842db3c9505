//! A connection to one broker, with its login.

use anyhow::{Context, Result, anyhow, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError,
    messages::{self, ApiKey, RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest},
    protocol::{Decodable, Encodable, HeaderVersion, StrBytes},
};
use millpond_env::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Client, Sasl, scram::Scram};
use crate::{
    address::{Address, CONNECT_TIMEOUT},
    login, within,
};

/// A broker sends its first batch whole. It has accepted that in one request, which `socket.request.max.bytes` limits to
/// 100 MiB by default.
const RESPONSE_BYTES_MAX: usize = 101 << 20;
const SCRAM_FAILED: &str = "the login with scram-sha-256 failed (hint: use kafka+tls://, or set `sasl`; `plain` without TLS \
                            sends the password in the clear)";

pub struct Connection {
    stream: Box<dyn Stream>,
    client_id: StrBytes,
    /// The number of the last request.
    sent: i32,
}

pub fn checked(code: i16) -> Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(anyhow!("the broker responded with {error}")))
}

impl Connection {
    pub async fn open(client: &Client, address: &Address) -> Result<Connection> {
        let stream = address.connect(&client.env, &client.login).await?;
        let mut connection = Connection { stream, client_id: client.id.clone().into(), sent: 0 };
        let sasl = client.sasl.unwrap_or(Sasl::default_for(address.has_tls));
        let failed = if client.sasl.is_none() && !address.has_tls { SCRAM_FAILED } else { "the login failed" };
        within(&client.env, CONNECT_TIMEOUT, connection.log_in(client, sasl)).await.context(failed)?;
        Ok(connection)
    }

    async fn log_in(&mut self, Client { env, login, .. }: &Client, sasl: Sasl) -> Result<()> {
        let Some(user) = &login.user else { return Ok(()) };
        let password = login::password(env, login).await?.unwrap_or_default();
        let mechanism = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"][sasl as usize];
        let response = self.request(&SaslHandshakeRequest::default().with_mechanism(mechanism.into()), 1).await?;
        checked(response.error_code).with_context(|| format!("the broker offers {:?}", response.mechanisms))?;
        if sasl == Sasl::Plain {
            return self.authenticate(format!("\0{user}\0{password}")).await.map(drop);
        }
        let nonce = blake3::hash(&env.entropy.seed("scram")).to_hex();
        let scram = Scram { sasl, user, password: &password, nonce: &nonce };
        let (proof, expected) = scram.respond(&self.authenticate(scram.first()).await?)?;
        ensure!(self.authenticate(proof).await? == expected, "the broker does not know the password");
        Ok(())
    }

    async fn authenticate(&mut self, message: String) -> Result<String> {
        let response = self.request(&SaslAuthenticateRequest::default().with_auth_bytes(message.into()), 0).await?;
        checked(response.error_code)?;
        Ok(String::from_utf8_lossy(&response.auth_bytes).into_owned())
    }

    pub async fn request<R: Request + Sync>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.send(request, version).await?;
        self.receive::<R>(version).await
    }

    pub async fn send<R: Request + Sync>(&mut self, request: &R, version: i16) -> Result<()> {
        self.sent = self.sent.wrapping_add(1);
        let header = RequestHeader::default().with_request_api_key(R::KEY as i16).with_request_api_version(version);
        let header = header.with_correlation_id(self.sent).with_client_id(Some(self.client_id.clone()));
        let mut out = BytesMut::zeroed(4);
        header.encode(&mut out, R::header_version(version))?;
        request.encode(&mut out, version)?;
        let length = out.len() as u32 - 4;
        out[..4].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&out).await?;
        Ok(self.stream.flush().await?)
    }

    pub async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response> {
        let length = self.stream.read_u32().await.context("the broker closed the connection")? as usize;
        ensure!(
            length <= RESPONSE_BYTES_MAX,
            "the server is not Kafka, or it requires kafka+tls://, or a batch exceeds 100 MiB"
        );
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).await?;
        let mut bytes = Bytes::from(bytes);
        let header = ResponseHeader::decode(&mut bytes, R::Response::header_version(version))?;
        ensure!(header.correlation_id == self.sent, "the broker responded to another request");
        R::Response::decode(&mut bytes, version)
    }
}

/// The library has this trait only together with the code for brokers, which doubles its build.
pub trait Request: Encodable + HeaderVersion {
    const KEY: ApiKey;
    type Response: Decodable + HeaderVersion;
}

impl Request for messages::ApiVersionsRequest {
    const KEY: ApiKey = ApiKey::ApiVersions;
    type Response = messages::ApiVersionsResponse;
}

impl Request for messages::FetchRequest {
    const KEY: ApiKey = ApiKey::Fetch;
    type Response = messages::FetchResponse;
}

impl Request for messages::ListOffsetsRequest {
    const KEY: ApiKey = ApiKey::ListOffsets;
    type Response = messages::ListOffsetsResponse;
}

impl Request for messages::OffsetForLeaderEpochRequest {
    const KEY: ApiKey = ApiKey::OffsetForLeaderEpoch;
    type Response = messages::OffsetForLeaderEpochResponse;
}

impl Request for messages::InitProducerIdRequest {
    const KEY: ApiKey = ApiKey::InitProducerId;
    type Response = messages::InitProducerIdResponse;
}

impl Request for messages::MetadataRequest {
    const KEY: ApiKey = ApiKey::Metadata;
    type Response = messages::MetadataResponse;
}

impl Request for messages::ProduceRequest {
    const KEY: ApiKey = ApiKey::Produce;
    type Response = messages::ProduceResponse;
}

impl Request for SaslAuthenticateRequest {
    const KEY: ApiKey = ApiKey::SaslAuthenticate;
    type Response = messages::SaslAuthenticateResponse;
}

impl Request for SaslHandshakeRequest {
    const KEY: ApiKey = ApiKey::SaslHandshake;
    type Response = messages::SaslHandshakeResponse;
}

#[cfg(test)]
mod tests {
    use millpond_env::testing;

    use super::*;
    use crate::{kafka::SCHEME, login::Login};

    #[tokio::test]
    async fn without_tls_the_default_login_does_not_send_the_password() {
        let env = testing::blank_env();
        let mut listener = env.net.listen(([127, 0, 0, 1], 0).into()).await.unwrap();
        let url = format!("kafka://{}", listener.local_addr());
        let address = Address::parse(&url, SCHEME).unwrap();
        let login = Login { user: Some("anna".into()), password: Some("secret".into()), ..Login::default() };
        let client = Client { env, url, login, sasl: None, id: "test".into() };
        let first_request = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; stream.read_u32().await.unwrap() as usize];
            stream.read_exact(&mut request).await.unwrap();
            request
        };
        let (opened, request) = tokio::join!(Connection::open(&client, &address), first_request);
        assert!(request.ends_with(b"SCRAM-SHA-256"), "{request:?}");
        assert!(opened.is_err_and(|error| error.to_string().contains("set `sasl`")));
    }
}
