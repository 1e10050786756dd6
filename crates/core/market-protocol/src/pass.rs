//! Passes: with one a buyer's gateway calls a supplier's, which asks nobody whether it is good.

use crate::money::Price;
use crate::signed::{self, BadSignature, PublicKey, SigningKey};
use serde::{Deserialize, Serialize};

/// How long a pass is good.
pub const VALID_S: u64 = 600;

/// How long the one is good that a buyer keeps for when the marketplace is away. Both have one id, so that they pay together.
pub const LASTING_S: u64 = 24 * 3_600;

/// How far the clocks of two gateways may be apart.
const CLOCKS_S: u64 = 60;

/// What a request under a pass carries: the pass, the request's id, and when it was signed, a point, and the signature.
pub const HEADERS: [&str; 3] = ["x-tokligence-pass", "x-tokligence-pass-request", "x-tokligence-pass-signature"];

/// What a supplier gets from the marketplace about a buyer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pass {
    /// Its id. A pass that is renewed keeps it.
    pub id: String,
    /// Where the supplier's gateway is.
    pub endpoint: String,
    /// The model that is sold.
    pub model: String,
    /// What it costs.
    pub price: Price,
    /// What all requests under this id may cost together, commission included, in nano-dollars.
    pub max_nano_usd: u64,
    /// Whose signature each request has.
    pub buyer: PublicKey,
    /// Until when it is good, in seconds since 1970.
    pub until_s: u64,
}

/// Why a request is not served for a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The marketplace did not sign it.
    #[error("the marketplace has not signed this pass")]
    Forged,
    /// It is over.
    #[error("the pass is over: discover again")]
    Over,
    /// It is for another supplier, or a model that this one does not sell.
    #[error("the pass is for another endpoint, or a model that is not sold here")]
    Elsewhere,
    /// The buyer did not sign the request, or signed another one.
    #[error("the buyer has not signed this request")]
    Unsigned,
}

/// One request under a pass, as its buyer signs it.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The pass's id.
    pub pass: &'a str,
    /// The request's own id.
    pub id: &'a str,
    /// SHA-256 of its body, in hexadecimal digits.
    pub body: &'a str,
    /// When it was signed, in seconds since 1970.
    pub at_s: u64,
}

impl Pass {
    /// Signs it, as the marketplace.
    pub fn seal(&self, marketplace: &SigningKey) -> String {
        marketplace.seal("pass", self)
    }

    /// Reads a pass, and checks that it is for this endpoint at this moment. For which model is in it.
    ///
    /// # Errors
    /// See [`Unfit`].
    pub fn open(sealed: &str, marketplace: &PublicKey, endpoint: &str, now_s: u64) -> Result<Self, Unfit> {
        let pass: Self = marketplace.open("pass", sealed).map_err(|BadSignature| Unfit::Forged)?;
        match () {
            () if pass.until_s.saturating_add(CLOCKS_S) < now_s => Err(Unfit::Over),
            () if pass.endpoint != endpoint => Err(Unfit::Elsewhere),
            () => Ok(pass),
        }
    }

    /// Checks that its buyer signed this request lately.
    ///
    /// # Errors
    /// [`Unfit::Unsigned`].
    pub fn check(&self, request: &Request<'_>, signature: &str, now_s: u64) -> Result<(), Unfit> {
        if request.pass != self.id || request.at_s.abs_diff(now_s) > CLOCKS_S {
            return Err(Unfit::Unsigned);
        }
        request.is_signed(&self.buyer, signature).map_err(|BadSignature| Unfit::Unsigned)
    }
}

/// The id of a pass that somebody else is to check, and until when it is good; none where it is no pass.
pub fn content(sealed: &str) -> Option<(String, u64)> {
    signed::content::<Pass>(sealed).map(|pass| (pass.id, pass.until_s))
}

impl Request<'_> {
    /// Whether a buyer signed it, at whatever time.
    ///
    /// # Errors
    /// [`BadSignature`].
    pub fn is_signed(&self, buyer: &PublicKey, signature: &str) -> Result<(), BadSignature> {
        buyer.check("request", &[self.pass, self.id, self.body, &self.at_s.to_string()], signature)
    }

    /// Signs it, as the buyer. Gives the [`HEADERS`] with what they say, the pass as the marketplace sealed it.
    pub fn headers(&self, sealed: &str, buyer: &SigningKey) -> [(&'static str, String); 3] {
        let [pass, request, signature] = HEADERS;
        let signed = format!("{}.{}", self.at_s, self.sign(buyer));
        [(pass, sealed.to_owned()), (request, self.id.to_owned()), (signature, signed)]
    }

    /// Signs it, as the buyer.
    pub fn sign(&self, buyer: &SigningKey) -> String {
        buyer.sign("request", &[self.pass, self.id, self.body, &self.at_s.to_string()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000;

    #[test]
    fn a_pass_is_good_for_its_buyer_at_its_endpoint_for_its_model_until_it_is_over() {
        let (marketplace, buyer) = (SigningKey::of(&[1; 32]), SigningKey::of(&[2; 32]));
        let pass = Pass {
            id: "p1".to_owned(),
            endpoint: "https://gpu.example.org".to_owned(),
            model: "llama".to_owned(),
            price: Price::default(),
            max_nano_usd: 5,
            buyer: buyer.public(),
            until_s: NOW + VALID_S,
        };
        let sealed = pass.seal(&marketplace);
        let open = |sealed: &str, key: &SigningKey, endpoint: &str, now_s: u64| {
            Pass::open(sealed, &key.public(), endpoint, now_s)
        };
        let here = "https://gpu.example.org";
        assert_eq!(open(&sealed, &marketplace, here, NOW), Ok(pass.clone()));
        assert_eq!(open(&pass.seal(&buyer), &marketplace, here, NOW), Err(Unfit::Forged));
        assert_eq!(open(&sealed, &marketplace, here, NOW + VALID_S + 61), Err(Unfit::Over));
        assert_eq!(open(&sealed, &marketplace, "https://other.example.org", NOW), Err(Unfit::Elsewhere));
        assert_eq!((content(&sealed), content("a.b")), (Some(("p1".to_owned(), pass.until_s)), None));

        let request = Request { pass: "p1", id: "r1", body: "00ff", at_s: NOW };
        let signature = request.sign(&buyer);
        assert_eq!(pass.check(&request, &signature, NOW + 5), Ok(()));
        for (other, now_s) in [
            (Request { id: "r2", ..request }, NOW),
            (Request { body: "00fe", ..request }, NOW),
            (Request { at_s: NOW + 1, ..request }, NOW),
            (request, NOW + 61),
        ] {
            assert_eq!(pass.check(&other, &signature, now_s), Err(Unfit::Unsigned), "{other:?}");
        }
        assert_eq!(pass.check(&request, &request.sign(&marketplace), NOW), Err(Unfit::Unsigned));
    }
}
