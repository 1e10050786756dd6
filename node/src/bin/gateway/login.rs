//! `gateway login`: signs in at the company, in the browser, and keeps the key that it gives until the sign-in ends.
//!
//! Source: RFC 8252 (a program listens on loopback for the answer), RFC 7636 (PKCE).

use super::Context;
use super::client::{Call, Client, Endpoints};
use super::failure::Failure;
use super::output::{Output, cell};
use base::clock::wall_us;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::fs::OpenOptions;
use std::io::{BufRead, Write, stderr, stdin};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Where sign-ins are kept, below the home directory; only its owner may read it.
const KEPT: &str = ".config/tokligence/sign-ins.json";
/// Somebody may look for a password for so long.
const WITHIN: Duration = Duration::from_secs(900);

#[derive(Debug, Args)]
pub(super) struct LoginArgs {
    /// Where to sign in, when the gateway knows several.
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
    /// The team that is to pay, where you are in several.
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Listen here for the browser's answer: some companies allow one port only.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Open no browser: print the address, and take the one at which the browser ends from standard input.
    #[arg(long)]
    no_browser: bool,
}

impl LoginArgs {
    pub(super) async fn run(self, context: &Context, endpoints: &Endpoints) -> Result<(), Failure> {
        let known: Value = context.client.json(Call::get(&["sign-in"])).await?;
        let issuers = known["issuers"].as_array().cloned().unwrap_or_default();
        let names: Vec<&str> = issuers.iter().filter_map(|one| one["name"].as_str()).collect();
        let issuer = match (&self.issuer, &issuers[..]) {
            (Some(name), all) => all.iter().find(|one| one["name"] == **name),
            (None, [one]) => Some(one),
            (None, []) => {
                let why =
                    "nobody signs in at this gateway: `[issuers.NAME]` of its configuration has a `client_id` then";
                return Err(Failure::Refused(why.to_owned()));
            }
            (None, _) => None,
        };
        let which = || Failure::Usage(format!("--issuer: name one of {}", names.join(", ")));
        let issuer = issuer.ok_or_else(which)?;
        let text = |name: &str| issuer[name].as_str().unwrap_or_default();
        if text("authorization_endpoint").is_empty() {
            return Err(Failure::Unhealthy(format!("{} does not answer the gateway now: try again", text("name"))));
        }
        let body = self.in_browser(issuer).await?;
        let mut signed_in: Value = context.client.json(Call::post(&["sign-in"], &body)).await?;
        keep(endpoints, Some(&signed_in))?;
        let key = signed_in.as_object_mut().and_then(|all| all.remove("key")).unwrap_or_default();
        if let Some(team) = &self.team {
            let client = Client::new(endpoints.clone(), key.as_str().map(str::to_owned), Duration::from_secs(10))?;
            let mut chosen: Value = client.json(Call::post(&["me", "team"], &json!({ "team": team }))).await?;
            signed_in["team"] = chosen["team"].take();
        }
        context.output.show(&signed_in, |shown| {
            let team = shown["team"].as_str().map_or_else(String::new, |team| format!(", team {team}"));
            let others = match shown["teams"].get(1) {
                Some(_) => {
                    format!("\nyou are in {}: `gateway me team NAME` has another one pay", cell(&shown["teams"]))
                }
                None => String::new(),
            };
            let (user, until) = (cell(&shown["user"]), cell(&shown["ends_at"]));
            format!("signed in as {user}{team}, until {until}; `gateway me` shows what is yours{others}")
        })
    }

    /// Has the person sign in at an issuer; gives what the gateway needs to hear of that.
    async fn in_browser(&self, issuer: &Value) -> Result<Value, Failure> {
        let text = |name: &str| issuer[name].as_str().unwrap_or_default();
        let listener = TcpListener::bind(("127.0.0.1", self.port)).await.map_err(Failure::io)?;
        let redirect_uri = format!("http://127.0.0.1:{}/", listener.local_addr().map_err(Failure::io)?.port());
        let [state, nonce, verifier] = [random()?, random()?, random()?];
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier));
        let asked = [
            ("response_type", "code"),
            ("client_id", text("client_id")),
            ("redirect_uri", &redirect_uri),
            ("scope", text("scope")),
            ("state", &state),
            ("nonce", &nonce),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        let written = |value: &str| utf8_percent_encode(value, NON_ALPHANUMERIC).to_string();
        let asked: Vec<String> = asked.into_iter().map(|(name, value)| format!("{name}={}", written(value))).collect();
        let endpoint = text("authorization_endpoint");
        let address = format!("{endpoint}{}{}", if endpoint.contains('?') { '&' } else { '?' }, asked.join("&"));
        let answer = if self.no_browser {
            typed(&address).await?
        } else {
            say(&format!("Sign in with your browser; if none opens, go to\n\n{address}\n"))?;
            // Where there is no browser the address stands above.
            let _ = open::that_detached(&address);
            let answered = tokio::time::timeout(WITHIN, answered(&listener));
            answered.await.unwrap_or_else(|_| Err(Failure::Refused("nobody signed in within 15 minutes".to_owned())))?
        };
        let asked = |name: &str| {
            let query = answer.split_once('?').map_or(answer.as_str(), |(_, query)| query);
            let found = query.split('&').filter_map(|pair| pair.split_once('=')).find(|(known, _)| *known == name)?;
            Some(percent_decode_str(&found.1.replace('+', " ")).decode_utf8_lossy().into_owned())
        };
        if asked("state").as_deref() != Some(&*state) {
            return Err(Failure::Refused("the answer is not that of this sign-in: begin again".to_owned()));
        }
        let code = asked("code").ok_or_else(|| {
            let why = asked("error_description").or_else(|| asked("error")).unwrap_or_default();
            Failure::NotAllowed(format!("{} did not sign you in: {why}", text("name")))
        })?;
        Ok(
            json!({ "issuer": text("name"), "code": code, "verifier": verifier, "redirect_uri": redirect_uri, "nonce": nonce }),
        )
    }
}

