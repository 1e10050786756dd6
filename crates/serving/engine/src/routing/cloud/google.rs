//! Resolves Google's Application Default Credentials from the `GOOGLE_APPLICATION_CREDENTIALS` file, the `gcloud` file
//! or the metadata server.
//!
//! Source: google-auth 2.63, `_default.py` and the credentials that it creates.

use super::jwt;
use super::token::{self, Token, now_s, time_until};
use super::token_client::{TokenClient, fetch_json, fetch_text, url_encode};
use gateway_config::{CloudVariables, TokenService};
use http::{HeaderValue, Method};
use jsonwebtoken::{Algorithm, Header};
use serde_json::{Value, json as value};

const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
/// The scope of a token that is used only to obtain another token.
const IAM_SCOPE: &str = "https://www.googleapis.com/auth/iam";
/// The `aud` claim of the JWT that a service account exchanges for an access token. It is the same regardless of the
/// token URL to which the JWT is sent.
const AUDIENCE: &str = "https://oauth2.googleapis.com/token";

pub(super) async fn fetch_token(
    client: &TokenClient,
    variables: &CloudVariables,
    role: Option<&str>,
) -> Result<Token, String> {
    let gcloud_file = variables.path("CLOUDSDK_CONFIG", ".config/gcloud");
    let gcloud_file = gcloud_file.map(|folder| folder.join("application_default_credentials.json"));
    let gcloud_file = jobs::blocking::run(move || gcloud_file.filter(|file| file.exists())).await;
    let source_token = match variables.get("GOOGLE_APPLICATION_CREDENTIALS").map(Into::into).or(gcloud_file) {
        Some(path) => {
            let file = serde_json::from_str(&token::read_secret_file(&path).await?)
                .map_err(|_| "the file is not valid JSON".to_owned());
            async { token_from_file(client, variables, &file?).await }
                .await
                .map_err(|reason| format!("{}: {reason}", path.display()))?
        }
        None => token_from_metadata(client, variables).await?,
    };
    let Some(account) = role else { return Ok(source_token) };
    let iam = variables.token_service_url(TokenService::GoogleIam);
    let url = format!("{}/v1/projects/-/serviceAccounts/{account}:generateAccessToken", iam.trim_end_matches("/v1"));
    let acting = impersonate(client, &source_token, &url, &Value::Null).await?;
    Ok(Token { project: source_token.project.or(acting.project), ..acting })
}

async fn token_from_metadata(client: &TokenClient, variables: &CloudVariables) -> Result<Token, String> {
    const METADATA_LABEL: &str = "no Google credentials file is configured, and the metadata server";
    let server = variables.token_service_url(TokenService::GoogleMetadata);
    let get =
        |path: &str| client.get(&format!("{server}/computeMetadata/v1/{path}")).header("metadata-flavor", "Google");
    let path = format!("instance/service-accounts/default/token?{}", url_encode(&[("scopes", SCOPE)]));
    let token = Token::from_oauth(METADATA_LABEL, &fetch_json(METADATA_LABEL, get(&path), &[]).await?)?;
    Ok(Token { project: Some(fetch_text(METADATA_LABEL, get("project/project-id"), &[]).await?), ..token })
}

async fn token_from_file(client: &TokenClient, variables: &CloudVariables, file: &Value) -> Result<Token, String> {
    let acts_as = file["service_account_impersonation_url"].as_str();
    let source = if file["type"] == "impersonated_service_account" { &file["source_credentials"] } else { file };
    let source_token =
        exchange_credentials(client, variables, source, if acts_as.is_some() { IAM_SCOPE } else { SCOPE }).await?;
    let token = match acts_as {
        Some(url) => impersonate(client, &source_token, url, &file["delegates"]).await?,
        None => source_token,
    };
    let quota_project = file["quota_project_id"].as_str();
    // A workload identity pool specifies its project by number: `//iam.googleapis.com/projects/1/locations/..`.
    let of_pool = file["audience"].as_str().and_then(|audience| audience.split_once("/projects/")?.1.split('/').next());
    let project =
        file["project_id"].as_str().or(quota_project).or(token.project.as_deref()).or(of_pool).map(str::to_owned);
    Ok(Token { project, quota_project: quota_project.and_then(|name| HeaderValue::from_str(name).ok()), ..token })
}

