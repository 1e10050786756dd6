//! Secrets in the configuration. Only their source is ever displayed, never their value.

use super::{address, foreign_variable, secret_cache, secret_command};
use jobs::blocking;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;

/// A secret or its source: `env:NAME`, `file:PATH`, `command:PROGRAM ARGUMENTS`, or the literal secret. An empty value
/// means no secret.
///
/// `Debug`, `Display` and `Serialize` never show the secret itself. They show only the variable name, file path or
/// program name, and redact anything else.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(
    String,
    /// Whether the gateway chose this source, because it is a provider's usual environment variable.
    #[serde(skip)]
    bool,
);

/// The reason why a secret could not be read. The error never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// The environment variable is not set or is not valid Unicode.
    #[error("environment variable `{0}` is not set")]
    Variable(String),
    /// The environment variable is empty.
    #[error("environment variable `{0}` is empty")]
    EmptyVariable(String),
    /// The file cannot be read.
    #[error("failed to read secret file `{path}`: {cause}")]
    File {
        /// The path of the file.
        path: String,
        /// The operating system's error message.
        cause: String,
    },
    /// The file is empty.
    #[error("secret file `{0}` is empty")]
    EmptyFile(String),
    /// The value refers to an environment variable in an unsupported syntax, such as `${NAME}` or `os.environ/NAME`.
    /// The field is the equivalent `env:NAME` form.
    #[error("uses an unsupported syntax; write `{0}` instead")]
    Foreign(String),
    /// The command did not produce a secret.
    #[error("failed to get the secret from `{program}`: {cause}")]
    Command {
        /// The name of the command's program. The arguments are omitted, because they may contain secrets.
        program: String,
        /// The reason for the failure.
        cause: String,
    },
}

/// The prefix of a `Secret` whose value is the output of a command.
const COMMAND: &str = "command:";

impl Secret {
    /// Creates a secret from the text of a configuration value.
    pub fn new(source: impl Into<String>) -> Self {
        Self(source.into(), false)
    }

    /// Creates the provider API key that a model gets from the environment variable `name` if it specifies no key.
    pub(super) fn from_default_variable(name: &str) -> Self {
        Self(format!("env:{name}"), true)
    }

    /// Returns the environment variable, if this secret was created by [`Self::from_default_variable`].
    pub(super) fn default_variable(&self) -> Option<&str> {
        self.0.strip_prefix("env:").filter(|_| self.1)
    }

    /// Returns whether no secret is configured.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name of the `[secrets]` entry, if the value is a `secret:NAME` reference.
    pub(super) fn reference_name(&self) -> Option<&str> {
        self.0.strip_prefix("secret:")
    }

    pub(super) fn is_text(&self, text: &str) -> bool {
        self.0 == text
    }

    /// Returns whether a value refers to an environment variable, a file or a command on this machine.
    pub fn is_local_source(text: &str) -> bool {
        ["env:", "file:", COMMAND].iter().any(|source| text.starts_with(source))
    }

    /// Returns the secret to use as a provider API key. It is empty if the value is a reference that the gateway does
    /// not expand, such as `%NAME%`, so that the reference is never sent as the key.
    #[must_use]
    pub fn provider_key(&self) -> Self {
        let is_reference = self.reference_name().is_some() || foreign_variable(&self.0).is_some();
        if is_reference { Self::default() } else { self.clone() }
    }

    /// If `text` is a `command:` secret, adds its command to the allowlist of commands that can be run. Call this only
    /// for the node's own configuration, never for values received over HTTP.
    pub fn allow_command(text: &str) {
        text.strip_prefix(COMMAND).into_iter().for_each(secret_command::allow);
    }

    /// Returns the secret without blocking. Concurrent callers share one read of a file or run of a command, and its
    /// result is cached briefly.
    pub async fn fetch(&self) -> Result<String, SecretError> {
        let can_block = self.0.starts_with("file:") || self.0.starts_with(COMMAND);
        if can_block { secret_cache::fetch(&self.0).await } else { self.reveal() }
    }

    /// Returns the secret from its `env:`, `file:` or `command:` source, without trailing line breaks.
    ///
    /// This blocks the caller for as long as the file or command takes. Use it only to load and validate the
    /// configuration, and [`Secret::fetch`] while serving requests.
    ///
    /// # Errors
    /// Returns an error if the variable, file or command yields no value, or if a variable is referenced in an
    /// unsupported syntax.
    pub fn reveal(&self) -> Result<String, SecretError> {
        // A literal key can start with `$`, but never with one of these prefixes.
        let is_foreign = self.0.starts_with("os.environ/") || self.0.starts_with("${");
        if let Some(suggestion) = self.suggested_reference().filter(|_| is_foreign) {
            return Err(SecretError::Foreign(suggestion));
        }
        if let Some(name) = self.0.strip_prefix("env:") {
            let value = std::env::var(name).map_err(|_| SecretError::Variable(name.to_owned()))?;
            let secret = value.trim_end_matches(['\r', '\n']);
            return if secret.is_empty() {
                Err(SecretError::EmptyVariable(name.to_owned()))
            } else {
                Ok(secret.to_owned())
            };
        }
        if let Some(path) = self.0.strip_prefix("file:") {
            let text = blocking::in_place(|| base::text_file::read(path))
                .map_err(|cause| SecretError::File { path: path.to_owned(), cause: cause.to_string() })?;
            let secret = text.trim_end_matches(['\r', '\n']);
            return if secret.is_empty() {
                Err(SecretError::EmptyFile(path.to_owned()))
            } else {
                Ok(secret.to_owned())
            };
        }
        if let Some(command) = self.0.strip_prefix(COMMAND) {
            let printed = blocking::in_place(|| secret_command::cached_output(command))
                .map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
            let printed = printed.and_then(|secret| {
                if secret.is_empty() { Err("the command printed nothing".into()) } else { Ok(secret) }
            });
            return printed.map_err(|cause| SecretError::Command { program: self.display_source().to_owned(), cause });
        }
        Ok(self.0.clone())
    }

