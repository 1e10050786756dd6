//! Reads LiteLLM's deployments, and converts each one to a gateway target (a provider endpoint and its credentials).

use super::bedrock;
use super::input::Input;
use super::providers::{Destination, Params, SkipReason, resolve_destination};
use super::report::ImportReport;
use super::source::Source;
use super::unused;
use admin_api::JsonObject;
use std::collections::BTreeMap;
use store::format::shell_quote;

/// The deployment parameters that are imported as limits, each with the target's setting and the factor between them.
const LIMITS: [(&str, &str, f64); 5] = [
    ("rpm", "max_rpm", 1.0),
    ("tpm", "max_tokens_per_min", 1.0),
    ("max_parallel_requests", "max_concurrent", 1.0),
    ("max_tokens", "default_max_tokens", 1.0),
    ("timeout", "max_request_ms", 1_000.0),
];

/// One LiteLLM deployment that serves a model.
#[derive(Clone, Copy)]
pub(super) struct Deployment<'a> {
    /// The entry of `model_list`, or the database row.
    entry: Input<'a>,
    pub(super) params: Input<'a>,
    pub(super) info: Input<'a>,
}

/// Returns all deployments defined in LiteLLM's configuration file or through its admin UI, grouped by model name.
pub(super) fn read_all<'a>(source: &'a Source, report: &mut ImportReport) -> BTreeMap<String, Vec<Deployment<'a>>> {
    let mut all: BTreeMap<String, Vec<Deployment<'a>>> = BTreeMap::new();
    let in_file = source.file("model_list").items().map(|entry| (entry, false));
    for (entry, is_stored) in in_file.chain(source.rows("LiteLLM_ProxyModelTable").map(|row| (row, true))) {
        let Some(name) = source.resolve(entry.get("model_name")).ok().filter(|name| !name.is_empty()) else {
            report.add_manual("the proxy", "model_name", "A deployment was not imported because it has no model name");
            entry.consume();
            continue;
        };
        let subject = format!("model {name}");
        let deployment = Deployment {
            entry: entry.describe(&subject),
            params: entry.get("litellm_params").describe(&subject),
            info: entry.get("model_info").describe(&subject),
        };
        if entry.get("blocked").is_true() {
            report.add_skipped(&subject, "blocked", "The model is blocked in LiteLLM");
        } else if is_stored && !deployment.params.is_mapping() {
            let cause = if source.has_salt() { "was encrypted with a different key" } else { "is encrypted" };
            let fix = "Set LITELLM_SALT_KEY (or LITELLM_MASTER_KEY if LiteLLM has no salt key) and import again";
            report.add_manual(&subject, "litellm_params", format!("The deployment {cause}. {fix}"));
        } else if deployment.info.get("team_id").text().is_some() {
            let note = "Not imported, because all teams could use it. Create it with `gateway model create`, and \
                        restrict the other keys with `--models`";
            report.add_manual(&subject, "team_id", note);
        } else {
            entry.get("model_id").consume();
            deployment.info.consume_members(&["db_model", "created_at", "created_by", "updated_at", "updated_by"]);
            all.entry(name).or_default().push(deployment);
            continue;
        }
        entry.consume();
    }
    all
}

