//! Models whose names say where they are: they need neither an address nor a key in the file.

use super::{Auth, Dialect, Local, Pool, Secret};
use dialects::Family;

impl Local {
    /// Gives each pool without an address that of its vendor, where its name or its dialect says whose model it is, with the key that the
    /// vendor's own SDK would take. `says_dialect` tells of a pool whether somebody wrote what it speaks.
    pub fn find_vendors(&mut self, says_dialect: impl Fn(&str) -> bool, has_variable: impl Fn(&str) -> bool) {
        for (label, pool) in &mut self.pools {
            let Some(family) = vendor_of(label, pool, says_dialect(label)) else { continue };
            let (vendor, (host, version)) = (family.vendor(), family.vendor().host);
            pool.dialect = Dialect::of(family);
            pool.base_url = format!("https://{host}{version}");
            if pool.api_key.is_empty() && has_variable(vendor.key_variable) {
                pool.api_key = Secret::new(format!("env:{}", vendor.key_variable));
            }
        }
    }
}

fn vendor_of(label: &str, pool: &Pool, says_dialect: bool) -> Option<Family> {
    if !pool.base_url.is_empty() || !pool.targets.is_empty() || pool.auth != Auth::Key {
        return None;
    }
    let by_name = Family::of_model(if pool.upstream_model.is_empty() { label } else { &pool.upstream_model });
    match pool.dialect {
        Dialect::Loopback | Dialect::Marketplace => None,
        // Many speak it, so that only a name of OpenAI's says whose a model is.
        Dialect::Openai if says_dialect => by_name.filter(|family| *family == Family::Openai),
        Dialect::Openai => by_name,
        own => Some(own.family()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_without_an_address_is_at_its_vendor_where_its_name_says_whose_it_is() {
        let openai = "https://api.openai.com/v1";
        for (label, dialect, is_said, expected) in [
            ("gpt-4.1", Dialect::Openai, false, openai),
            ("gpt-4.1", Dialect::Openai, true, openai),
            ("o3", Dialect::Openai, false, openai),
            ("claude-sonnet-4-5", Dialect::Openai, false, "https://api.anthropic.com/v1"),
            ("fast", Dialect::Anthropic, true, "https://api.anthropic.com/v1"),
            ("gemini-2.5-pro", Dialect::Openai, false, "https://generativelanguage.googleapis.com/v1beta"),
            // Whose address is missing there, nobody can know.
            ("claude-sonnet-4-5", Dialect::Openai, true, ""),
            ("gpt-oss-120b", Dialect::Openai, false, ""),
            ("llama-3", Dialect::Openai, false, ""),
            ("gpt-*", Dialect::Openai, false, ""),
            ("gpt-4.1", Dialect::Loopback, true, ""),
        ] {
            let mut local = Local::default();
            local.pools.insert(label.to_owned(), Pool { dialect, ..Pool::default() });
            local.find_vendors(|_| is_said, |name| name == "OPENAI_API_KEY");
            let pool = &local.pools[label];
            assert_eq!(pool.base_url, expected, "{label}");
            assert_eq!(!pool.api_key.is_empty(), expected == openai, "{label}");
        }
    }
}
