//! Determines where a target processes requests. This can differ from the region of its endpoint, because a cloud can
//! forward requests depending on the deployment type.

use super::cloud::parse_cloud_host;
use super::{Auth, Target};
use serde::{Deserialize, Serialize};
use tenants::regions::area_for_region;

/// The name prefixes of Bedrock's inference profiles. Source: AWS, "Supported Regions and models for inference
/// profiles".
const PROFILES: [&str; 9] = ["global", "us", "us-gov", "eu", "apac", "jp", "au", "ca", "in"];

/// The geographic scope within which a cloud's model deployment may process requests. Source: Microsoft, "Deployment
/// types for Microsoft Foundry Models".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentType {
    /// Infers the scope from the model name on Bedrock. If the scope cannot be inferred, requests can be processed
    /// anywhere.
    #[default]
    Auto,
    /// Requests can be processed anywhere.
    Global,
    /// Requests stay within the geographic area, such as the EU, that contains the deployment's region.
    DataZone,
    /// Requests stay in the deployment's region.
    Regional,
}

/// The settings that determine where a target processes requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    cloud: Auth,
    region: String,
    deployment: DeploymentType,
    is_known: bool,
}

impl Target {
    /// Returns the cloud, region and deployment type that determine where the target processes requests. The cloud is
    /// recognized from the host name, even if the target authenticates with an API key.
    pub fn location(&self) -> Location {
        let host = self.host();
        let (cloud, region) = parse_cloud_host(&host).unwrap_or((self.auth, ""));
        let region = if region.is_empty() { &self.region } else { region };
        let is_known = self.auth != Auth::Key || !region.is_empty();
        Location { cloud, region: region.to_owned(), deployment: self.deployment_type, is_known }
    }
}

impl Location {
    /// Returns the location of a server that is not a cloud's model endpoint. An empty `region` is unknown.
    pub fn from_label(region: &str) -> Self {
        Self { cloud: Auth::Key, region: region.to_owned(), is_known: !region.is_empty(), ..Self::default() }
    }

    /// Returns the cloud whose official model endpoint is `host`, or `None` for any other host.
    pub(crate) fn cloud_for_host(host: &str) -> Option<Auth> {
        parse_cloud_host(host).map(|(cloud, _)| cloud)
    }

    /// Returns the region of the target's endpoint.
    pub fn region(&self) -> &str {
        &self.region
    }

    /// Returns the locations within which requests for the upstream model `model` are guaranteed to be processed, for
    /// data residency checks. The cloud region comes first, followed by its geographic area (e.g. `eu`). The iterator
    /// is empty if there is no such guarantee.
    pub fn processing_regions(&self, model: &str) -> impl Iterator<Item = &str> {
        let region = self.region.as_str();
        let area = area_for_region(&self.region);
        let within = match self.routing_scope(model) {
            _ if ["", "global"].contains(&region) => [None, None],
            DeploymentType::Auto | DeploymentType::Global => [None, None],
            // Azure has only these two data zones. A resource elsewhere in Europe belongs to the EU data zone.
            DeploymentType::DataZone if self.cloud == Auth::Azure => {
                [area.filter(|area| ["eu", "us"].contains(area)), None]
            }
            DeploymentType::DataZone => [area, None],
            DeploymentType::Regional => [Some(region), area.filter(|area| *area != region)],
        };
        within.into_iter().flatten()
    }

    /// Returns whether the cloud keeps requests for `model` within one region or geographic area. Clouds may charge
    /// more for this guarantee.
    pub fn is_regional(&self, model: &str) -> bool {
        let is_kept = matches!(self.routing_scope(model), DeploymentType::DataZone | DeploymentType::Regional);
        let has_profile =
            self.cloud == Auth::Aws && inference_profile(model).is_some_and(|profile| profile != "global");
        self.cloud != Auth::Key && self.region != "global" && (is_kept || has_profile)
    }

    /// Returns whether the target's cloud or region is known. Such a target can have a different price from the model's
    /// other targets.
    pub fn is_known(&self) -> bool {
        self.is_known
    }

    pub(super) fn is_azure(&self) -> bool {
        self.cloud == Auth::Azure
    }

    /// Returns the candidate names of a model at this location in LiteLLM's price catalog, best match first.
    pub fn names_in_catalogue(&self, model: &str, host: &str) -> Vec<String> {
        let region = &self.region;
        match self.cloud {
            Auth::Key => Vec::new(),
            Auth::Google => vec![format!("vertex_ai/{model}")],
            Auth::Azure => {
                let zone = self.processing_regions(model).last().unwrap_or("global");
                vec![format!("azure/{zone}/{model}"), format!("azure/{model}"), format!("azure_ai/{model}")]
            }
            Auth::Aws => {
                let service = if host.contains("bedrock-mantle") { "bedrock_mantle" } else { "bedrock" };
                vec![format!("{service}/{region}/{model}"), format!("{service}/{model}"), model.to_owned()]
            }
        }
    }