impl<'a> Deployment<'a> {
    /// Returns the deployment's ID in LiteLLM, if it has a permanent one.
    pub(super) fn id(self) -> Option<&'a str> {
        self.info.get("id").text()
    }

    /// Returns a numeric parameter. `rpm` and `tpm` can also be next to `litellm_params` or in `model_info`.
    pub(super) fn number(self, source: &Source, name: &str) -> Option<f64> {
        let fallback = match name {
            "rpm" | "tpm" => self.entry.get(name).or(self.info.get(name)),
            "max_parallel_requests" => source.setting("router_settings", "default_max_parallel_requests"),
            "timeout" | "max_tokens" => router_defaults(source).get(name),
            _ => self.entry.missing(),
        };
        source.number(self.params.get(name).or(fallback))
    }

    /// Converts the deployment to the settings of a target of the model `name`. If the deployment cannot be imported,
    /// adds the reason to `report` and returns `None`.
    pub(super) fn to_target(self, source: &'a Source, name: &str, report: &mut ImportReport) -> Option<JsonObject> {
        let subject = &format!("model {name}");
        let converted = self.connection(source).and_then(|params| match bedrock::find_model(source, params) {
            Some(model) => bedrock::to_target(source, params, (name, &model), report),
            None => self.to_provider_target(source, params, name, report),
        });
        match converted {
            Ok(mut target) => {
                let has_zero_limit = self.import_limits(source, &mut target, subject, report);
                if !unused::report_restrictions(self.entry, subject, report) && !has_zero_limit {
                    return Some(target);
                }
            }
            Err(SkipReason { field, reason }) => report.add_manual(subject, field, format!("Not imported. {reason}")),
        }
        self.entry.consume();
        None
    }

    /// Returns the connection settings of a deployment that is called with a base URL and an API key.
    fn to_provider_target(
        self,
        source: &'a Source,
        params: Params<'a>,
        name: &str,
        report: &mut ImportReport,
    ) -> Result<JsonObject, SkipReason> {
        let subject = &format!("model {name}");
        let Destination { provider, model, url, note } = resolve_destination(source, params, name)?;
        if let Some(note) = note {
            report.add_approximate(subject, "api_base", note);
        }
        if provider.name == "azure" {
            params.get("api_version").consume();
            let command = format!("gateway model test {}", shell_quote(name));
            let note = format!("Azure's `v1` endpoint needs no API version. Run `{command}` to check it");
            report.add_approximate(subject, "api_version", note);
        }
        let dialect = provider.dialect();
        report.add_exact(subject, "model", format!("Uses the {dialect} API format"));
        let own_key = params.get("api_key");
        let key = match own_key.is_set() {
            true => source.resolve(own_key).map_err(|variable| format!("{variable} is not set")),
            false => provider.inherited_key(source, &url),
        };
        let mut target =
            JsonObject::from_iter([("dialect".to_owned(), dialect.into()), ("base_url".to_owned(), url.into())]);
        // Without `upstream_model`, a wildcard model requests the name that matched the wildcard.
        if model != name {
            target.insert("upstream_model".to_owned(), model.into());
        }
        match key {
            Ok(key) if key.is_empty() => {}
            Ok(key) => {
                report.add_exact(subject, "api_key", "Stored encrypted and never displayed");
                target.insert("api_key".to_owned(), key.into());
            }
            Err(cause) => {
                let command = format!("gateway model target key set {}", shell_quote(self.id().unwrap_or(name)));
                let note = format!("{cause}. Run `{command}` to enter the provider API key");
                report.add_manual(subject, "api_key", note);
            }
        }
        Ok(target)
    }

    /// Finds the credential that the deployment names, which overrides the deployment's own parameters.
    fn connection(self, source: &'a Source) -> Result<Params<'a>, SkipReason> {
        let params = Params { credential: self.params.missing(), own: self.params, defaults: router_defaults(source) };
        let Some(name) = self.params.get("litellm_credential_name").text() else { return Ok(params) };
        let mut credentials = source.file("credential_list").items().chain(source.rows("LiteLLM_CredentialsTable"));
        let credential = credentials.find(|entry| entry.peek()["credential_name"] == name);
        let Some(credential) = credential.filter(|entry| entry.get("credential_values").is_mapping()) else {
            let fix = "Import again with `--database` and LITELLM_SALT_KEY";
            let reason = format!("The credential \"{name}\" cannot be read. {fix}");
            return Err(SkipReason { field: "litellm_credential_name", reason });
        };
        let subject = format!("credential {name}");
        let labels = ["credential_name", "credential_id", "credential_info", "display_name"];
        credential.describe(&subject).consume_members(&labels);
        Ok(Params { credential: credential.get("credential_values").describe(&subject), ..params })
    }

    /// Returns whether a rate limit is 0.
    fn import_limits(self, source: &Source, target: &mut JsonObject, subject: &str, report: &mut ImportReport) -> bool {
        let mut has_zero_limit = false;
        for (name, setting, factor) in LIMITS {
            let Some(number) = self.number(source, name) else { continue };
            let limit = (number * factor).round() as u64;
            if limit == 0 {
                let note =
                    "Not imported, because 0 means no limit in this gateway. Set a higher value and import again";
                report.add_manual(subject, name, note);
                has_zero_limit |= !matches!(name, "timeout" | "max_tokens");
            } else {
                report.add_exact(subject, name, setting);
                target.insert(setting.to_owned(), limit.into());
            }
        }
        has_zero_limit
    }
}

fn router_defaults(source: &Source) -> Input<'_> {
    source.setting("router_settings", "default_litellm_params")
}
