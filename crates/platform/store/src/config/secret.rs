//! Secrets in configuration: where they stand, never what they are, is shown.

use super::{address, secret_cache, secret_command};
use jobs::blocking;
use serde::{Deserialize, Serialize, Serializer};
use std::fmt;

/// A secret, or where to find it: `env:NAME`, `file:PATH`, `command:PROGRAM ARGUMENTS`, or the secret itself. Empty means none.
///
/// Never shown: `Debug`, `Display` and `Serialize` give the source of an `env:` or `file:` secret and the program of a command, and hide any other.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

/// Why a secret cannot be had. Holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// The variable is absent or not text.
    #[error("environment variable `{0}` is not set")]
    Variable(String),
    /// The variable holds nothing.
    #[error("environment variable `{0}` is empty")]
    EmptyVariable(String),
    /// The file cannot be read.
    #[error("secret file `{path}` cannot be read: {cause}")]
    File {
        /// The file.
        path: String,
        /// What the system said.
        cause: String,
    },
    /// The file holds nothing.
    #[error("secret file `{0}` is empty")]
    EmptyFile(String),
    /// It names a variable as other gateways and shells do.
    #[error("is written `{0}` here")]
    Foreign(String),
    /// The command gives none.
    #[error("`{program}` gives no secret: {cause}")]
    Command {
        /// The command without its arguments, which may be secret themselves.
        program: String,
        /// What became of it.
        cause: String,
    },
}

/// How a command begins.
const COMMAND: &str = "command:";

impl Secret {
    /// Takes the text of a configuration value.
    pub fn new(source: impl Into<String>) -> Self {
        Self(source.into())
    }

    /// Whether none is configured.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of one in `[secrets]`, where it is such a name: `secret:NAME`.
    pub(super) fn name(&self) -> Option<&str> {
        self.0.strip_prefix("secret:")
    }

    pub(super) fn is_text(&self, text: &str) -> bool {
        self.0 == text
    }

    /// Whether it names a variable, a file or a command of this machine.
    pub fn is_of_machine(text: &str) -> bool {
        ["env:", "file:", COMMAND].iter().any(|source| text.starts_with(source))
    }

    /// Lets the command of a text run, if it has one; for what the node's own configuration says, and nothing that comes over HTTP.
    pub fn name_command(text: &str) {
        text.strip_prefix(COMMAND).into_iter().for_each(secret_command::name);
    }

    /// Returns the secret without blocking. Concurrent callers share one read of a file or run of a command, and its result is cached briefly.
    ///
    /// # Errors
    /// As [`Secret::reveal`].
    pub async fn fetch(&self) -> Result<String, SecretError> {
        let can_block = self.0.starts_with("file:") || self.0.starts_with(COMMAND);
        if can_block { secret_cache::fetch(&self.0).await } else { self.reveal() }
    }

    /// Returns the secret from its `env:`, `file:` or `command:` source, without trailing line breaks.
    ///
    /// This blocks the caller for as long as the file or command takes. Use it only to load and validate the configuration, and
    /// [`Secret::fetch`] while serving requests.
    ///
    /// # Errors
    /// When the variable, the file or the command gives nothing, or a variable is named in another way.
    pub fn reveal(&self) -> Result<String, SecretError> {
        // A key may begin with `$`, and with none of these.
        let is_foreign = self.0.starts_with("os.environ/") || self.0.starts_with("${");
        if let Some(right) = self.likely_meant().filter(|_| is_foreign) {
            return Err(SecretError::Foreign(right));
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
            let text = blocking::in_place(|| std::fs::read_to_string(path))
                .map_err(|cause| SecretError::File { path: path.to_owned(), cause: cause.to_string() })?;
            // Some editors begin a file with a mark of its encoding.
            let secret = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
            return if secret.is_empty() {
                Err(SecretError::EmptyFile(path.to_owned()))
            } else {
                Ok(secret.to_owned())
            };
        }
        if let Some(command) = self.0.strip_prefix(COMMAND) {
            let printed = blocking::in_place(|| secret_command::printed(command))
                .map(|text| text.trim_end_matches(['\r', '\n']).to_owned());
            let printed =
                printed.and_then(|secret| if secret.is_empty() { Err("it prints nothing".into()) } else { Ok(secret) });
            return printed.map_err(|cause| SecretError::Command { program: self.shown().to_owned(), cause });
        }
        Ok(self.0.clone())
    }

    /// Fetches the address of a database or the like, whose password may have any letter.
    ///
    /// # Errors
    /// As [`Secret::reveal`].
    pub fn reveal_address(&self) -> Result<String, SecretError> {
        self.reveal().map(|address| address::with_password(&address))
    }

    /// How a variable is named here, where it is named as other gateways and shells do: `os.environ/NAME`, `${NAME}`, `$NAME`.
    pub(super) fn likely_meant(&self) -> Option<String> {
        let braced = self.0.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        let name = self.0.strip_prefix("os.environ/").or(braced).or_else(|| self.0.strip_prefix('$'))?;
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        is_name.then(|| format!("env:{name}"))
    }

    fn shown(&self) -> &str {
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
        write!(f, "Secret({})", self.shown())
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.shown())
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.shown())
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
        for text in ["abc\n", "abc\r\n", "\u{feff}abc", "abc"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(Secret::new(format!("file:{}", path.display())).reveal().unwrap(), "abc");
        }
        std::fs::write(&path, "\n").unwrap();
        assert!(matches!(Secret::new(format!("file:{}", path.display())).reveal(), Err(SecretError::EmptyFile(_))));
    }

    #[test]
    fn a_command_gives_what_it_prints_and_hides_its_arguments() {
        for command in ["command:printf '%s\\n' sk-hunter2", "command:true sk-hunter2", "command:false sk-hunter2"] {
            Secret::name_command(command);
        }
        let secret = Secret::new("command:printf '%s\\n' sk-hunter2");
        assert_eq!((secret.reveal().unwrap().as_str(), secret.to_string().as_str()), ("sk-hunter2", "command:printf"));
        let error = |command: &str| Secret::new(command).reveal().unwrap_err().to_string();
        assert_eq!(error("command:true sk-hunter2"), "`command:true` gives no secret: it prints nothing");
        assert_eq!(error("command:false sk-hunter2"), "`command:false` gives no secret: it ended with exit status: 1");
    }

    #[test]
    fn a_variable_that_is_named_as_elsewhere_is_known() {
        let meant = ["os.environ/OPENAI_API_KEY", "${OPENAI_API_KEY}", "$OPENAI_API_KEY", "sk-$1", "env:A", "$"]
            .map(|text| Secret::new(text).likely_meant());
        assert_eq!(meant.iter().flatten().count(), 3);
        assert_eq!(meant[0].as_deref(), Some("env:OPENAI_API_KEY"));
        assert_eq!(Secret::new("${A}").reveal().unwrap_err().to_string(), "is written `env:A` here");
        assert_eq!(Secret::new("$A").reveal().unwrap(), "$A", "a key may begin so");
    }

    #[test]
    fn an_absent_variable_is_named() {
        let error = Secret::new("env:TOKLIGENCE_SURELY_ABSENT").reveal().unwrap_err();
        assert_eq!(error.to_string(), "environment variable `TOKLIGENCE_SURELY_ABSENT` is not set");
    }
}
