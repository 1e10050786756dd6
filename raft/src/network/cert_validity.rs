//! Reads a certificate's expiration time, which rustls does not expose.

use jiff::Timestamp;

/// Returns a certificate's expiration time in seconds since the Unix epoch, or `None` if it cannot be parsed. A time
/// before 1970 is returned as zero.
pub(super) fn expires_at(certificate: &[u8]) -> Option<u64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0))
}

/// Formats a Unix timestamp as a human-readable UTC date and time, to the minute.
pub(crate) fn format_time(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
    at.map_or_else(|| "a date in the far future".to_owned(), |at| at.strftime("%F at %H:%M UTC").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;
    use std::process::Command;

    fn made_by_rcgen(ends: u64) -> Vec<u8> {
        let mut params = CertificateParams::new(vec!["node-1".to_owned()]).unwrap();
        params.not_before = rcgen::date_time_ymd(1970, 1, 1);
        params.not_after = params.not_before + std::time::Duration::from_secs(ends);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    #[test]
    fn the_expiry_is_parsed_before_and_after_2050() {
        // The first time is encoded with a two-digit year, and the others with a four-digit year.
        for ends in [1_766_233_445, 2_524_608_000, 7_258_118_400] {
            assert_eq!(expires_at(&made_by_rcgen(ends)), Some(ends));
        }
    }

    #[test]
    fn the_parsed_expiry_matches_openssl() {
        let dir = tempfile::tempdir().unwrap();
        let openssl = |args: &str| {
            let ran = Command::new("openssl").args(args.split(' ')).current_dir(dir.path()).output().unwrap();
            assert!(ran.status.success(), "{args}: {}", String::from_utf8_lossy(&ran.stderr));
            String::from_utf8(ran.stdout).unwrap()
        };
        for (key, days) in [("rsa:2048", "1"), ("ec -pkeyopt ec_paramgen_curve:prime256v1", "20000")] {
            openssl(&format!("req -x509 -newkey {key} -nodes -days {days} -subj /CN=x -keyout key -out cert"));
            let said = openssl("x509 -in cert -noout -enddate -dateopt iso_8601");
            let certificate = CertificateDer::from_pem_file(dir.path().join("cert")).unwrap();
            let ends = Timestamp::from_second(expires_at(&certificate).unwrap().try_into().unwrap()).unwrap();
            assert_eq!(said.trim(), ends.strftime("notAfter=%F %TZ").to_string());
        }
    }

    #[test]
    fn a_truncated_certificate_has_no_expiry() {
        let whole = made_by_rcgen(1_766_233_445);
        for length in 0..whole.len() {
            assert_eq!(expires_at(&whole[..length]), None, "{length}");
        }
    }

    #[test]
    fn a_timestamp_is_formatted_to_the_minute() {
        assert_eq!(format_time(1_766_233_445), "2025-12-20 at 12:24 UTC");
        assert_eq!(format_time(u64::MAX), "a date in the far future");
    }
}
