//! Macros that embed the Git commit in a program, for `--version` and the startup log.
//!
//! A build script would recompile every target of its package after each commit, including the integration tests.
//! These macros instead make only the calling crate depend on Git's files. Call them only in a program's `main`.

mod checkout;

use checkout::Checkout;
use proc_macro::TokenStream;
use std::path::Path;

/// The build-time environment variable that sets the commit, for sources without a `.git` directory.
const OVERRIDE: &str = "GATEWAY_COMMIT";
const SHOWN_DIGITS: usize = 12;

/// Expands to the version with its commit, e.g. `"0.2.0 (b02cc41c0f3a)"`, or to `"0.2.0"` if the commit is unknown.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    expand(|commit| {
        let suffix = commit.map(|commit| format!(" ({commit})")).unwrap_or_default();
        format!("concat!(env!(\"CARGO_PKG_VERSION\"), {suffix:?})")
    })
}

/// Expands to the abbreviated commit as an `Option<&'static str>`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    expand(|commit| format!("{commit:?}"))
}

fn expand(expression: fn(Option<&str>) -> String) -> TokenStream {
    let package_dir = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let given = std::env::var_os(OVERRIDE).unwrap_or_default();
    source_code(&given.to_string_lossy(), Path::new(&package_dir), expression).parse().expect("the code is valid")
}

/// Returns a block that evaluates to `expression`. Its unused constants add nothing to the program, but they make Cargo
/// recompile the calling crate when the variable or one of the files changes.
fn source_code(given: &str, package_dir: &Path, expression: fn(Option<&str>) -> String) -> String {
    let checkout = match given {
        "" => Checkout::containing(package_dir),
        _ if checkout::is_commit(given) => Checkout { commit: Some(given.to_owned()), files: Vec::new() },
        _ => {
            let message = format!("{OVERRIDE} must be a commit ID of 7 to 64 hexadecimal digits, but it is `{given}`");
            return format!("compile_error!({message:?})");
        }
    };
    let files = checkout.files.iter().map(|file| format!("const _: &[u8] = include_bytes!({file:?});"));
    let files: String = files.collect();
    let value = expression(checkout.commit.as_deref().map(|commit| commit.get(..SHOWN_DIGITS).unwrap_or(commit)));
    format!("{{ const _: Option<&str> = option_env!({OVERRIDE:?}); {files} {value} }}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_sets_the_commit_and_must_be_a_commit_id() {
        let code = |given| source_code(given, Path::new("absent"), |commit| format!("{commit:?}"));
        let tracked = r#"{ const _: Option<&str> = option_env!("GATEWAY_COMMIT"); "#;
        assert_eq!(code("0123456789abcdef"), format!(r#"{tracked} Some("0123456789ab") }}"#));
        assert_eq!(code("0123456"), format!(r#"{tracked} Some("0123456") }}"#));
        assert_eq!(code(""), format!("{tracked} None }}"));
        assert!(code("main").starts_with(r#"compile_error!("GATEWAY_COMMIT must be a commit ID"#));
    }
}
