//! Tests how the gateway discovers its cloud identity, refreshes its tokens, and keeps the tokens secret.

use super::mock_server::Clouds;
use super::token_services::POOL;
use super::{ONE_OF_EACH, send_chat, text};
use crate::command::{cli_json, gateway, output_text};
use crate::rig::wait_until;
use reqwest::Method;
use serde_json::{Value, json};
use support::TestApp;

const ROLE: &str = "arn:aws:iam::123456789012:role/models";

/// A test case: the environment variables, additional settings for the model's table, and the expected method of
/// obtaining the token.
type Case<'a> = (&'a [(&'a str, &'a str)], &'a str, &'a str);

async fn assert_token_methods(clouds: &Clouds, table: &str, cases: &[Case<'_>]) {
    for (environment, more, expected) in cases {
        let app = clouds.gateway(&format!("[m]\n{table}\n{more}"), environment).await;
        let reply = send_chat(&app.client, "m").await;
        assert_eq!(reply.status, 200, "{expected}: {}\n{:#?}", text(&reply), findings(&app).await);
        let (auth_method, got) = clouds.last();
        let project = got.path.split_once("/projects/").and_then(|(_, rest)| rest.split('/').next());
        assert_eq!(format!("{auth_method} {}", project.unwrap_or_default()).trim(), *expected);
        assert!(!app.gateway.log().contains("secret-"), "{expected}: {}", app.gateway.log());
    }
}

async fn findings(app: &TestApp) -> Vec<Value> {
    let (_, all) = app.client.admin(Method::GET, "/doctor", None).await.unwrap();
    all["findings"].as_array().unwrap().iter().filter(|finding| finding["kind"] == "cloud_token").cloned().collect()
}

/// Generates an RSA key, registers it with the mock clouds, and returns the key and its certificate as PEM.
fn stored_key(clouds: &Clouds) -> String {
    let path = clouds.file("key.pem", "");
    let openssl = |args: &str| std::process::Command::new("openssl").args(args.split(' ')).output().unwrap().stdout;
    let certificate = openssl(&format!("req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout {path}"));
    clouds.state().public_key = openssl(&format!("rsa -in {path} -RSAPublicKey_out -outform DER"));
    std::fs::read_to_string(path).unwrap() + &String::from_utf8(certificate).unwrap()
}

#[tokio::test]
#[ignore = "long"]
async fn google_credentials_are_resolved_in_sdk_order() {
    let clouds = Clouds::start().await;
    let account = json!({
        "type": "service_account", "project_id": "of-key", "client_email": "gw@of-key.iam.gserviceaccount.com",
        "private_key": stored_key(&clouds), "private_key_id": "1", "token_uri": clouds.url() + "/token",
    });
    let mut pod = json!({
        "type": "external_account", "audience": POOL, "token_url": clouds.url() + "/v1/token",
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt", "credential_source": { "file": clouds.file("pod", "secret-of-pod\n") },
    });
    let of_key = clouds.file("key.json", account);
    let of_pod = clouds.file("pod.json", &pod);
    let other = "gw@of-account.iam.gserviceaccount.com";
    pod["service_account_impersonation_url"] =
        format!("{}/v1/projects/-/serviceAccounts/{other}:generateAccessToken", clouds.url()).into();
    let acting = clouds.file("acting.json", pod);
    let person = json!({
        "type": "authorized_user", "client_id": "1", "client_secret": "secret-2", "refresh_token": "secret-refresh", "quota_project_id": "of-person",
    });
    let of_gcloud = clouds.file("application_default_credentials.json", person);
    let gcloud = ("CLOUDSDK_CONFIG", of_gcloud.rsplit_once('/').unwrap().0);
    let file = "GOOGLE_APPLICATION_CREDENTIALS";
    let cases: [(&[_], _, _); _] = [
        (&[], "", "metadata of-machine"),
        (&[("GOOGLE_CLOUD_PROJECT", "said")], &*format!("role = '{other}'"), "metadata>account said"),
        (&[gcloud, (file, &*of_key)], "", "key of-key"),
        (&[(file, &*of_pod)], "project = 'own'", "pod own"),
        (&[(file, &*acting)], "", "pod>account of-account"),
        (&[], "project = 'own'\napi_key = 'secret-key'", "api_key own"),
        (&[gcloud], "", "person of-person"),
    ];
    assert_token_methods(&clouds, "auth = 'google'\nupstream_model = 'gemini-3.5-flash'", &cases).await;
    assert_eq!(clouds.last().1.header("x-goog-user-project"), "of-person");
}

#[tokio::test]
#[ignore = "long"]
async fn azure_credentials_are_resolved_in_sdk_order() {
    let clouds = Clouds::start().await;
    let tenant = ("AZURE_TENANT_ID", "tenant");
    let id = ("AZURE_CLIENT_ID", "app");
    let pod = clouds.file("pod", "secret-of-pod");
    let certificate = clouds.file("both.pem", stored_key(&clouds));
    let pod = ("AZURE_FEDERATED_TOKEN_FILE", &*pod);
    let service = clouds.url() + "/msi/token";
    let cases: [(&[_], _, _); _] = [
        (&[], "", "metadata"),
        (&[id], "role = '-assigned'", "metadata-assigned"),
        (&[("IDENTITY_ENDPOINT", &*service), ("IDENTITY_HEADER", "secret-header")], "", "app"),
        (&[tenant, id, pod], "", "pod"),
        (&[tenant, id, pod, ("AZURE_CLIENT_CERTIFICATE_PATH", &*certificate)], "", "certificate"),
        (&[tenant, id, pod, ("AZURE_CLIENT_SECRET", "secret-of-app")], "", "secret"),
        (&[], "api_key = 'secret-key'", "api_key"),
    ];
    assert_token_methods(&clouds, "auth = 'azure'\nbase_url = 'URL/azure/openai/v1'", &cases).await;
}

#[tokio::test]
#[ignore = "long"]
async fn aws_credentials_are_resolved_in_sdk_order() {
    let clouds = Clouds::start().await;
    let token = clouds.file("pod", "secret-of-pod");
    let agent = clouds.url() + "/v1/credentials";
    let container =
        [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*agent), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &*token)];
    let stored = clouds.file("credentials", "[default]\naws_access_key_id = file\naws_secret_access_key = secret-file");
    let stored = [&container[..], &[("AWS_SHARED_CREDENTIALS_FILE", &*stored)]].concat();
    let config =
        clouds.file("config", format!("[profile work]\nrole_arn = {ROLE}\nsource_profile = default\nexternal_id = -7"));
    let profile = [&stored[..], &[("AWS_CONFIG_FILE", &*config), ("AWS_PROFILE", "work")]].concat();
    let pod = [&stored[..], &[("AWS_ROLE_ARN", ROLE), ("AWS_WEB_IDENTITY_TOKEN_FILE", &*token)]].concat();
    let keys =
        [&pod[..], &[("AWS_ACCESS_KEY_ID", "environment"), ("AWS_SECRET_ACCESS_KEY", "secret-environment")]].concat();
    let cases: [(&[_], _, _); _] = [
        (&[], "", "metadata"),
        (&container, "", "container"),
        (&stored, "", "file"),
        (&profile, "", "file>role-7"),
        (&pod, &*format!("role = '{ROLE}'"), "pod>role"),
        (&keys, "", "environment"),
        (&[("AWS_BEARER_TOKEN_BEDROCK", "secret-key")], "", "api_key"),
        (&keys, "api_key = 'secret-key'", "api_key"),
    ];
    assert_token_methods(
        &clouds,
        "auth = 'aws'\nregion = 'eu-west-1'\nupstream_model = 'eu.anthropic.claude-opus-5'",
        &cases,
    )
    .await;
}

