//! `Debug` implementations that omit secrets from messages.

use crate::peer::Setting;
use std::fmt;

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("name", &self.name).field("version", &self.version).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_of_a_setting_is_never_shown() {
        let setting = Setting { name: "m".into(), body: b"hunter2".to_vec(), ..Setting::default() };
        let all = crate::peer::Settings { given: vec![setting], known: Vec::new() };
        assert_eq!(format!("{all:?}"), "Settings { given: [Setting { name: \"m\", version: None, .. }], known: [] }");
    }
}
