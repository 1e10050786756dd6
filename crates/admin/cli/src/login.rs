//! `gateway login`: signs in with SSO in the browser, and stores the resulting key until the sign-in expires.
//!
//! Sources: RFC 8252 (loopback redirects), RFC 7636 (PKCE).

use super::Context;
use super::client::{Client, Endpoints};
use super::failure::Failure;
use super::output::{Output, list_cell, text_cell};
use admin_api::access::me::{self, ChooseTeamRequest};
use admin_api::access::sign_in::{self, IdentityProvider, SignInRequest, SsoSession};
use base::clock::wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::fs::OpenOptions;
use std::io::{BufRead, Write, stderr, stdin};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// The path of the file that stores `gateway login` sessions, relative to the home directory. Only its owner can read
/// the file.
const SIGN_INS_FILE: &str = ".config/tokligence/sign-ins.json";
/// The maximum time that `gateway login` waits for the user to sign in through the browser. It is long enough for the
/// user to look up a password.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// Identity provider to sign in with. Required if the gateway has more than one.
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// Team to bill for your requests, if you belong to more than one.
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Local port for the browser redirect. Set this if your identity provider requires a fixed port. Use 0 to select
    /// any available port.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Print the sign-in URL instead of opening a browser. After you sign in, copy the URL from your browser's address
    /// bar and paste it into the terminal.
    #[arg(long)]
    no_browser: bool,
}

impl LoginArgs {
    pub(super) async fn run(self, context: &Context, endpoints: &Endpoints) -> Result<(), Failure> {
        let issuers = context.client.call(sign_in::LIST_PROVIDERS.request()).await?.into_inner().issuers;
        let names: Vec<&str> = issuers.iter().map(|issuer| issuer.name.as_str()).collect();
        let issuer = match (&self.issuer, &issuers[..]) {
            (Some(name), all) => all.iter().find(|issuer| issuer.name == *name),
            (None, [one]) => Some(one),
            (None, []) => {
                let message = "SSO is not configured. Add an `[issuers.NAME]` section with a `client_id` to the \
                           gateway's configuration.";
                return Err(Failure::rejected(message.to_owned()));
            }
            (None, _) => None,
        };
        let ambiguous = || {
            Failure::Usage(format!(
                "Choose an identity provider with `--issuer`. Available providers: {}.",
                names.join(", ")
            ))
        };
        let issuer = issuer.ok_or_else(ambiguous)?;
        let Some(endpoint) = issuer.authorization_endpoint.as_deref().filter(|url| !url.is_empty()) else {
            return Err(Failure::Unhealthy(format!(
                "The gateway cannot reach identity provider \"{}\". Try again later.",
                issuer.name
            )));
        };
        let body = self.browser_sign_in(issuer, endpoint).await?;
        let mut session = context.client.call(sign_in::SIGN_IN.with_body(&body)).await?.into_inner();
        store_sign_in(endpoints, Some(&session))?;
        if let Some(team) = self.team {
            let client = Client::new(endpoints.clone(), Some(session.key.clone()), Duration::from_secs(10))?;
            let choice = client.call(me::CHOOSE_TEAM.with_body(&ChooseTeamRequest { team })).await?;
            session.team = Some(choice.into_inner().team);
        }
        let SsoSession { key: _, user, team, teams, role, ends_at } = session;
        context.output.show(&LoginReport { user, team, teams, role, ends_at }, render)
    }

    /// Runs the browser sign-in at the identity provider's authorization `endpoint`. Returns the authorization code and
    /// related values that the gateway needs to complete the sign-in.
    async fn browser_sign_in(&self, issuer: &IdentityProvider, endpoint: &str) -> Result<SignInRequest, Failure> {
        let listener = TcpListener::bind(("127.0.0.1", self.port)).await.map_err(Failure::io)?;
        let redirect_uri = format!("http://127.0.0.1:{}/", listener.local_addr().map_err(Failure::io)?.port());
        let [state, nonce, verifier] = [random_token()?, random_token()?, random_token()?];
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier));
        let parameters = [
            ("response_type", "code"),
            ("client_id", &issuer.client_id),
            ("redirect_uri", &redirect_uri),
            ("scope", &issuer.scope),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        let encode = |value: &str| utf8_percent_encode(value, NON_ALPHANUMERIC).to_string();
        let parameters: Vec<String> =
            parameters.into_iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        let address = format!("{endpoint}{}{}", if endpoint.contains('?') { '&' } else { '?' }, parameters.join("&"));
        let redirect = if self.no_browser {
            prompt_redirect_url(&address).await?
        } else {
            print_message(&format!(
                "Opening your browser to sign in. If it does not open, visit this URL:\n\n{address}\n"
            ))?;
            // If no browser opens, the user can still use the URL printed above.
            let _ = open::that_detached(&address);
            let callback = tokio::time::timeout(SIGN_IN_TIMEOUT, wait_for_callback(&listener));
            callback.await.unwrap_or_else(|_| {
                Err(Failure::rejected("Sign-in timed out after 15 minutes. Run `gateway login` again.".to_owned()))
            })?
        };
        let query = redirect.split_once('?').map_or(redirect.as_str(), |(_, query)| query);
        let parameter = |name: &str| base::query::get(query, name).map(String::from);
        if parameter("state").as_deref() != Some(&*state) {
            return Err(Failure::rejected(
                "The browser's response does not match this sign-in attempt. Run `gateway login` again.".to_owned(),
            ));
        }
        let code = parameter("code").ok_or_else(|| {
            let reason = parameter("error_description").or_else(|| parameter("error")).unwrap_or_default();
            Failure::NotAllowed(format!(
                "Identity provider \"{}\" rejected the sign-in: {}.",
                issuer.name,
                reason.trim_end_matches('.')
            ))
        })?;
        Ok(SignInRequest { issuer: issuer.name.clone(), code, verifier, redirect_uri, nonce })
    }
}

