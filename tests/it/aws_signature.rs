//! Verifies AWS signatures for the mock services, independently of the library that the gateway signs with. Source: AWS
//! IAM User Guide, "Create a signed AWS API request".

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use ring::{digest, hmac};
use std::collections::BTreeMap;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// A request without a query string, as a service received it.
pub(crate) struct SignedRequest<'a> {
    pub(crate) method: &'a str,
    pub(crate) path: &'a str,
    pub(crate) headers: &'a BTreeMap<String, String>,
    pub(crate) body: &'a [u8],
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes))
}

impl SignedRequest<'_> {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    fn part(&self, name: &str) -> &str {
        self.header("authorization").split([' ', ',']).find_map(|part| part.strip_prefix(name)).unwrap_or_default()
    }

    /// Returns the access key ID, which is empty if the request is not signed.
    pub(crate) fn key_id(&self) -> &str {
        self.part("Credential=").split('/').next().unwrap_or_default()
    }

    /// Returns the reason why AWS would reject the request's signature.
    pub(crate) fn verify(&self, service: &str, secret: &str) -> Result<(), String> {
        let (_, scope) = self.part("Credential=").split_once('/').ok_or("not signed")?;
        let names = self.part("SignedHeaders=");
        let needs_signature =
            |name: &&String| ["host", "content-md5"].contains(&name.as_str()) || name.starts_with("x-amz-");
        if let Some(name) =
            self.headers.keys().filter(needs_signature).find(|name| !names.split(';').any(|it| it == *name))
        {
            return Err(format!("the header {name} is not signed"));
        }
        // Every service except S3 encodes the path a second time.
        let path = if service == "s3" { percent_decode_str(self.path).decode_utf8_lossy() } else { self.path.into() };
        let path = utf8_percent_encode(&path, ENCODED);
        let lines: String = names.split(';').map(|name| format!("{name}:{}\n", self.header(name))).collect();
        let request = format!("{}\n{path}\n\n{lines}\n{names}\n{}", self.method, sha256(self.body));
        let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{}", self.header("x-amz-date"), sha256(request.as_bytes()));
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signature = hex::encode(scope.split('/').chain([&*text]).fold(format!("AWS4{secret}").into_bytes(), mac));
        if self.part("Signature=") != signature || !scope.ends_with(&format!("/{service}/aws4_request")) {
            return Err(format!("the signature does not match; the canonical request is {request}"));
        }
        Ok(())
    }
}
