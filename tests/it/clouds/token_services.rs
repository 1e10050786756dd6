//! Mock token services. They accept the requests that google-auth 2.63, azure-identity 1.27 and botocore 1.45 send, and
//! respond in the formats that those libraries expect.
//!
//! Every secret here starts with `secret-`.

use super::mock_server::{IssuedToken, MockResponse, ReceivedRequest, State};
use crate::aws_signature::SignedRequest;
use base::clock::wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, RSA_PSS_2048_8192_SHA256, UnparsedPublicKey};
use serde_json::{Value, json};

pub(super) const GOOGLE_AUDIENCE: &str = "https://www.googleapis.com/auth/cloud-platform";
pub(super) const AZURE_AUDIENCE: &str = "https://ai.azure.com";
pub(super) const POOL: &str =
    "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/pool/providers/prov";

/// The outcome of a token request: the method and the audience of the token, or the reason for the rejection.
type Verdict = Result<(String, String), String>;

pub(super) fn token_response(state: &mut State, request: &ReceivedRequest) -> Option<MockResponse> {
    let path = request.path.split('?').next()?;
    let is = |name: &str, value: &str| request.header(name) == value;
    let of_imds = is("x-aws-ec2-metadata-token", "secret-of-imds");
    let auth_method = |is_right: bool, auth_method: &str, audience: &str| match is_right {
        true => Ok((auth_method.to_owned(), audience.to_owned())),
        false => Err(format!("not as {auth_method} wants it")),
    };
    let managed = |name: &str| format!("{name}{}", request.field("client_id"));
    let verdict = match (request.method.as_str(), path) {
        ("GET", "/computeMetadata/v1/project/project-id") => return Some(MockResponse::new(200, "of-machine")),
        ("GET", "/computeMetadata/v1/instance/service-accounts/default/token") => {
            auth_method(is("metadata-flavor", "Google"), "metadata", &request.field("scopes"))
        }
        ("POST", "/token" | "/v1/token") => check_google(state, request),
        ("POST", _) if path.ends_with(".iam.gserviceaccount.com:generateAccessToken") => {
            let own = check_bearer(state, request, "https://www.googleapis.com/auth/");
            own.map(|auth_method| {
                (format!("{auth_method}>account"), request.json()["scope"][0].as_str().unwrap_or_default().to_owned())
            })
        }
        ("POST", "/tenant/oauth2/v2.0/token") => check_entra(state, request),
        ("GET", "/metadata/identity/oauth2/token") => auth_method(
            is("metadata", "true") && request.field("api-version") == "2018-02-01",
            &managed("metadata"),
            &request.field("resource"),
        ),
        ("GET", "/msi/token") => {
            auth_method(is("x-identity-header", "secret-header"), &managed("app"), &request.field("resource"))
        }
        ("PUT", "/latest/api/token") if is("x-aws-ec2-metadata-token-ttl-seconds", "21600") => {
            return Some(MockResponse::new(200, "secret-of-imds"));
        }
        ("GET", "/latest/meta-data/iam/security-credentials/") if of_imds => {
            return Some(MockResponse::new(200, "gw-role"));
        }
        ("GET", "/latest/meta-data/iam/security-credentials/gw-role") => auth_method(of_imds, "metadata", "aws"),
        ("GET", "/v1/credentials") => auth_method(is("authorization", &state.pod_token), "container", "aws"),
        ("POST", "/") if request.field("Action") == "AssumeRole" => check_signature(state, request, "sts")
            .map(|auth_method| (format!("{auth_method}>role{}", request.field("ExternalId")), "aws".to_owned())),
        ("POST", "/") => auth_method(
            request.field("WebIdentityToken") == state.pod_token && request.field("RoleArn").starts_with("arn:"),
            "pod",
            "aws",
        ),
        _ => return None,
    };
    let verdict = verdict.and_then(|good| {
        if state.rejects_token_requests { Err("the trust was taken back".to_owned()) } else { Ok(good) }
    });
    Some(match verdict {
        Ok((auth_method, audience)) => issue_token(state, path, auth_method, audience),
        // Some services echo the request in their error response.
        Err(reason) if path == "/" => MockResponse::new(
            403,
            format!("<Error><Code>AccessDenied</Code><Message>{reason}: {}</Message></Error>", request.body),
        ),
        Err(reason) if path.starts_with("/latest/") => {
            MockResponse::new(200, json!({ "Code": "AssumeRoleUnauthorizedAccess", "Message": reason }))
        }
        Err(reason) => MockResponse::new(
            400,
            json!({ "error": "invalid_grant", "error_description": format!("{reason}: {}", request.body) }),
        ),
    })
}

