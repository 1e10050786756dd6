//! Passes, which authorize a buyer's gateway to call a supplier's gateway. The supplier verifies a pass locally,
//! without calling the marketplace.

use crate::money::Price;
use crate::signing::{self, BadSignature, PublicKey, SigningKey};
use serde::{Deserialize, Serialize};

/// The lifetime in seconds of a regular pass, the marketplace's authorization for one buyer to purchase from one
/// supplier.
pub const LIFETIME_S: u64 = 600;

/// The lifetime in seconds of a backup pass, which lets a buyer keep calling a supplier during a marketplace outage. A
/// backup pass has the same ID as the buyer's regular pass, so the two share one spending limit.
pub const LONG_LIFETIME_S: u64 = 24 * 3_600;

/// The maximum tolerated difference between the clocks of two gateways, in seconds.
const CLOCK_SKEW_S: u64 = 60;

/// The names of the three headers of a marketplace request, which carry the pass (the buyer's authorization), the
/// request ID and the signature. The signature header has the form `TIMESTAMP.SIGNATURE`.
pub const HEADERS: [&str; 3] = ["x-tokligence-pass", "x-tokligence-pass-request", "x-tokligence-pass-signature"];

/// An authorization from the marketplace for one buyer to purchase from one supplier.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// The ID of the pass, which stays the same when the pass is renewed.
    pub id: String,
    /// The URL of the supplier's gateway.
    pub endpoint: String,
    /// The model that is sold.
    pub model: String,
    /// The price of the model.
    pub price: Price,
    /// The spending limit for all requests under this pass ID, including the commission, in nanodollars.
    pub max_nano_usd: u64,
    /// The public key of the buyer, who must sign each request.
    pub buyer: PublicKey,
    /// The expiration time, in seconds since the Unix epoch.
    pub until_s: u64,
}

/// The reason that a supplier rejects a buyer's marketplace pass, or the request that is signed under it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PassError {
    /// The marketplace did not sign the pass.
    #[error("The marketplace pass does not have a valid signature.")]
    Forged,
    /// The pass has expired.
    #[error("The marketplace pass has expired. Request a new pass from the marketplace.")]
    Expired,
    /// The pass is for another supplier, or for a model that this supplier does not sell.
    #[error(
        "The marketplace pass was issued for a different endpoint, or for a model that this gateway does not sell."
    )]
    WrongSupplier,
    /// The buyer's signature is missing or does not match the request.
    #[error("The request does not have a valid signature from the buyer.")]
    Unsigned,
}

/// The fields of a request that the buyer signs.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The ID of the marketplace pass that authorizes the request.
    pub pass: &'a str,
    /// The ID of the request.
    pub id: &'a str,
    /// The SHA-256 hash of the request body, in hexadecimal.
    pub body_hash: &'a str,
    /// The time of signing, in seconds since the Unix epoch.
    pub at_s: u64,
}

impl Pass {
    /// Signs the pass with the marketplace's key, and returns it as a token.
    pub fn sign(&self, marketplace: &SigningKey) -> String {
        marketplace.sign_token("pass", self)
    }

    /// Decodes a pass, and verifies that it is valid for `endpoint` at `now_s`. The caller must check the model in the
    /// returned pass.
    ///
    /// # Errors
    /// Returns an error if the signature is invalid, the pass has expired or the pass is for another endpoint. See
    /// [`PassError`].
    pub fn verify(token: &str, marketplace: &PublicKey, endpoint: &str, now_s: u64) -> Result<Self, PassError> {
        let pass: Self = marketplace.verify_token("pass", token).map_err(|BadSignature| PassError::Forged)?;
        match () {
            () if pass.until_s.saturating_add(CLOCK_SKEW_S) < now_s => Err(PassError::Expired),
            () if pass.endpoint != endpoint => Err(PassError::WrongSupplier),
            () => Ok(pass),
        }
    }