/// Exchanges the credentials that a file contains or refers to for an access token.
async fn exchange_credentials(
    client: &TokenClient,
    variables: &CloudVariables,
    file: &Value,
    scope: &str,
) -> Result<Token, String> {
    const TOKEN_SERVICE_LABEL: &str = "Google's token service";
    let field = |name: &str| file[name].as_str().ok_or_else(|| format!("the `{name}` field is missing"));
    let url = field("token_uri").map_or_else(|_| variables.token_service_url(TokenService::GoogleOauth), str::to_owned);
    let response = match field("type")? {
        "service_account" => {
            let kid = file["private_key_id"].as_str().map(str::to_owned);
            let header = Header { kid, ..Header::new(Algorithm::RS256) };
            let from = field("client_email")?;
            let now = now_s();
            let claims = value!({ "iss": from, "aud": AUDIENCE, "scope": scope, "iat": now, "exp": now + 3_600 });
            let assertion = jwt::sign(field("private_key")?, &header, &claims);
            let assertion = assertion.ok_or("`private_key` is not a valid RSA key")?;
            let form = [("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"), ("assertion", &assertion)];
            fetch_json(TOKEN_SERVICE_LABEL, client.post_form(&url, &form), &[&assertion]).await?
        }
        "authorized_user" => {
            let id = field("client_id")?;
            let secret = field("client_secret")?;
            let token = field("refresh_token")?;
            let form = [
                ("grant_type", "refresh_token"),
                ("client_id", id),
                ("client_secret", secret),
                ("refresh_token", token),
            ];
            fetch_json(TOKEN_SERVICE_LABEL, client.post_form(&url, &form), &[secret, token]).await?
        }
        "external_account" => {
            let subject = subject_token(client, &file["credential_source"]).await?;
            let form = [
                ("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange"),
                ("audience", field("audience")?),
                ("scope", scope),
                ("requested_token_type", "urn:ietf:params:oauth:token-type:access_token"),
                ("subject_token", &subject),
                ("subject_token_type", field("subject_token_type")?),
            ];
            fetch_json(TOKEN_SERVICE_LABEL, client.post_form(field("token_url")?, &form), &[&subject]).await?
        }
        other => {
            return Err(format!(
                "credential type \"{other}\" is not supported; use a service account or workload identity file"
            ));
        }
    };
    Token::from_oauth(TOKEN_SERVICE_LABEL, &response)
}

/// Reads the subject token for workload identity federation from the file or URL in `source`. Another platform issues
/// this token to identify the workload, and Google exchanges it for an access token.
async fn subject_token(client: &TokenClient, source: &Value) -> Result<String, String> {
    let contents = match (source["file"].as_str(), source["url"].as_str()) {
        (Some(path), _) => token::read_secret_file(path).await?,
        (None, Some(url)) if source["environment_id"].is_null() => {
            let headers = source["headers"].as_object().into_iter().flatten();
            let headers: Vec<_> = headers.filter_map(|(name, value)| Some((name, value.as_str()?))).collect();
            let request = headers.iter().fold(client.get(url), |request, (name, value)| request.header(*name, *value));
            fetch_text(
                "the `credential_source` URL",
                request,
                &headers.iter().map(|(_, value)| *value).collect::<Vec<_>>(),
            )
            .await?
        }
        _ => {
            return Err(
                "`credential_source` must be a file or a URL; executable and AWS sources are not supported".to_owned()
            );
        }
    };
    let Some(name) = source["format"]["subject_token_field_name"].as_str() else { return Ok(contents) };
    let members: Value = serde_json::from_str(&contents).unwrap_or_default();
    members[name]
        .as_str()
        .map(str::to_owned)
        .ok_or_else(|| format!("the token from `credential_source` has no `{name}` field"))
}

async fn impersonate(
    client: &TokenClient,
    source_token: &Token,
    url: &str,
    delegates: &Value,
) -> Result<Token, String> {
    const IMPERSONATION_LABEL: &str = "Google's service account impersonation API";
    let body = value!({ "delegates": delegates, "scope": [SCOPE], "lifetime": "3600s" });
    let source_token = source_token.secret.sent_secret();
    let response = fetch_json(
        IMPERSONATION_LABEL,
        client.request(Method::POST, url).bearer_auth(source_token).json(&body),
        &[source_token],
    )
    .await?;
    let token = Token::bearer(
        IMPERSONATION_LABEL,
        &response["accessToken"],
        response["expireTime"].as_str().and_then(time_until),
    )?;
    let project = url.rsplit_once('@').and_then(|(_, domain)| domain.split_once(".iam.gserviceaccount.com"));
    Ok(Token { project: project.map(|(project, _)| project.to_owned()), ..token })
}