/// The output of `gateway login`, which omits the session's secret.
#[derive(Serialize)]
struct LoginReport {
    user: String,
    team: Option<String>,
    teams: Vec<String>,
    role: String,
    ends_at: String,
}

fn render(report: &LoginReport) -> String {
    let team = report.team.as_ref().map_or_else(String::new, |team| format!(", team {team}"));
    let others = match report.teams.len() {
        0 | 1 => String::new(),
        _ => {
            format!("\nYour teams: {}. To bill a different team, run `gateway me team NAME`.", list_cell(&report.teams))
        }
    };
    let user = text_cell(report.user.as_str());
    let until = text_cell(report.ends_at.as_str());
    format!("Signed in as {user}{team} until {until}. Run `gateway me` to see your limits and usage.{others}")
}

/// Revokes the `gateway login` session and deletes the session's secret from this machine. The secret is deleted even
/// if the gateway is unreachable, because other people may use the machine.
pub(super) async fn log_out(endpoints: &Endpoints, timeout: Duration, output: Output) -> Result<(), Failure> {
    let key = stored_key(endpoints);
    store_sign_in(endpoints, None)?;
    let Some(key) = key else {
        return output.show(&json!({ "signed_out": false }), |_| "You are not signed in.".to_owned());
    };
    let client = Client::new(endpoints.clone(), Some(key), timeout)?;
    let response = client.call(sign_in::SIGN_OUT.request()).await.map_err(|failure| {
        Failure::OutcomeUnknown(format!(
            "Your credentials were deleted from this machine, but the gateway did not confirm that they are \
             revoked. If they may have been copied, ask an admin to revoke your sign-in key. Cause: {failure}"
        ))
    })?;
    output.show(&response, |_| "Signed out.".to_owned())
}

/// Returns the session key that `gateway login` saved for `endpoints`, or `None` if there is no session or it has
/// expired.
pub(super) fn stored_key(endpoints: &Endpoints) -> Option<String> {
    let all = read_sign_ins()?;
    let one = all.get(&endpoints.display())?;
    let now = store::format::rfc3339(wall_us());
    // Timestamps in the same format sort chronologically as strings.
    (one["ends_at"].as_str()? > now.as_str()).then(|| one["key"].as_str().map(str::to_owned))?
}

fn sign_ins_path() -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(SIGN_INS_FILE))
}

fn read_sign_ins() -> Option<Map<String, Value>> {
    serde_json::from_slice(&std::fs::read(sign_ins_path()?).ok()?).ok()
}

fn store_sign_in(endpoints: &Endpoints, session: Option<&SsoSession>) -> Result<(), Failure> {
    let path = sign_ins_path().ok_or_else(|| {
        Failure::rejected(
            "Cannot save your sign-in because no home directory was found. Set `HOME` and try again.".to_owned(),
        )
    })?;
    let mut all = read_sign_ins().unwrap_or_default();
    match session {
        Some(session) => {
            drop(all.insert(endpoints.display(), json!({ "key": session.key, "ends_at": session.ends_at })))
        }
        None => drop(all.remove(&endpoints.display())),
    }
    if let Some(folder) = path.parent() {
        std::fs::create_dir_all(folder).map_err(Failure::io)?;
    }
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(Value::Object(all).to_string().as_bytes())).map_err(Failure::io)
}

fn random_token() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::rejected(format!("Cannot generate random numbers for the sign-in: {error}.")))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

fn print_message(text: &str) -> Result<(), Failure> {
    writeln!(stderr(), "{text}").map_err(Failure::io)
}

/// Prints the sign-in URL `address` for use in a browser on another machine, and returns the redirect URL that the user
/// pastes after signing in.
async fn prompt_redirect_url(address: &str) -> Result<String, Failure> {
    print_message(&format!("Open this URL in a browser and sign in:\n\n{address}\n"))?;
    print_message("You will be redirected to a page that does not load. Paste the URL of that page here:")?;
    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        stdin().lock().read_line(&mut line).map(|_| line.trim().to_owned())
    });
    read.await.map_err(|error| Failure::rejected(error.to_string()))?.map_err(Failure::io)
}

/// Waits for the browser's OAuth redirect to `listener`, and returns its path and query string. Other requests, such as
/// those for a favicon, are ignored.
async fn wait_for_callback(listener: &TcpListener) -> Result<String, Failure> {
    const PAGE: &str = "<!doctype html><meta charset=utf-8><title>Tokligence</title><p>You can close this page and \
                        return to the terminal.";
    loop {
        let (mut stream, _) = listener.accept().await.map_err(Failure::io)?;
        let mut line = String::new();
        let (read, mut write) = stream.split();
        let got = tokio::time::timeout(Duration::from_secs(5), BufReader::new(read).read_line(&mut line)).await;
        let head = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
            PAGE.len()
        );
        // A failed write means that the user has closed the page.
        let _ = write.write_all(format!("{head}{PAGE}").as_bytes()).await;
        let target = line.split(' ').nth(1).unwrap_or_default();
        if matches!(got, Ok(Ok(_))) && target.contains("state=") {
            return Ok(target.to_owned());
        }
    }
}
