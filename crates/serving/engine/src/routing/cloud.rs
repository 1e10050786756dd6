//! This machine's identity at Google Cloud, Azure and AWS.
//!
//! Credentials are discovered in the same way as in the cloud providers' own libraries, and their tokens are renewed
//! automatically. This module does not call any model.

mod aws;
mod azure;
mod google;
mod identity;
mod jwt;
mod signature;
mod token;
mod token_client;

pub(crate) use azure::national_scope;
pub use identity::{CloudIdentity, RenewalFailure};
pub(crate) use signature::{Signer, body_hash};
pub(crate) use token::{AuthSecret, Token};
pub(crate) use token_client::TokenClient;

use gateway_config::{Auth, CloudVariables};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

/// The parameters that determine which access token is requested from a cloud provider. Targets with equal parameters
/// share a token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct TokenParams {
    auth: Auth,
    /// The role to assume, or empty to use the machine's own identity.
    role: String,
    /// The OAuth scope for Azure, or the region of the token service for AWS.
    scope_or_region: String,
    /// Whether the credentials are for S3, which must never receive a Bedrock API key.
    is_for_s3: bool,
}

/// The cloud identities of all targets.
#[derive(Debug, Default)]
pub(crate) struct CloudIdentities(Mutex<HashMap<TokenParams, Weak<CloudIdentity>>>);

impl CloudIdentities {
    /// Returns a target's cloud identity, or `None` if the target uses an API key. The identity lives as long as any
    /// target uses it.
    pub(crate) fn for_target(
        &self,
        target: &gateway_config::Target,
        config: &gateway_config::Config,
    ) -> Option<Arc<CloudIdentity>> {
        if !target.uses_machine_identity() {
            return None;
        }
        let scope_or_region = match target.auth {
            Auth::Azure => azure::model_scope(&target.base_url, &config.upstream.azure_scope).to_owned(),
            Auth::Aws => target.region.clone(),
            Auth::Google | Auth::Key => String::new(),
        };
        let params = TokenParams { auth: target.auth, role: target.role.clone(), scope_or_region, is_for_s3: false };
        let mut known = self.0.lock();
        known.retain(|_, identity| identity.strong_count() > 0);
        known.get(&params).and_then(Weak::upgrade).or_else(|| {
            let identity = Arc::new(CloudIdentity::new(params.clone(), config.cloud_variables.clone()));
            known.insert(params, Arc::downgrade(&identity));
            Some(identity)
        })
    }
}

/// Returns this machine's own cloud identity, for calling cloud services other than model targets. `scope_or_region` is
/// the OAuth scope for Azure or the region for AWS.
pub(crate) fn machine_identity(auth: Auth, scope_or_region: &str, variables: &CloudVariables) -> Arc<CloudIdentity> {
    let params =
        TokenParams { auth, role: String::new(), scope_or_region: scope_or_region.to_owned(), is_for_s3: false };
    Arc::new(CloudIdentity::new(params, variables.clone()))
}

/// Returns this machine's AWS identity for S3. The identity always uses signing keys and ignores any Bedrock API key,
/// which S3 must never receive.
pub(crate) fn s3_identity(region: &str, variables: &CloudVariables) -> Arc<CloudIdentity> {
    let params =
        TokenParams { auth: Auth::Aws, role: String::new(), scope_or_region: region.to_owned(), is_for_s3: true };
    Arc::new(CloudIdentity::new(params, variables.clone()))
}

/// Fetches a token.
///
/// # Errors
/// Returns an error with the name and message of the service that failed. The error contains no secrets.
async fn fetch_token(client: &TokenClient, variables: &CloudVariables, params: &TokenParams) -> Result<Token, String> {
    let TokenParams { auth, role, scope_or_region: within, is_for_s3 } = params;
    let role = Some(role.as_str()).filter(|role| !role.is_empty());
    match auth {
        Auth::Google => google::fetch_token(client, variables, role).await,
        Auth::Azure => azure::fetch_token(client, variables, role, within).await,
        Auth::Aws if *is_for_s3 => aws::CredentialChain { client, variables, region: within }.signing_keys(role).await,
        Auth::Aws => aws::CredentialChain { client, variables, region: within }.for_bedrock(role).await,
        Auth::Key => Err("a target that uses an API key has no cloud identity".to_owned()),
    }
}
