//! Signs images with Ed25519. The signature also covers type and version, so an image cannot pass for another.

use ring::{
    digest::{SHA512, digest},
    signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey},
};

use super::Signed;

pub struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    pub fn new(seed: &[u8; 32]) -> SigningKey {
        SigningKey(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a key"))
    }

    pub fn public(&self) -> String {
        hex::encode(self.0.public_key())
    }

    pub fn sign(&self, image: &Signed) -> String {
        hex::encode(self.0.sign(message(image).as_bytes()))
    }
}

/// Without a signature.
pub fn describe(device_type: &str, version: &str, content: &[u8]) -> Signed {
    let (size, sha512) = (content.len() as u64, hex::encode(digest(&SHA512, content)));
    Signed { device_type: device_type.into(), version: version.into(), size, sha512, signature: String::new() }
}

pub fn is_valid(image: &Signed, public_key: &str) -> bool {
    let (Ok(key), Ok(signature)) = (hex::decode(public_key), hex::decode(&image.signature)) else { return false };
    UnparsedPublicKey::new(&ED25519, key).verify(message(image).as_bytes(), &signature).is_ok()
}

/// Whether the text can be the type or version of an image. Devices use these in names of files.
pub fn is_label(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte));
    text.len() <= 64 && text.starts_with(|first: char| first.is_ascii_alphanumeric()) && is_plain
}

fn message(Signed { device_type, version, size, sha512, .. }: &Signed) -> String {
    format!("millpond-firmware-1\n{device_type}\n{version}\n{size}\n{sha512}\n")
}
