//! Resolves AWS credentials from the environment, a profile or web identity, the container, or the EC2 instance, in
//! that order.
//!
//! Source: botocore 1.45, `create_credential_resolver` in `credentials.py`, and the fetchers in `utils.py`.

use super::signature::{Signer, body_hash};
use super::token::{self, AuthSecret, AwsKeys, Token, time_until};
use super::token_client::{
    FORM, TokenClient, error_message, fetch_json, fetch_signed, fetch_text, url_encode, xml_element,
};
use gateway_config::{AwsProfile, CloudVariables, TokenService};
use http::Method;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::Url;
use serde_json::Value;
use std::net::IpAddr;

const STS: &str = "AWS STS";
/// The maximum number of `source_profile` references that are followed in the AWS config files.
const SOURCES_MAX: u8 = 5;
/// The addresses of the ECS and EKS agents. Apart from loopback, only these addresses can be called without TLS.
const CONTAINER_AGENT_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];

/// The AWS credential chain, which tries each source of AWS credentials in order.
pub(super) struct CredentialChain<'a> {
    pub(super) client: &'a TokenClient,
    pub(super) variables: &'a CloudVariables,
    pub(super) region: &'a str,
}

impl CredentialChain<'_> {
    /// Returns credentials for Bedrock. These are the API key in `AWS_BEARER_TOKEN_BEDROCK` if that variable is set and
    /// `role` is `None`, and AWS signing keys otherwise.
    pub(super) async fn for_bedrock(&self, role: Option<&str>) -> Result<Token, String> {
        match self.variables.get("AWS_BEARER_TOKEN_BEDROCK").filter(|_| role.is_none()) {
            Some(key) => Ok(Token::new(AuthSecret::Bearer(key.to_owned()), None)),
            None => self.signing_keys(role).await,
        }
    }

    /// Returns keys that sign requests to any AWS service.
    pub(super) async fn signing_keys(&self, role: Option<&str>) -> Result<Token, String> {
        let credentials = match self.load_from_env() {
            Some(credentials) => credentials,
            None => self.load_from_profile(None, SOURCES_MAX).await?,
        };
        match role {
            Some(role) => self.assume_role(&credentials, role, None).await,
            None => Ok(credentials),
        }
    }

    fn load_from_env(&self) -> Option<Token> {
        let get = |name| self.variables.get(name);
        token_from_keys([get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"), get("AWS_SESSION_TOKEN"), None])
    }

    /// Resolves AWS credentials from a profile in the AWS config files. If `named` is `None`, uses `AWS_PROFILE` or the
    /// default profile, and can fall back to other credential sources. Otherwise `named` is a `source_profile`, which
    /// must provide credentials itself. `sources_left` limits how many more `source_profile` references are followed.
    async fn load_from_profile(&self, named: Option<&str>, sources_left: u8) -> Result<Token, String> {
        let variables = self.variables.clone();
        let name = named.map(str::to_owned);
        let profile = jobs::blocking::run(move || AwsProfile::read(&variables, name.as_deref())).await;
        let profile = match (profile, named.or(self.variables.get("AWS_PROFILE"))) {
            (None, Some(name)) => {
                return Err(format!("AWS profile \"{name}\" was not found in the config or credentials file"));
            }
            (profile, _) => profile.unwrap_or_default(),
        };
        let stored = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token", ""];
        let stored = || token_from_keys(stored.map(|key| profile.get(key)));
        if let Some(credentials) = stored().filter(|_| named.is_some()) {
            return Ok(credentials);
        }
        if let Some(role) = profile.get("role_arn").filter(|_| profile.get("web_identity_token_file").is_none()) {
            let source = match (profile.get("source_profile"), profile.get("credential_source")) {
                (Some(name), _) if sources_left > 0 => {
                    Box::pin(self.load_from_profile(Some(name), sources_left - 1)).await?
                }
                (None, Some("Environment")) => self.load_from_env().ok_or("AWS_ACCESS_KEY_ID is not set")?,
                (None, Some("EcsContainer" | "Ec2InstanceMetadata")) => self.load_from_platform().await?,
                _ => {
                    return Err(format!(
                        "the AWS profile for role {role} has no source of credentials; check its `source_profile` or \
                         `credential_source`"
                    ));
                }
            };
            return self.assume_role(&source, role, profile.get("external_id")).await;
        }
        let get = |variable, key| self.variables.get(variable).filter(|_| named.is_none()).or(profile.get(key));
        if let Some(path) = get("AWS_WEB_IDENTITY_TOKEN_FILE", "web_identity_token_file") {
            let role = get("AWS_ROLE_ARN", "role_arn")
                .ok_or("web identity authentication requires a role; set AWS_ROLE_ARN")?;
            let proof = token::read_secret_file(path).await?;
            let form = self.sts_form("AssumeRoleWithWebIdentity", role, Some(("WebIdentityToken", &proof)));
            let request = self.client.request(Method::POST, &self.sts_url()).header(CONTENT_TYPE, FORM).body(form);
            return parse_sts_response(&fetch_text(STS, request, &[&proof]).await?);
        }
        // Falling back to another source would give the gateway an identity that the operator did not intend.
        let other_ways = ["sso_session", "sso_start_url", "login_session", "credential_process"];
        match (stored(), other_ways.into_iter().find(|key| profile.get(key).is_some())) {
            (Some(credentials), _) => Ok(credentials),
            (None, Some(key)) => Err(format!(
                "AWS profiles that use `{key}` are not supported; export the credentials with `aws configure \
                 export-credentials --format env`"
            )),
            (None, None) if named.is_some() => Err("the AWS profile in `source_profile` has no credentials".to_owned()),
            (None, None) => self.load_from_platform().await,
        }
    }

    async fn load_from_platform(&self) -> Result<Token, String> {
        const CONTAINER_LABEL: &str = "the container credentials endpoint";
        let Some(url) = self.variables.aws_container_url() else { return self.load_from_instance().await };
        if !Url::parse(&url).is_ok_and(|url| url.scheme() == "https" || url.host_str().is_some_and(is_local_host)) {
            return Err(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI must use HTTPS, or point to a loopback address or the ECS \
                 or EKS agent"
                    .to_owned(),
            );
        }
        let secret = match self.variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
            Some(path) => Some(token::read_secret_file(path).await?),
            None => self.variables.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(str::to_owned),
        };
        let request =
            secret.iter().fold(self.client.get(&url), |request, secret| request.header(AUTHORIZATION, secret));
        parse_json_credentials(
            CONTAINER_LABEL,
            &fetch_json(CONTAINER_LABEL, request, secret.as_deref().as_slice()).await?,
        )
    }

    async fn load_from_instance(&self) -> Result<Token, String> {
        const METADATA_LABEL: &str =
            "no AWS credentials were found in the environment or a profile, and the EC2 metadata service";
        if self.variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err(format!("{METADATA_LABEL} is disabled by AWS_EC2_METADATA_DISABLED"));
        }
        let service = self.variables.token_service_url(TokenService::AwsMetadata);
        let begin = self.client.request(Method::PUT, &format!("{service}/latest/api/token"));
        let session =
            fetch_text(METADATA_LABEL, begin.header("x-aws-ec2-metadata-token-ttl-seconds", "21600"), &[]).await?;
        let get = |role: &str| {
            let url = format!("{service}/latest/meta-data/iam/security-credentials/{role}");
            self.client.get(&url).header("x-aws-ec2-metadata-token", &session)
        };
        let role = fetch_text(METADATA_LABEL, get(""), &[&session]).await?;
        parse_json_credentials(METADATA_LABEL, &fetch_json(METADATA_LABEL, get(&role), &[&session]).await?)
    }

    async fn assume_role(&self, source: &Token, role: &str, external_id: Option<&str>) -> Result<Token, String> {
        let form = self.sts_form("AssumeRole", role, external_id.map(|id| ("ExternalId", id)));
        let body_hash = body_hash(form.as_bytes());
        let signer = Signer { secret: &source.secret, region: self.region, service: "sts", body_hash };
        let request = self.client.request(Method::POST, &self.sts_url()).header(CONTENT_TYPE, FORM).body(form);
        parse_sts_response(&fetch_signed(STS, request, &signer).await?)
    }

    fn sts_url(&self) -> String {
        self.variables.token_service_url(TokenService::AwsSts { region: self.region }) + "/"
    }

    fn sts_form(&self, action: &str, role: &str, more: Option<(&str, &str)>) -> String {
        let session = self.variables.get("AWS_ROLE_SESSION_NAME").unwrap_or("tokligence-gateway");
        let fields = [("Action", action), ("Version", "2011-06-15"), ("RoleArn", role), ("RoleSessionName", session)];
        url_encode(&[&fields, more.as_slice()].concat())
    }
}