    /// Returns the secret of a setting that cannot use a `secret:NAME` reference, or the message for its problem.
    pub(super) fn reveal_direct(&self) -> Result<String, String> {
        if self.reference_name().is_some() {
            let message = "cannot refer to `[secrets]`, which is for settings made at runtime; use `env:NAME`, \
                           `file:PATH` or `command:PROGRAM`";
            return Err(message.to_owned());
        }
        self.reveal().map_err(|error| error.to_string())
    }

    /// Returns the secret as the URL of a database or a similar service, percent-encoding its password if necessary.
    pub fn reveal_address(&self) -> Result<String, SecretError> {
        self.reveal().map(|address| address::encode_password(&address))
    }

    /// Returns the `env:NAME` equivalent of a variable reference in the syntax of other gateways or shells:
    /// `os.environ/NAME`, `${NAME}` or `$NAME`.
    pub(super) fn suggested_reference(&self) -> Option<String> {
        let braced = self.0.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        let name = self.0.strip_prefix("os.environ/").or(braced).or_else(|| self.0.strip_prefix('$'))?;
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_name.then(|| format!("env:{name}"))
    }

    fn display_source(&self) -> &str {
        match self.0.as_str() {
            "" => "",
            source if source.starts_with("env:") || source.starts_with("file:") => source,
            source if source.starts_with(COMMAND) => source.split_whitespace().next().unwrap_or_default(),
            _ => crate::redact::HIDDEN,
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({})", self.display_source())
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.display_source())
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.display_source())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_secret_is_never_shown() {
        let secret = Secret::new("sk-hunter2");
        let shown = format!("{secret} {secret:?} {}", serde_json::to_string(&secret).unwrap());
        assert!(!shown.contains("hunter2"), "{shown}");
        assert_eq!(secret.reveal().unwrap(), "sk-hunter2");
    }

    #[test]
    fn a_file_secret_loses_its_line_break() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        for text in [&b"abc\n"[..], b"abc\r\n", b"\xef\xbb\xbfabc", b"\xff\xfea\0b\0c\0\r\0\n\0", b"abc"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(Secret::new(format!("file:{}", path.display())).reveal().unwrap(), "abc");
        }
        std::fs::write(&path, "\n").unwrap();
        assert!(matches!(Secret::new(format!("file:{}", path.display())).reveal(), Err(SecretError::EmptyFile(_))));
    }

    #[test]
    fn a_command_secret_is_its_output_and_its_arguments_are_hidden() {
        for command in ["command:printf '%s\\n' sk-hunter2", "command:true sk-hunter2", "command:false sk-hunter2"] {
            Secret::allow_command(command);
        }
        let secret = Secret::new("command:printf '%s\\n' sk-hunter2");
        assert_eq!((secret.reveal().unwrap().as_str(), secret.to_string().as_str()), ("sk-hunter2", "command:printf"));
        let error = |command: &str| Secret::new(command).reveal().unwrap_err().to_string();
        assert_eq!(
            error("command:true sk-hunter2"),
            "failed to get the secret from `command:true`: the command printed nothing"
        );
        assert_eq!(
            error("command:false sk-hunter2"),
            "failed to get the secret from `command:false`: the command failed with exit status: 1"
        );
    }

    #[test]
    fn variable_references_in_other_products_syntax_are_recognized() {
        let meant = ["os.environ/OPENAI_API_KEY", "${OPENAI_API_KEY}", "$OPENAI_API_KEY", "sk-$1", "env:A", "$"]
            .map(|text| Secret::new(text).suggested_reference());
        assert_eq!(meant.iter().flatten().count(), 3);
        assert_eq!(meant[0].as_deref(), Some("env:OPENAI_API_KEY"));
        assert_eq!(
            Secret::new("${A}").reveal().unwrap_err().to_string(),
            "uses an unsupported syntax; write `env:A` instead"
        );
        assert_eq!(Secret::new("$A").reveal().unwrap(), "$A", "a key may begin so");
    }

    #[test]
    fn a_missing_variable_is_reported() {
        let error = Secret::new("env:TOKLIGENCE_SURELY_ABSENT").reveal().unwrap_err();
        assert_eq!(error.to_string(), "environment variable `TOKLIGENCE_SURELY_ABSENT` is not set");
    }
}