/// Revokes this machine's sign-in and deletes it. It is deleted even if the gateway is unreachable, because the machine can be shared.
pub(super) async fn log_out(endpoints: &Endpoints, timeout: Duration, output: Output) -> Result<(), Failure> {
    let key = kept(endpoints);
    keep(endpoints, None)?;
    let Some(key) = key else {
        return output.show(&json!({ "signed_out": false }), |_| "You are not signed in.".to_owned());
    };
    let client = Client::new(endpoints.clone(), Some(key), timeout)?;
    let response: Value = client.json(Call::delete(&["sign-in"])).await.map_err(|failure| {
        Failure::OutcomeUnknown(format!(
            "The sign-in was deleted from this machine, but the gateway did not confirm that it is revoked: {failure}. \
             If it was copied, ask an admin to revoke your sign-in key"
        ))
    })?;
    output.show(&response, |_| "Signed out.".to_owned())
}

/// The key of a sign-in that has not ended.
pub(super) fn kept(endpoints: &Endpoints) -> Option<String> {
    let all = read_kept()?;
    let one = all.get(&endpoints.shown())?;
    let now = store::written::moment(wall_us());
    // Moments of one form have the order of their texts.
    (one["ends_at"].as_str()? > now.as_str()).then(|| one["key"].as_str().map(str::to_owned))?
}

fn place() -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(KEPT))
}

fn read_kept() -> Option<Map<String, Value>> {
    serde_json::from_slice(&std::fs::read(place()?).ok()?).ok()
}

fn keep(endpoints: &Endpoints, signed_in: Option<&Value>) -> Result<(), Failure> {
    let place =
        place().ok_or_else(|| Failure::Refused("there is no home directory to keep the sign-in in".to_owned()))?;
    let mut all = read_kept().unwrap_or_default();
    match signed_in {
        Some(one) => drop(all.insert(endpoints.shown(), json!({ "key": one["key"], "ends_at": one["ends_at"] }))),
        None => drop(all.remove(&endpoints.shown())),
    }
    if let Some(folder) = place.parent() {
        std::fs::create_dir_all(folder).map_err(Failure::io)?;
    }
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&place);
    file.and_then(|mut file| file.write_all(Value::Object(all).to_string().as_bytes())).map_err(Failure::io)
}

fn random() -> Result<String, Failure> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| Failure::Refused(format!("no randomness: {error}")))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}

fn say(text: &str) -> Result<(), Failure> {
    writeln!(stderr(), "{text}").map_err(Failure::io)
}

/// The address at which a browser on another machine ended.
async fn typed(address: &str) -> Result<String, Failure> {
    say(&format!("Open this address in a browser and sign in:\n\n{address}\n"))?;
    say("The browser ends at a page that it cannot show. Paste the address of that page here:")?;
    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        stdin().lock().read_line(&mut line).map(|_| line.trim().to_owned())
    });
    read.await.map_err(|error| Failure::Refused(error.to_string()))?.map_err(Failure::io)
}

/// The first request that comes with an answer; browsers ask for pictures, too.
async fn answered(listener: &TcpListener) -> Result<String, Failure> {
    const PAGE: &str = "<!doctype html><meta charset=utf-8><title>Tokligence</title><p>Done. Go on in the terminal: this page can be closed.";
    loop {
        let (mut stream, _) = listener.accept().await.map_err(Failure::io)?;
        let mut line = String::new();
        let (read, mut write) = stream.split();
        let got = tokio::time::timeout(Duration::from_secs(5), BufReader::new(read).read_line(&mut line)).await;
        let head = format!(
            "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
            PAGE.len()
        );
        // Whoever does not read it has closed the page.
        let _ = write.write_all(format!("{head}{PAGE}").as_bytes()).await;
        let target = line.split(' ').nth(1).unwrap_or_default();
        if matches!(got, Ok(Ok(_))) && target.contains("state=") {
            return Ok(target.to_owned());
        }
    }
}