fn issue_token(state: &mut State, path: &str, auth_method: String, audience: String) -> MockResponse {
    let token = format!("secret-token-{}-{}", state.issued.len(), wall_us());
    let life = state.token_lifetime_s;
    let is_aws = audience == "aws";
    let end_s = wall_us().div_ceil(1_000_000) + life;
    // Services that report the lifetime in seconds count it from the time of their response.
    state.issued.insert(token.clone(), IssuedToken { auth_method, audience, expires_us: end_s * 1_000_000 });
    let end = jiff::Timestamp::from_second(end_s.try_into().unwrap()).unwrap().to_string();
    let body = match path {
        "/" => format!(
            "<Response><Result><Credentials><SessionToken>{token}</SessionToken><SecretAccessKey>{token}-key</SecretAccessKey>\
             <Expiration>{end}</Expiration><AccessKeyId>ASIAEXAMPLE</AccessKeyId></Credentials></Result></Response>"
        )
        .into(),
        _ if is_aws => json!({ "AccessKeyId": "ASIAEXAMPLE", "SecretAccessKey": format!("{token}-key"), "Token": token, "Expiration": end }),
        _ if path.ends_with(":generateAccessToken") => json!({ "accessToken": token, "expireTime": end }),
        "/msi/token" => json!({ "access_token": token, "expires_on": end_s.to_string() }),
        "/metadata/identity/oauth2/token" => json!({ "access_token": token, "expires_in": life.to_string(), "expires_on": end_s.to_string() }),
        _ => json!({ "access_token": token, "expires_in": life, "token_type": "Bearer" }),
    };
    MockResponse::new(200, body.as_str().map_or_else(|| body.to_string(), str::to_owned))
}

fn check_google(state: &State, request: &ReceivedRequest) -> Verdict {
    match request.field("grant_type").as_str() {
        "urn:ietf:params:oauth:grant-type:jwt-bearer" => {
            let claims = verify_claims(state, &request.field("assertion"), "https://oauth2.googleapis.com/token")?;
            Ok(("key".to_owned(), claims["scope"].as_str().unwrap_or_default().to_owned()))
        }
        "urn:ietf:params:oauth:grant-type:token-exchange"
            if request.field("subject_token") == state.pod_token && request.field("audience") == POOL =>
        {
            Ok(("pod".to_owned(), request.field("scope")))
        }
        "refresh_token" if request.field("refresh_token") == "secret-refresh" => {
            Ok(("person".to_owned(), GOOGLE_AUDIENCE.to_owned()))
        }
        _ => Err("no such grant".to_owned()),
    }
}

fn check_entra(state: &State, request: &ReceivedRequest) -> Verdict {
    let assertion = request.field("client_assertion");
    let here = format!("http://{}{}", request.header("host"), request.path);
    let is_asserted =
        request.field("client_assertion_type") == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
    let auth_method = match () {
        () if request.field("grant_type") != "client_credentials" || request.field("client_id") != "app" => {
            return Err("no such client".into());
        }
        () if request.field("client_secret") == "secret-of-app" => "secret",
        () if is_asserted && assertion == state.pod_token => "pod",
        () if is_asserted => verify_claims(state, &assertion, &here).map(|_| "certificate")?,
        () => return Err("no credentials".to_owned()),
    };
    Ok((auth_method.to_owned(), request.field("scope").strip_suffix("/.default").ok_or("no scope")?.to_owned()))
}

/// Returns the claims of a token after verifying that the stored key signed it for `audience`.
fn verify_claims(state: &State, token: &str, audience: &str) -> Result<Value, String> {
    let parts: Vec<_> = token.split('.').map(|part| URL_SAFE_NO_PAD.decode(part).unwrap_or_default()).collect();
    let ([header, claims, signature], Some((text, _))) = (&parts[..], token.rsplit_once('.')) else {
        return Err("no JWT".into());
    };
    let [header, claims] = [header, claims].map(|part| serde_json::from_slice::<Value>(part).unwrap_or_default());
    let padding = if header["alg"] == "PS256" { &RSA_PSS_2048_8192_SHA256 } else { &RSA_PKCS1_2048_8192_SHA256 };
    UnparsedPublicKey::new(padding, &state.public_key)
        .verify(text.as_bytes(), signature)
        .map_err(|_| "wrong signature")?;
    let holds = claims["aud"] == audience && claims["exp"].as_u64().is_some_and(|end| end * 1_000_000 > wall_us());
    if holds { Ok(claims) } else { Err("wrong audience, or ended".to_owned()) }
}

fn check_issued_token(state: &State, token: &str, audience: &str) -> Result<String, String> {
    let given =
        state.issued.get(token).filter(|given| given.audience.starts_with(audience) && wall_us() < given.expires_us);
    given
        .map(|given| given.auth_method.clone())
        .ok_or_else(|| format!("`{token}` is unknown, has ended, or is not for {audience}"))
}

/// Returns the method by which the request's bearer token was obtained.
pub(super) fn check_bearer(state: &State, request: &ReceivedRequest, audience: &str) -> Result<String, String> {
    check_issued_token(state, request.header("authorization").trim_start_matches("Bearer "), audience)
}

/// Returns the method by which the request's signing keys were obtained. For stored keys, the key's name is the method,
/// e.g. `environment` with the secret `secret-environment`.
pub(super) fn check_signature(state: &State, got: &ReceivedRequest, service: &str) -> Result<String, String> {
    let request =
        SignedRequest { method: &got.method, path: &got.path, headers: &got.headers, body: got.body.as_bytes() };
    let id = request.key_id();
    let (auth_method, secret) = match got.header("x-amz-security-token") {
        "" => (id.to_owned(), format!("secret-{id}")),
        session => (check_issued_token(state, session, "aws")?, format!("{session}-key")),
    };
    request.verify(service, &secret).map(|()| auth_method)
}
