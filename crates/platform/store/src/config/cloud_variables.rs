//! The variables by which the clouds' own libraries find an identity. Configuration reads them once, and nothing else reads any. Every address
//! that is asked for a token without being named stands here, beside the variable that replaces it.

use super::Auth;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// How their names begin.
const BEGINNINGS: [&str; 11] = [
    "GOOGLE_",
    "GCLOUD_",
    "GCE_",
    "CLOUDSDK_",
    "CLOUD_ML_",
    "ANTHROPIC_VERTEX_",
    "ANTHROPIC_FOUNDRY_",
    "AZURE_",
    "IDENTITY_",
    "MSI_",
    "AWS_",
];

/// The clouds' variables. `Debug` shows their names only.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct CloudVariables(Arc<BTreeMap<String, String>>);

impl fmt::Debug for CloudVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl CloudVariables {
    /// Those of an environment. An empty one is not set.
    pub fn of(environment: &[(OsString, OsString)]) -> Self {
        let texts = environment.iter().filter_map(|(name, value)| name.to_str().zip(value.to_str()));
        let is_known = |name: &str| name == "HOME" || BEGINNINGS.iter().any(|start| name.starts_with(start));
        let known = texts.filter(|(name, value)| is_known(name) && !value.is_empty());
        Self(Arc::new(known.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()))
    }

    /// One of them.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The first of these that is set.
    pub fn first(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }

    /// The path that a variable names, else one in the home folder.
    pub fn path(&self, name: &str, at_home: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from).or_else(|| Some(PathBuf::from(self.get("HOME")?).join(at_home)))
    }

    /// Where the models of a cloud are, if a variable says so.
    pub(super) fn endpoint(&self, auth: Auth) -> Option<&str> {
        match auth {
            Auth::Key => None,
            Auth::Google => self.get("GOOGLE_VERTEX_BASE_URL"),
            Auth::Azure => self.get("AZURE_OPENAI_ENDPOINT"),
            Auth::Aws => self.first(&["AWS_ENDPOINT_URL_BEDROCK_RUNTIME", "AWS_ENDPOINT_URL"]),
        }
    }

    /// Where a service that gives tokens is, without a `/` at its end.
    pub fn address(&self, service: TokenService<'_>) -> String {
        let (names, scheme, default): (&[&str], _, _) = match service {
            TokenService::GoogleMetadata => {
                (&["GCE_METADATA_HOST", "GCE_METADATA_ROOT"], "http", "metadata.google.internal")
            }
            TokenService::GoogleOauth => (&["CLOUDSDK_AUTH_TOKEN_HOST"], "https", "oauth2.googleapis.com/token"),
            TokenService::GoogleIam => {
                (&["CLOUDSDK_API_ENDPOINT_OVERRIDES_IAMCREDENTIALS"], "https", "iamcredentials.googleapis.com")
            }
            TokenService::AzureEntra => (&["AZURE_AUTHORITY_HOST"], "https", "login.microsoftonline.com"),
            TokenService::AzureMetadata => (&["AZURE_POD_IDENTITY_AUTHORITY_HOST"], "http", "169.254.169.254"),
            TokenService::AwsMetadata => (&["AWS_EC2_METADATA_SERVICE_ENDPOINT"], "http", "169.254.169.254"),
            TokenService::AwsSts { region } => {
                (&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"], "https", &*format!("sts.{region}.amazonaws.com"))
            }
        };
        let address = self.first(names).unwrap_or(default).trim_end_matches('/');
        if address.contains("://") { address.to_owned() } else { format!("{scheme}://{address}") }
    }

    /// Where ECS, or the agent of EKS Pod Identity, gives credentials, if this is such a container.
    pub fn aws_container(&self) -> Option<String> {
        let of_ecs =
            self.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("http://169.254.170.2{path}"));
        of_ecs.or_else(|| self.get("AWS_CONTAINER_CREDENTIALS_FULL_URI").map(str::to_owned))
    }
}

/// Who gives tokens.
#[derive(Clone, Copy, Debug)]
pub enum TokenService<'a> {
    /// The metadata server of Compute Engine, GKE and Cloud Run.
    GoogleMetadata,
    /// Takes keys of service accounts and sign-ins of people.
    GoogleOauth,
    /// Lets one identity act as a service account.
    GoogleIam,
    /// Microsoft Entra ID.
    AzureEntra,
    /// The metadata service of Azure's machines.
    AzureMetadata,
    /// The metadata service of EC2.
    AwsMetadata,
    /// Lets an identity take on a role.
    AwsSts {
        /// Where it is asked.
        region: &'a str,
    },
}
