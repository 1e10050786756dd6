//! Checks a request with inlined files against the provider's limits, so that another target can serve a request that
//! this provider would reject.
//!
//! Sources: "Request size limits" in Anthropic's API overview, Anthropic's "Claude on Vertex AI", "Request and
//! response" for Claude in the Bedrock user guide, OpenAI's "File inputs", and Gemini's "File input methods". They give
//! the limits in MB, which is read as MiB so that no request is rejected that the provider would accept.

use super::media_type::PDF;
use crate::cloud::Cloud;
use crate::{Error, Family, Wire};

const MIB: usize = 1 << 20;

/// The limit in MiB for all documents of an OpenAI request, and for each PDF of a Gemini request.
const DOCUMENT_MIB_MAX: usize = 50;

/// A summary of the uploaded files that were inlined into a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InlinedFiles {
    /// The total size of the files that are not text, images or audio.
    document_bytes: usize,
    largest_pdf_bytes: usize,
    /// The media type of the first file that is not text, an image or a PDF.
    other_type: Option<String>,
}

impl InlinedFiles {
    pub(super) fn add_document(&mut self, media_type: &str, bytes: usize) {
        self.document_bytes += bytes;
        if media_type == PDF {
            self.largest_pdf_bytes = self.largest_pdf_bytes.max(bytes);
        } else {
            self.add_other_type(media_type);
        }
    }

    pub(super) fn add_other_type(&mut self, media_type: &str) {
        self.other_type.get_or_insert_with(|| media_type.to_owned());
    }

    /// Checks that a provider with the API format `wire` accepts the files in a request of `request_bytes` bytes.
    ///
    /// # Errors
    /// Returns an error that gives the limit that the request exceeds, or the media type that is not supported.
    pub fn check(&self, wire: Wire, cloud: Option<Cloud>, request_bytes: usize) -> Result<(), Error> {
        let request = |limit_mib| check_size("this request with its files", request_bytes, limit_mib);
        match wire.family() {
            Family::Openai => check_size("this request's documents", self.document_bytes, DOCUMENT_MIB_MAX),
            Family::Gemini => check_size("a PDF file", self.largest_pdf_bytes, DOCUMENT_MIB_MAX).and(request(100)),
            Family::Anthropic => {
                if let Some(media_type) = &self.other_type {
                    let message = format!(
                        "This model's provider does not accept files of type {media_type}. Convert the file to PDF or \
                         text, or use another model."
                    );
                    return Err(Error::invalid("file_id", message));
                }
                request(match cloud {
                    Some(Cloud::Bedrock | Cloud::BedrockMantle) => 20,
                    Some(Cloud::Vertex) => 30,
                    Some(Cloud::Azure) | None => 32,
                })
            }
        }
    }
}

fn check_size(subject: &str, bytes: usize, limit_mib: usize) -> Result<(), Error> {
    if bytes <= limit_mib * MIB {
        return Ok(());
    }
    let mib = bytes.div_ceil(MIB);
    let message = format!(
        "The size of {subject} is {mib} MiB, but this model's provider accepts at most {limit_mib} MiB. Use fewer or \
         smaller files, or use another model."
    );
    Err(Error::invalid("file_id", message))
}
