//! The steps of a client's setup, and the syntax that differs between operating systems.

use crate::formatting::with_code_spans;
use crate::ui::code_block;
use maud::{Markup, Render, html};
use std::fmt::Write;

/// The shell in which the user runs a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shell {
    Posix,
    PowerShell,
}

impl Shell {
    pub(super) const ALL: [Self; 2] = [Self::Posix, Self::PowerShell];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Posix => "macOS or Linux",
            Self::PowerShell => "Windows",
        }
    }

    /// Returns the command that sets an environment variable. `value` must need no escaping.
    pub(super) fn export(self, name: &str, value: &str) -> String {
        match self {
            Self::Posix => format!("export {name}=\"{value}\""),
            Self::PowerShell => format!("$env:{name} = \"{value}\""),
        }
    }
}

/// The values that a setup contains.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connection<'a> {
    pub(super) origin: &'a str,
    pub(super) model: &'a str,
    /// The API key, which is known only right after its creation.
    pub(super) secret: Option<&'a str>,
}

impl Connection<'_> {
    /// Returns the API key, or a placeholder for it.
    pub(super) fn key(&self) -> &str {
        self.secret.unwrap_or("YOUR_API_KEY")
    }

    /// Returns the API key, or the environment variable that contains it.
    pub(super) fn key_in(&self, shell: Shell) -> &str {
        self.secret.unwrap_or(if shell == Shell::Posix { "$TOKLIGENCE_API_KEY" } else { "$env:TOKLIGENCE_API_KEY" })
    }

    /// Returns the model's name as a JSON string that no shell interprets between single quotes. PowerShell also treats
    /// typographic quotes as such.
    pub(super) fn model_literal(&self) -> String {
        let mut literal = String::new();
        for unit in serde_json::Value::from(self.model).to_string().encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if byte.is_ascii() && byte != b'\'' => literal.push(byte.into()),
                _ => write!(literal, "\\u{unit:04x}").expect("a string accepts all text"),
            }
        }
        literal
    }

    /// Returns the command that prints the remaining budget in one line.
    pub(super) fn status_command(&self, shell: Shell) -> String {
        let curl = if shell == Shell::Posix { "curl" } else { "curl.exe" };
        format!("{curl} -sf -m 2 -H \"Authorization: Bearer {}\" {}/me/status", self.key(), self.origin)
    }
}

/// One instruction with the text to copy.
#[derive(Debug)]
pub(super) struct Step {
    instruction: String,
    /// The name of the text in its copy button.
    subject: String,
    /// The path of the file that the text belongs in, relative to the home folder.
    file: Option<&'static str>,
    /// The text for each of [`Shell::ALL`].
    texts: [String; 2],
}

impl Step {
    pub(super) fn command(instruction: &str, subject: &str, text: impl Fn(Shell) -> String) -> Self {
        Self {
            instruction: instruction.to_owned(),
            subject: subject.to_owned(),
            file: None,
            texts: Shell::ALL.map(text),
        }
    }

    /// Returns the step that adds settings to a file. `introduction` starts the instruction, which ends with the path.
    pub(super) fn settings(
        introduction: &str,
        file: &'static str,
        subject: &str,
        text: impl Fn(Shell) -> String,
    ) -> Self {
        Self { file: Some(file), ..Self::command(&format!("{introduction} `~/{file}`:"), subject, text) }
    }
}

impl Render for Step {
    fn render(&self) -> Markup {
        let [posix, windows] = &self.texts;
        html! { div data-step=(self.subject) data-file=[self.file] {
            p.sample-heading { span { (with_code_spans(&self.instruction)) } }
            @if posix == windows { (code_block(posix, &self.subject)) } @else {
                div data-shell=(Shell::Posix.title()) { (code_block(posix, &self.subject)) }
                div data-shell=(Shell::PowerShell.title()) hidden { (code_block(windows, &format!("Windows {}", self.subject))) }
            }
        } }
    }
}
