//! Reads a profile from the two shared AWS files. Source: AWS SDKs and Tools Reference Guide, "Shared config and
//! credentials files".

use super::CloudVariables;
use std::collections::BTreeMap;

/// The settings of one AWS profile, merged from `~/.aws/config` and `~/.aws/credentials`. It does not implement
/// `Debug`, because the settings include access keys.
#[derive(Default)]
pub struct AwsProfile(BTreeMap<String, String>);

impl AwsProfile {
    /// Reads the named profile, which defaults to `AWS_PROFILE`. Returns `None` if neither file contains the profile.
    pub fn read(variables: &CloudVariables, name: Option<&str>) -> Option<Self> {
        let name = name.or_else(|| variables.first_set(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"])).unwrap_or("default");
        let text = |variable, at_home| {
            let path = variables.path(variable, at_home)?;
            jobs::blocking::in_place(|| base::text_file::read(path)).ok()
        };
        let config = text("AWS_CONFIG_FILE", ".aws/config").unwrap_or_default();
        let credentials = text("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials").unwrap_or_default();
        let mut profile = Self::default();
        profile.merge_sections(&config, |words| words == ["profile", name] || name == "default" && words == [name]);
        profile.merge_sections(&credentials, |words| words == [name]);
        (!profile.0.is_empty()).then_some(profile)
    }

    /// Returns the value of the profile setting `key`, or `None` if it is missing or empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn merge_sections(&mut self, text: &str, is_wanted: impl Fn(&[&str]) -> bool) {
        let mut is_within = false;
        let mut is_nested = false;
        for line in text.lines() {
            if let Some((head, _)) = line.trim().strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                (is_within, is_nested) = (is_wanted(&head.split_whitespace().collect::<Vec<_>>()), false);
            } else if let Some((key, value)) = line.split_once('=').filter(|_| is_within)
                // Indented lines below a key without a value are settings for a single service.
                && !(is_nested && line.starts_with([' ', '\t']))
            {
                is_nested = value.trim().is_empty();
                self.0.insert(key.trim().to_ascii_lowercase(), value.trim().to_owned());
            }
        }
    }
}

/// Returns the AWS region from `AWS_REGION` or `AWS_DEFAULT_REGION`, or else from the AWS profile. Returns `None` if
/// none of them sets it.
pub(super) fn region(variables: &CloudVariables) -> Option<String> {
    let from_profile = || Some(AwsProfile::read(variables, None)?.get("region")?.to_owned());
    variables.first_set(&["AWS_REGION", "AWS_DEFAULT_REGION"]).map(str::to_owned).or_else(from_profile)
}