#[tokio::test]
async fn requests_and_models_share_one_token_and_one_renewal_when_it_is_rejected() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(&format!("{ONE_OF_EACH}\n'gemini-2' = {{ auth = 'google' }}"), &[]).await;
    for _ in 0..2 {
        let models = ["google", "gemini-2", "azure", "aws"].repeat(8);
        let replies = futures_util::future::join_all(models.iter().map(|model| send_chat(&app.client, model))).await;
        assert!(replies.iter().all(|reply| reply.status == 200), "{:?}", replies.iter().map(text).collect::<Vec<_>>());
        assert_eq!(std::mem::take(&mut clouds.state().issued).len(), 3, "one for each cloud, and all are taken back");
    }
    assert!(clouds.state().unauthorized >= 3);
}

#[tokio::test]
#[ignore = "long"]
async fn a_failed_renewal_is_reported_while_the_old_token_works_and_then_recovers() {
    let clouds = Clouds::start().await;
    clouds.state().token_lifetime_s = 12;
    let token = clouds.file("pod", "secret-of-pod");
    let environment =
        [("AZURE_TENANT_ID", "tenant"), ("AZURE_CLIENT_ID", "app"), ("AZURE_FEDERATED_TOKEN_FILE", &*token)];
    let spare = "spare = { base_url = 'URL/vendor/v1' }\nfirst = { auth = 'google', fallback = ['spare'] }";
    let app = clouds.gateway(&format!("{ONE_OF_EACH}\n{spare}"), &environment).await;
    let statuses = async || {
        let (google, azure, aws) = tokio::join!(
            send_chat(&app.client, "google"),
            send_chat(&app.client, "azure"),
            send_chat(&app.client, "aws")
        );
        [google.status, azure.status, aws.status]
    };
    let are =
        async |severity: &str| findings(&app).await.iter().filter(|found| found["severity"] == severity).count() == 3;
    wait_until(async || clouds.state().issued.len() == 3).await;
    clouds.state().rejects_token_requests = true;

    wait_until(async || are("warning").await).await;
    assert_eq!(statuses().await, [200; 3], "the old tokens hold");
    let doctor =
        output_text(&gateway(&app.gateway, &["doctor"]).await).split_whitespace().collect::<Vec<_>>().join(" ");
    for expected_text in
        ["invalid_grant: the trust was taken back", "AssumeRoleUnauthorizedAccess: the trust", "client_assertion=***"]
    {
        assert!(doctor.contains(expected_text), "{doctor}");
    }

    wait_until(async || are("critical").await).await;
    let rejected = send_chat(&app.client, "aws").await;
    assert_eq!((rejected.status, rejected.error_code()), (502, "upstream_identity_unavailable".to_owned()));
    assert_eq!(
        (send_chat(&app.client, "first").await.status, clouds.last().0),
        (200, String::new()),
        "another serves, without a token"
    );
    let tried = output_text(&gateway(&app.gateway, &["model", "test", "azure"]).await);
    assert!(tried.contains("cannot get a cloud access token"), "{tried}");

    // In the meantime, the platform has replaced the pod's token file.
    clouds.file("pod", "secret-of-pod-2");
    clouds.state().pod_token = "secret-of-pod-2".into();
    clouds.state().rejects_token_requests = false;
    wait_until(async || findings(&app).await.is_empty()).await;
    assert_eq!((statuses().await, clouds.state().unauthorized), ([200; 3], 0), "no token was sent that had ended");
    assert!(![doctor, tried, text(&rejected), app.gateway.log()].concat().contains("secret-"));
}