    /// Verifies that the buyer of this pass signed `request` recently.
    ///
    /// # Errors
    /// Returns [`PassError::Unsigned`] if the request is for another pass, its timestamp is not current or its signature is
    /// invalid.
    pub fn verify_request(&self, request: &Request<'_>, signature: &str, now_s: u64) -> Result<(), PassError> {
        if request.pass != self.id || request.at_s.abs_diff(now_s) > CLOCK_SKEW_S {
            return Err(PassError::Unsigned);
        }
        request.verify_signature(&self.buyer, signature).map_err(|BadSignature| PassError::Unsigned)
    }
}

/// Returns the ID and expiration time of a pass without verifying its signature, or `None` if `token` is not a pass.
pub fn decode_unverified(token: &str) -> Option<(String, u64)> {
    signing::decode_unverified::<Pass>(token).map(|pass| (pass.id, pass.until_s))
}

impl Request<'_> {
    /// Verifies that `buyer` signed this request, regardless of when.
    pub fn verify_signature(&self, buyer: &PublicKey, signature: &str) -> Result<(), BadSignature> {
        buyer.verify("request", &[self.pass, self.id, self.body_hash, &self.at_s.to_string()], signature)
    }

    /// Signs the request with the buyer's key, and returns the [`HEADERS`] with their values. `token` is the pass as
    /// the marketplace signed it.
    pub fn signed_headers(&self, token: &str, buyer: &SigningKey) -> [(&'static str, String); 3] {
        let [pass, request, signature] = HEADERS;
        let signed = format!("{}.{}", self.at_s, self.sign(buyer));
        [(pass, token.to_owned()), (request, self.id.to_owned()), (signature, signed)]
    }

    /// Signs the request with the buyer's key, and returns the signature in base64url.
    pub fn sign(&self, buyer: &SigningKey) -> String {
        buyer.sign("request", &[self.pass, self.id, self.body_hash, &self.at_s.to_string()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000;

    #[test]
    fn a_pass_is_valid_for_its_buyer_endpoint_and_model_until_it_expires() {
        let marketplace = SigningKey::from_seed(&[1; 32]);
        let buyer = SigningKey::from_seed(&[2; 32]);
        let pass = Pass {
            id: "p1".to_owned(),
            endpoint: "https://gpu.example.org".to_owned(),
            model: "llama".to_owned(),
            price: Price::default(),
            max_nano_usd: 5,
            buyer: buyer.public_key(),
            until_s: NOW + LIFETIME_S,
        };
        let sealed = pass.sign(&marketplace);
        let open = |sealed: &str, key: &SigningKey, endpoint: &str, now_s: u64| {
            Pass::verify(sealed, &key.public_key(), endpoint, now_s)
        };
        let here = "https://gpu.example.org";
        assert_eq!(open(&sealed, &marketplace, here, NOW), Ok(pass.clone()));
        assert_eq!(open(&pass.sign(&buyer), &marketplace, here, NOW), Err(PassError::Forged));
        assert_eq!(open(&sealed, &marketplace, here, NOW + LIFETIME_S + 61), Err(PassError::Expired));
        assert_eq!(open(&sealed, &marketplace, "https://other.example.org", NOW), Err(PassError::WrongSupplier));
        assert_eq!(
            (decode_unverified(&sealed), decode_unverified("a.b")),
            (Some(("p1".to_owned(), pass.until_s)), None)
        );

        let request = Request { pass: "p1", id: "r1", body_hash: "00ff", at_s: NOW };
        let signature = request.sign(&buyer);
        assert_eq!(pass.verify_request(&request, &signature, NOW + 5), Ok(()));
        for (other, now_s) in [
            (Request { id: "r2", ..request }, NOW),
            (Request { body_hash: "00fe", ..request }, NOW),
            (Request { at_s: NOW + 1, ..request }, NOW),
            (request, NOW + 61),
        ] {
            assert_eq!(pass.verify_request(&other, &signature, now_s), Err(PassError::Unsigned), "{other:?}");
        }
        assert_eq!(pass.verify_request(&request, &request.sign(&marketplace), NOW), Err(PassError::Unsigned));
    }
}
