//! Signs the JWT assertions with which a stored key obtains an access token (RFC 7523).

use jsonwebtoken::{EncodingKey, Header};
use serde_json::Value;

/// Returns a JWT signed with the RSA key in `pem`, or `None` if `pem` contains no such key.
pub(super) fn sign(pem: &str, header: &Header, claims: &Value) -> Option<String> {
    // The library reads only the first PEM block, and a certificate can precede the key.
    let key_start = pem[..pem.find("PRIVATE KEY-----")?].rfind("-----BEGIN")?;
    jsonwebtoken::encode(header, claims, &EncodingKey::from_rsa_pem(&pem.as_bytes()[key_start..]).ok()?).ok()
}