fn is_local_host(host: &str) -> bool {
    let is_loopback = host.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback());
    is_loopback || host == "localhost" || CONTAINER_AGENT_HOSTS.contains(&host)
}

/// Builds a token from `[access key ID, secret key, session token, expiration time]`. Returns `None` if the access key
/// ID or the secret key is missing.
fn token_from_keys([id, secret, session, end]: [Option<&str>; 4]) -> Option<Token> {
    let keys = AwsKeys { id: id?.to_owned(), secret: secret?.to_owned(), session: session.map(str::to_owned) };
    Some(Token::new(AuthSecret::Keys(keys), end.and_then(time_until)))
}

fn parse_sts_response(xml: &str) -> Result<Token, String> {
    let found = ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"].map(|name| xml_element(xml, name));
    token_from_keys(found.each_ref().map(Option::as_deref)).ok_or_else(|| format!("{STS} returned no credentials"))
}

/// Parses AWS credentials from the JSON response of the service `service_name`. The credentials can be missing even
/// after status 200, because the metadata service sometimes responds that way.
fn parse_json_credentials(service_name: &str, response: &Value) -> Result<Token, String> {
    token_from_keys(["AccessKeyId", "SecretAccessKey", "Token", "Expiration"].map(|name| response[name].as_str()))
        .ok_or_else(|| {
            let error_fields = serde_json::json!({ "Code": response["Code"], "Message": response["Message"] });
            format!("{service_name} returned no credentials: {}", error_message(&error_fields.to_string(), &[]))
        })
}