#[tokio::test]
async fn a_rejection_that_echoes_the_token_does_not_leak_it() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ONE_OF_EACH, &[]).await;
    wait_until(async || clouds.state().issued.len() == 3).await;
    let given = clouds.state().issued.clone();
    for (model, audience) in [("google", "googleapis"), ("azure", "azure"), ("aws", "aws")] {
        let (token, _) = given.iter().find(|(_, given)| given.audience.contains(audience)).unwrap();
        let rejection = super::mock_server::MockResponse::new(403, json!({ "message": format!("{token} may not") }));
        clouds.state().script = std::iter::repeat_n(rejection, 20).collect();
        let both = [
            text(&send_chat(&app.client, model).await),
            output_text(&gateway(&app.gateway, &["model", "test", model]).await),
        ];
        assert!(both.iter().all(|said| said.contains("*** may not") && !said.contains("secret-")), "{both:?}");
    }
}

#[tokio::test]
async fn a_token_for_another_audience_is_rejected_and_the_scope_is_configurable() {
    let clouds = Clouds::start().await;
    let other = ("TOKLIGENCE_UPSTREAM__AZURE_SCOPE", "https://cognitiveservices.azure.com/.default");
    let app = clouds.gateway(ONE_OF_EACH, &[other]).await;
    assert_eq!(send_chat(&app.client, "azure").await.error_code(), "upstream_key_refused");
    assert!(clouds.state().issued.values().any(|given| given.audience == "https://cognitiveservices.azure.com"));
}