    fn routing_scope(&self, model: &str) -> DeploymentType {
        match (self.cloud, inference_profile(model)) {
            (Auth::Key | Auth::Google, _) => DeploymentType::Regional,
            // The endpoint's region can also process requests, so an `eu.` profile in London is not confined to the EU.
            (Auth::Aws, Some(profile)) if area_for_region(&self.region) == profile.split('-').next() => {
                DeploymentType::DataZone
            }
            (Auth::Aws, Some(_)) => DeploymentType::Global,
            (Auth::Aws, None) if self.deployment == DeploymentType::Auto && is_plain_model(model) => {
                DeploymentType::Regional
            }
            (Auth::Aws | Auth::Azure, _) => self.deployment,
        }
    }
}

fn inference_profile(model: &str) -> Option<&str> {
    let name = model.rsplit('/').next().unwrap_or(model);
    name.split_once('.').map(|(first, _)| first).filter(|first| PROFILES.contains(first))
}

/// Returns whether a Bedrock model name has the plain form `VENDOR.MODEL`, without an inference profile. Returns
/// `false` for ARNs, which can refer to any profile, and for names with a profile prefix that this build does not know.
fn is_plain_model(model: &str) -> bool {
    let mut parts = model.split('.');
    let is_vendor = |part: &str| part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let vendor = parts.next();
    let name = parts.next();
    let more = parts.next();
    // A dot within a model name is followed by a digit, e.g. `zai.glm-4.7`.
    vendor.is_some_and(is_vendor)
        && name.is_some()
        && more.is_none_or(|more| more.starts_with(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::DeploymentType::{Auto, DataZone, Global, Regional};
    use super::*;

    #[test]
    fn a_targets_region_is_where_its_deployment_processes_requests() {
        let own_profile = "arn:aws:bedrock:eu-west-1:123456789012:application-inference-profile/abc";
        let of_system = "arn:aws:bedrock:eu-west-1:123456789012:inference-profile/global.anthropic.claude-opus-5";
        for (cloud, region, deployment, model, expected) in [
            (Auth::Key, "", Auto, "m", ""),
            (Auth::Key, "eu", Auto, "m", "eu"),
            (Auth::Key, "basement", Auto, "m", "basement"),
            (Auth::Google, "global", Auto, "m", ""),
            (Auth::Google, "eu", Auto, "m", "eu"),
            (Auth::Google, "europe-west4", Auto, "m", "europe-west4 eu"),
            (Auth::Google, "europe-west2", Auto, "m", "europe-west2 uk"),
            (Auth::Google, "us-east5", Auto, "m", "us-east5 us"),
            (Auth::Azure, "swedencentral", Auto, "m", ""),
            (Auth::Azure, "swedencentral", Global, "m", ""),
            (Auth::Azure, "swedencentral", DataZone, "m", "eu"),
            (Auth::Azure, "swedencentral", Regional, "m", "swedencentral eu"),
            (Auth::Azure, "switzerlandnorth", DataZone, "m", ""),
            (Auth::Aws, "eu-central-1", Auto, "global.anthropic.claude-opus-5", ""),
            (Auth::Aws, "eu-central-1", Regional, "global.anthropic.claude-opus-5", ""),
            (Auth::Aws, "eu-central-1", Auto, "eu.anthropic.claude-opus-5", "eu"),
            (Auth::Aws, "eu-west-2", Auto, "eu.anthropic.claude-opus-5", ""),
            (Auth::Aws, "ca-central-1", Auto, "us.anthropic.claude-opus-5", ""),
            (Auth::Aws, "eu-central-1", Auto, "emea.anthropic.claude-opus-5", ""),
            (Auth::Aws, "eu-central-1", Auto, "zai.glm-4.7", "eu-central-1 eu"),
            (Auth::Aws, "eu-west-1", Auto, own_profile, ""),
            (Auth::Aws, "eu-west-1", DataZone, own_profile, "eu"),
            (Auth::Aws, "eu-west-1", DataZone, of_system, ""),
        ] {
            let location = Location { cloud, region: region.to_owned(), deployment, is_known: true };
            assert_eq!(
                location.processing_regions(model).collect::<Vec<_>>().join(" "),
                expected,
                "{location:?} {model}"
            );
        }
    }

    #[test]
    fn a_cloud_host_overrides_the_declared_region_of_a_target_with_a_key() {
        for (base_url, model) in [
            ("https://a.openai.azure.com/openai/v1", "m"),
            ("https://bedrock-runtime.eu-west-1.amazonaws.com/anthropic/v1", "global.anthropic.claude-opus-5"),
            ("https://aiplatform.googleapis.com/v1", "m"),
        ] {
            let target = Target { base_url: base_url.into(), region: "eu".into(), ..Target::default() };
            assert_eq!(target.location().processing_regions(model).count(), 0, "{base_url}");
        }
    }
}
