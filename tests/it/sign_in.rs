//! Tests single sign-on for users and programs, with a certified `OpenID` provider on loopback, a real browser and the
//! CLI.

use crate::browser::Browser;
use crate::command::GATEWAY;
use crate::rig::{app, sized_body, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use std::process::Stdio;
use support::{OpenIdProvider, TestApp};
use tokio::io::{AsyncBufReadExt, BufReader};
use toml::Value as Toml;

/// Starts a gateway that trusts the identity provider and has the teams that users belong to there.
async fn start_with_issuer(provider: &OpenIdProvider) -> TestApp {
    let texts = |texts: &[&str]| Toml::Array(texts.iter().map(|text| Toml::from(*text)).collect());
    let app = app()
        .pool("m", |pool| pool)
        .set("issuers.company.issuer", provider.issuer())
        .set("issuers.company.audiences", texts(&["gateway"]))
        .set("issuers.company.client_id", "tokligence")
        .set("issuers.company.client_secret", "a secret: with / signs+")
        .set("issuers.company.team", "groups")
        .set("issuers.company.role", "groups")
        .set("issuers.company.roles.platform", "gateway_admin")
        .set("issuers.company.domains", texts(&["example.com"]))
        .start()
        .await
        .unwrap();
    for (team, keys) in [("search", 1), ("support", 0)] {
        let team = json!({ "name": team, "member_keys": keys });
        app.client.admin(Method::POST, "/teams", Some(&team)).await.unwrap();
    }
    app
}

async fn admin_get(app: &TestApp, path: &str) -> Value {
    app.client.admin(Method::GET, path, None).await.unwrap().1
}

#[tokio::test]
async fn company_sso_tokens_are_accepted_instead_of_keys() {
    let mut provider = OpenIdProvider::start().await.unwrap();
    let app = start_with_issuer(&provider).await;
    let now = base::clock::wall_us() / 1_000_000;
    let ann = json!({ "sub": "ann", "email": "ann@example.com", "name": "Ann", "groups": ["unknown", "search"] });
    let with = |more: Value| {
        let mut claims = ann.clone();
        claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        claims
    };
    let ask = async |token: &str| app.client.with_key(token).chat(&sized_body("m", "x", 50)).await.unwrap();

    let token = provider.sign(ann.clone(), "itself").await.unwrap();
    let response = ask(&token).await;
    assert_eq!(response.status, 200, "{response:?}");
    let person = admin_get(&app, "/users/ann@example.com").await;
    assert_eq!(
        (&person["name"], &person["team"], &person["role"]),
        (&json!("Ann"), &json!("search"), &json!("gateway_user"))
    );
    let key = admin_get(&app, "/keys/company%3A%20Ann").await;
    assert_eq!((&key["user"], &key["origin"]), (&json!("Ann"), &json!("issuer:company")), "{key}");

    // These are the tokens that a verifier must reject, each with its reason. A clock skew of one minute is tolerated.
    for (claims, signer, expected, reason) in [
        (with(json!({ "exp": now - 60 })), "itself", 200, ""),
        (with(json!({ "nbf": now + 60 })), "itself", 200, ""),
        (with(json!({ "exp": now - 300 })), "itself", 401, "the token has expired"),
        (with(json!({ "aud": "another" })), "itself", 401, "does not match any configured audience"),
        (with(json!({ "iss": "http://127.0.0.1:1" })), "itself", 401, "not signed by a configured issuer"),
        (ann.clone(), "another", 401, "does not match any of the issuer's keys"),
        (ann.clone(), "nobody", 401, "the token is malformed"),
        (json!({ "sub": "eve", "email": "eve@elsewhere.org" }), "itself", 401, "This user does not exist"),
        (
            json!({ "sub": "eve", "email": "ann@example.com", "email_verified": false, "groups": "search" }),
            "itself",
            401,
            "This user does not exist",
        ),
        (json!({ "sub": "some-program" }), "itself", 401, "the token's team does not exist"),
        (with(json!({ "groups": [] })), "itself", 401, "has no team"),
        (
            json!({ "sub": "auth0|7", "email": "o@example.com", "name": "O / Sales", "groups": ["search", "search"] }),
            "itself",
            200,
            "",
        ),
        (
            json!({ "sub": "system:serviceaccount:shop:cart", "groups": "shop" }),
            "itself",
            401,
            "the token's team does not exist",
        ),
        (json!({ "sub": "system:serviceaccount:search:web", "groups": "search" }), "itself", 200, ""),
    ] {
        let response = ask(&provider.sign(claims.clone(), signer).await.unwrap()).await;
        assert_eq!(response.status, expected, "{claims} by {signer}: {response:?}");
        assert!(String::from_utf8_lossy(&response.body).contains(reason), "{claims} by {signer}: {response:?}");
    }
    let pod = admin_get(&app, "/keys/company%3A%20search%3Aweb").await;
    assert_eq!((&pod["team"], &pod["user"]), (&json!("search"), &Value::Null), "{pod}");

    // A header charges the request to another of the user's teams, with that team's models, provided that the user is a
    // member.
    let of_both = provider.sign(with(json!({ "groups": ["search", "support"] })), "itself").await.unwrap();
    let client = app.client.with_key(&of_both);
    let paid_by = async |team: &str| {
        client.chat_with(&sized_body("m", "x", 50), &[("x-tokligence-team", team)]).await.unwrap().status
    };
    assert_eq!([paid_by("support").await, paid_by("search").await, paid_by("platform").await], [200, 200, 403]);
    wait_until(async || admin_get(&app, "/usage/summary?by=user&team=support").await["sums"][0]["calls"] == 1).await;
    let me = client.request(Method::GET, "/me").bearer_auth(&of_both).header("x-tokligence-team", "support");
    let me: Value = serde_json::from_slice(&client.send(me).await.unwrap().body).unwrap();
    assert_eq!((&me["team"], &me["teams"]), (&json!("support"), &json!(["search", "support"])), "{me}");
    for (models, status) in [(json!(["other"]), 403), (json!([]), 200)] {
        app.client.admin(Method::PATCH, "/teams/support", Some(&json!({ "member_models": models }))).await.unwrap();
        wait_until(async || paid_by("support").await == status).await;
    }
    for (regions, status) in [(json!(["eu"]), 403), (json!([]), 200)] {
        app.client.admin(Method::PATCH, "/teams/support", Some(&json!({ "regions": regions }))).await.unwrap();
        wait_until(async || paid_by("support").await == status).await;
    }
    assert_eq!(ask(&provider.sign(with(json!({ "jti": "renewed" })), "itself").await.unwrap()).await.status, 200);
    wait_until(async || paid_by("support").await == 403).await;

    // The user's limits apply to the token, and a suspended user is rejected.
    let limit = json!({ "requests_per_day": 1 });
    app.client.admin(Method::PATCH, "/users/ann@example.com", Some(&limit)).await.unwrap();
    wait_until(async || ask(&token).await.status == 429).await;
    let out = json!({ "suspended": true, "requests_per_day": 0 });
    app.client.admin(Method::PATCH, "/users/ann@example.com", Some(&out)).await.unwrap();
    wait_until(async || ask(&token).await.status == 401).await;
    let back = json!({ "suspended": false });
    app.client.admin(Method::PATCH, "/users/ann@example.com", Some(&back)).await.unwrap();
    wait_until(async || ask(&token).await.status == 200).await;

    // Tokens stay valid while the provider is unavailable. Tokens signed with its next key are accepted once it is
    // back.
    let unseen = provider
        .sign(with(json!({ "sub": "bob", "email": "bob@example.com", "name": "Bob" })), "itself")
        .await
        .unwrap();
    provider.stop().await.unwrap();
    assert_eq!((ask(&token).await.status, ask(&unseen).await.status), (200, 200));
    provider.restart().await.unwrap();
    let rolled = provider.sign(ann, "itself").await.unwrap();
    wait_until(async || ask(&rolled).await.status == 200).await;
}

/// Signs in at the identity provider, whose pages prompt for a name and for consent.
async fn sign_in_at_provider(browser: &Browser, name: &str) {
    wait_until(async || browser.run("return !!document.querySelector('[name=login]')").await == true).await;
    let typed = "document.querySelector('[name=login]').value = 'NAME'; document.querySelector('[name=password]').value = 'x'; \
                 document.forms[0].submit()";
    browser.run(&typed.replace("NAME", name)).await;
    browser.wait_for_text("Authorize").await;
    browser.run("document.forms[0].submit()").await;
}

/// Signs in with the device authorization flow, as Claude Code does after `/login`.
async fn sign_in_with_device_flow(app: &TestApp, browser: &Browser) {
    let read = async |request: reqwest::RequestBuilder| request.send().await.unwrap().json::<Value>().await.unwrap();
    let http = reqwest::Client::new();
    let addresses = read(http.get(app.client.url("/.well-known/oauth-authorization-server"))).await;
    let begun = read(http.post(addresses["device_authorization_endpoint"].as_str().unwrap())).await;
    let poll = async |code: &Value| {
        let form =
            format!("grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={}", code.as_str().unwrap());
        let request = http.post(addresses["token_endpoint"].as_str().unwrap());
        read(request.header("content-type", "application/x-www-form-urlencoded").body(form)).await
    };
    assert_eq!(poll(&begun["device_code"]).await["error"], "authorization_pending");
    browser.open(begun["verification_uri_complete"].as_str().unwrap()).await;
    browser.press("Authorize").await;
    browser.wait_for_text("return to your terminal").await;
    assert_eq!(poll(&begun["user_code"]).await["error"], "invalid_grant", "who has seen the code gets nothing");
    let token = poll(&begun["device_code"]).await;
    assert!(poll(&begun["device_code"]).await["access_token"].is_null(), "it is given once");
    let key = token["access_token"].as_str().unwrap();
    assert_eq!(app.client.with_key(key).chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    let me = read(http.get(app.client.url("/me")).bearer_auth(key)).await;
    assert_eq!((&me["user"], &me["makes_keys"]), (&json!("ann"), &json!(false)), "{me}");
}

#[tokio::test]
async fn users_sign_in_with_a_browser_and_see_their_own_data() {
    let provider = OpenIdProvider::start().await.unwrap();
    let browser = Browser::start(false).await;
    let app = start_with_issuer(&provider).await;
    let console = format!("{}/console", app.gateway.base_url());
    browser.open(&format!("{console}/keys")).await;
    browser.press("Sign in with company").await;
    sign_in_at_provider(&browser, "ann").await;
    // Users see only their own data, create keys within their team's limits, and choose which team is charged.
    browser.wait_for_text("You do not have access to this page").await;
    assert_eq!(browser.url().await, format!("{console}/keys"));
    browser.open(&console).await;
    let page = browser.wait_for_text("Your requests are charged to").await;
    assert!(page.contains("charged to team search") && !page.contains("Audit log"), "{page}");
    browser.press("Create key").await;
    browser.fill("Name", "my-editor").await;
    browser.press("Create key").await;
    let page = browser.wait_for_text("It will not be shown again").await;
    let key = page.split_whitespace().find(|word| word.starts_with("tok_")).unwrap().to_owned();
    assert_eq!(app.client.with_key(&key).chat(&sized_body("m", "x", 50)).await.unwrap().status, 200);
    browser.press("Done").await;
    browser.wait_for_text("Revoke one first").await;
    browser.press("Change billing team").await;
    browser.wait_for_text("Cancel").await;
    browser.run("document.querySelector('[name=team]').value = 'support'").await;
    browser.press("Save").await;
    browser.wait_for_text("charged to team support").await;
    let created = admin_get(&app, "/keys/my-editor").await;
    assert_eq!((&created["user"], &created["team"]), (&json!("ann"), &json!("support")), "{created}");
    browser.open(&format!("{console}/keys")).await;
    browser.wait_for_text("This API key does not have admin access").await;
    sign_in_with_device_flow(&app, &browser).await;
    // A team lead sees the same pages, restricted to her own team.
    app.client.admin(Method::POST, "/keys", Some(&json!({ "name": "of-others", "team": "search" }))).await.unwrap();
    app.client.admin(Method::PATCH, "/users/ann", Some(&json!({ "role": "team_lead" }))).await.unwrap();
    let leads = app.client.create_key(&json!({ "name": "leads", "user": "ann", "scopes": ["admin"] })).await.unwrap();
    browser.press("Sign out").await;
    browser.fill("Key", &leads).await;
    browser.press("Sign in").await;
    let page = browser.wait_for_text("my-editor").await;
    assert!(page.contains("Usage & spend") && !page.contains("of-others") && !page.contains("Audit log"), "{page}");
    browser.close().await;

    // An administrator at the identity provider is also an administrator of the gateway.
    let browser = Browser::start(false).await;
    app.client.admin(Method::POST, "/teams", Some(&json!({ "name": "platform" }))).await.unwrap();
    browser.open(&console).await;
    browser.press("Sign in with company").await;
    sign_in_at_provider(&browser, "root").await;
    browser.wait_for_text("rejected in the last 5 min").await;

    // The CLI signs in through the same browser, and then acts as that user.
    let home = tempfile::tempdir().unwrap();
    let gateway = |args: &[&str]| {
        let mut command = tokio::process::Command::new(GATEWAY);
        command
            .args(["--endpoint", &app.gateway.base_url()])
            .args(args)
            .env("HOME", home.path())
            .current_dir(home.path());
        // An empty `PATH` prevents the CLI from opening the developer's own browser.
        command.env("PATH", "");
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let mut login = gateway(&["login"]).spawn().unwrap();
    let mut lines = BufReader::new(login.stderr.take().unwrap()).lines();
    let address = loop {
        let line = lines.next_line().await.unwrap().unwrap();
        if line.starts_with("http") {
            break line;
        }
    };
    browser.open(&address).await;
    // For this OAuth client, the provider prompts for consent again, but not for the name.
    wait_until(async || {
        browser.run("if (document.body.innerText.includes('Authorize')) document.forms[0].submit()").await;
        browser.text().await.contains("return to the terminal")
    })
    .await;
    let login_output = login.wait_with_output().await.unwrap();
    assert!(
        String::from_utf8_lossy(&login_output.stdout).contains("Signed in as root, team platform"),
        "{login_output:?}"
    );
    let me = gateway(&["me", "--output", "json"]).output().await.unwrap();
    let me: Value = serde_json::from_slice(&me.stdout).unwrap();
    assert_eq!((&me["user"], &me["role"]), (&json!("root"), &json!("gateway_admin")), "{me}");
    let keys = gateway(&["key", "list"]).output().await.unwrap();
    assert!(keys.status.success() && String::from_utf8_lossy(&keys.stdout).contains("my-editor"), "{keys:?}");
    app.client.admin(Method::PATCH, "/teams/platform", Some(&json!({ "member_keys": 1 }))).await.unwrap();
    let created = gateway(&["me", "create-key", "laptop"]).output().await.unwrap();
    assert!(String::from_utf8_lossy(&created.stdout).contains("key  tok_"), "{created:?}");
    browser.open(&console).await;
    browser.wait_for_text("rejected in the last 5 min").await;
    browser.close().await;
}