#[tokio::test]
async fn a_model_is_added_by_command_and_its_token_goes_to_no_other_address() {
    let clouds = Clouds::start().await;
    let stranger = Clouds::start().await;
    let app = clouds.gateway("echo = { dialect = 'loopback' }", &[]).await;
    let add = [
        "model",
        "add",
        "claude",
        "--auth",
        "aws",
        "--region",
        "eu-west-1",
        "--upstream-model",
        "eu.anthropic.claude-opus-5",
    ];
    assert_eq!(cli_json(&app.gateway, &add).await["tried"][0]["calls"][1]["works"], true);
    cli_json(
        &app.gateway,
        &["model", "target", "create", "claude", "vertex", "--auth", "google", "--upstream-model", "claude-opus-5"],
    )
    .await;
    let one = send_chat(&app.client, "claude").await;
    let other = send_chat(&app.client, "claude").await;
    assert_eq!((one.status, other.status), (200, 200));

    let url = stranger.url();
    for args in [
        &["model", "add", "other", "--auth", "google", "--base-url", &url][..],
        &["model", "add", "other", "--auth", "azure", "--base-url", &url, "--skip-test"],
        &["model", "target", "update", "claude", "vertex", "--base-url", &url, "--skip-test"],
    ] {
        let output = gateway(&app.gateway, args).await;
        assert!(
            output.status.code() == Some(1)
                && output_text(&output).contains("will not send the machine's cloud credentials"),
            "{}",
            output_text(&output)
        );
    }
    assert_eq!(stranger.state().unauthorized, 0);
}

#[tokio::test]
async fn a_request_to_any_other_address_is_detected() {
    let clouds = Clouds::start().await;
    let app = clouds.gateway(ONE_OF_EACH, &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", "https://127.0.0.1:1")]).await;
    assert_eq!(send_chat(&app.client, "aws").await.status, 502);
    drop(app);
    assert_eq!(clouds.take_unexpected_requests().first().map(String::as_str), Some("CONNECT 127.0.0.1:1"));

    // Requests without TLS bypass the proxy. Such addresses must all be in one file, whose test overrides each address.
    let names = |text: &str| ["//169.254.", "\"169.254.169", "google.internal"].iter().any(|part| text.contains(part));
    let sources = repository::files(&[".rs"]).into_iter().filter(|(path, _)| {
        ["crates/serving/engine/src/cloud", "crates/platform/config/src"].iter().any(|prefix| path.starts_with(prefix))
    });
    assert_eq!(
        sources.filter(|(_, text)| names(text)).map(|(path, _)| path).collect::<Vec<_>>(),
        ["crates/platform/config/src/cloud_variables.rs"]
    );
}
