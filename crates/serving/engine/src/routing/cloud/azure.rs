//! Resolves Azure's default credential, excluding developer tools.
//!
//! The sources are a secret or certificate from the environment, workload identity, and managed identity.
//!
//! Source: azure-identity 1.27, `default.py`, `managed_identity.py` and `aad_client_base.py`.

use super::jwt;
use super::token::{self, Token, now_s};
use super::token_client::{TokenClient, fetch_json, url_encode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::{CloudVariables, TokenService};
use jsonwebtoken::{Algorithm, Header};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::json as value;
use sha2::{Digest, Sha256};

const ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The domain and the token scope of Azure Government and of Azure in China, which reject the scopes of global Azure.
const NATIONAL_SCOPES: [(&str, &str); 2] = [
    (".azure.us", "https://cognitiveservices.azure.us/.default"),
    (".azure.cn", "https://cognitiveservices.azure.cn/.default"),
];

/// Returns the token scope for an AI service at `url` if the service is in one of Azure's national clouds.
pub(crate) fn national_scope(url: &str) -> Option<&'static str> {
    let url = reqwest::Url::parse(url).ok()?;
    let host = url.host_str()?;
    NATIONAL_SCOPES.iter().find(|(domain, _)| host.ends_with(domain)).map(|(_, scope)| *scope)
}

/// Returns the token scope for a model at `url`. A `configured` scope other than the default applies to every URL.
pub(super) fn model_scope<'a>(url: &str, configured: &'a str) -> &'a str {
    national_scope(url).filter(|_| configured == gateway_config::Upstream::default().azure_scope).unwrap_or(configured)
}

/// Fetches an Azure access token. `role` overrides `AZURE_CLIENT_ID`.
pub(super) async fn fetch_token(
    client: &TokenClient,
    variables: &CloudVariables,
    role: Option<&str>,
    scope: &str,
) -> Result<Token, String> {
    const ENTRA_LABEL: &str = "Microsoft Entra ID";
    let id = role.or(variables.get("AZURE_CLIENT_ID"));
    let Some((tenant, id)) = variables.get("AZURE_TENANT_ID").zip(id) else {
        return managed_identity_token(client, variables, id, scope).await;
    };
    let url = format!("{}/{tenant}/oauth2/v2.0/token", variables.token_service_url(TokenService::AzureEntra));
    let (field, secret) = if let Some(secret) = variables.get("AZURE_CLIENT_SECRET") {
        ("client_secret", secret.to_owned())
    } else if let Some(path) = variables.get("AZURE_CLIENT_CERTIFICATE_PATH") {
        let invalid_pem =
            || format!("{path} must contain a certificate and its unencrypted RSA private key in PEM format");
        (
            "client_assertion",
            sign_client_assertion(&token::read_secret_file(path).await?, id, &url).ok_or_else(invalid_pem)?,
        )
    } else if let Some(path) = variables.get("AZURE_FEDERATED_TOKEN_FILE") {
        ("client_assertion", token::read_secret_file(path).await?)
    } else {
        return managed_identity_token(client, variables, Some(id), scope).await;
    };
    let mut form = vec![("grant_type", "client_credentials"), ("client_id", id), ("scope", scope), (field, &secret)];
    form.extend((field == "client_assertion").then_some(("client_assertion_type", ASSERTION)));
    Token::from_oauth(ENTRA_LABEL, &fetch_json(ENTRA_LABEL, client.post_form(&url, &form), &[&secret]).await?)
}

fn sign_client_assertion(pem: &str, id: &str, url: &str) -> Option<String> {
    let thumbprint = URL_SAFE_NO_PAD.encode(Sha256::digest(CertificateDer::from_pem_slice(pem.as_bytes()).ok()?));
    let header = Header { x5t_s256: Some(thumbprint), ..Header::new(Algorithm::PS256) };
    let nonce = format!("{:016x}{:016x}", getrandom::u64().ok()?, getrandom::u64().ok()?);
    let now = now_s();
    let claims = value!({ "jti": nonce, "aud": url, "iss": id, "sub": id, "nbf": now, "exp": now + 600 });
    jwt::sign(pem, &header, &claims)
}

async fn managed_identity_token(
    client: &TokenClient,
    variables: &CloudVariables,
    id: Option<&str>,
    scope: &str,
) -> Result<Token, String> {
    const MANAGED_IDENTITY_LABEL: &str =
        "no Azure credentials were found in the environment, and the managed identity endpoint";
    let query = |version| {
        let mut fields = vec![("api-version", version), ("resource", scope.trim_end_matches("/.default"))];
        fields.extend(id.map(|id| ("client_id", id)));
        url_encode(&fields)
    };
    let secret = variables.get("IDENTITY_HEADER").filter(|_| variables.get("IDENTITY_SERVER_THUMBPRINT").is_none());
    let request = match (variables.first_set(&["IDENTITY_ENDPOINT", "MSI_ENDPOINT"]), secret) {
        // App Service and Container Apps.
        (Some(url), Some(secret)) => {
            client.get(&format!("{url}?{}", query("2019-08-01"))).header("x-identity-header", secret)
        }
        (Some(_), None) => {
            let reason =
                "managed identities are not supported on Azure Arc, Service Fabric, Machine Learning or Cloud Shell";
            return Err(format!("{reason}; set AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET"));
        }
        (None, _) => {
            let service = variables.token_service_url(TokenService::AzureMetadata);
            client.get(&format!("{service}/metadata/identity/oauth2/token?{}", query("2018-02-01")))
        }
    };
    Token::from_oauth(
        MANAGED_IDENTITY_LABEL,
        &fetch_json(MANAGED_IDENTITY_LABEL, request.header("metadata", "true"), secret.as_slice()).await?,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_national_cloud_gets_its_own_scope_unless_another_is_configured() {
        let global = "https://ai.azure.com/.default";
        for (url, configured, expected) in [
            ("https://a.openai.azure.com/openai/v1", global, global),
            ("https://a.openai.azure.us/openai/v1", global, "https://cognitiveservices.azure.us/.default"),
            ("https://a.openai.azure.cn/openai/v1", global, "https://cognitiveservices.azure.cn/.default"),
            ("https://proxy.example/a.azure.us", global, global),
            ("https://a.openai.azure.us/openai/v1", "api://proxy/.default", "api://proxy/.default"),
        ] {
            assert_eq!(model_scope(url, configured), expected, "{url}");
        }
    }
}
