//! Console authentication. Signing in exchanges a key for a cookie that lasts for a working day. The key in the cookie
//! is encrypted, so that only the cluster's nodes can read it.

use crate::admin::{Admin, part};
use crate::{Caller, Console, Refused};
use crate::{form, layout};
use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use base::clock::{boot_us, wall_us};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::encryption::Sealer;
use http::header::{COOKIE, HOST, ORIGIN, RETRY_AFTER, SET_COOKIE};
use http::{HeaderMap, Method, StatusCode, Uri};
use maud::html;
use std::net::SocketAddr;
use store::identity::{ConsoleSession, KeyHash};

const NAME: &str = "tokligence_console";
/// The role of users who can see only their own data.
const PERSON: &str = "gateway_user";
/// The lifetime of a session, in seconds.
const SIGNED_IN_S: u64 = 12 * 3_600;
/// The lifetime of a sign-in link, in seconds.
const LINK_S: u64 = 3_600;
/// The largest sign-in form. It needs no credential, and holds only a key or token and a URL.
const SIGN_IN_FORM_BYTES_MAX: usize = 64 << 10;

/// The encryption keys for session cookies and sign-in links. The keys differ, so that neither can be used as the
/// other.
#[derive(Debug)]
pub struct Door {
    cookies: Sealer,
    links: Sealer,
}

/// Returns a URL that opens the console, signed in with the admin key.
pub fn link(address: SocketAddr, admin_key: &str) -> String {
    let ticket = Door::new(admin_key).links.seal(&ticket_text(admin_key, None, LINK_S));
    format!("http://{address}/console/enter/{ticket}")
}

/// Returns a ticket's content: its expiry, a key, the role that selects the pages to offer, and a value that makes the session unique.
fn ticket_text(bearer: &str, role: Option<&str>, seconds: u64) -> String {
    let until_s = wall_us() / 1_000_000 + seconds;
    format!("{until_s} {bearer} {} {}", role.unwrap_or_default(), random())
}

/// Returns 32 random bytes in a form that fits into a URL.
pub(crate) fn random() -> String {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system gives randomness, as it did at the start");
    URL_SAFE_NO_PAD.encode(bytes)
}

fn open(sealer: &Sealer, ticket: &str) -> Option<Opened> {
    let text = sealer.open(ticket)?;
    let mut parts = text.split(' ');
    let expires_at = parts.next()?.parse::<u64>().ok()?.saturating_mul(1_000_000);
    let bearer = parts.next()?.to_owned();
    let role = parts.next().filter(|role| !role.is_empty()).map(str::to_owned);
    // The plaintext identifies the session. The encrypted form does not, because hexadecimal digits have two cases.
    let session = ConsoleSession { hash: KeyHash::of(&format!("console session {text}")), expires_at };
    (expires_at > wall_us()).then_some(Opened { bearer, role, session })
}

impl Door {
    /// Derives the encryption keys from the admin key, so that they are the same on every node.
    pub fn new(admin_key: &str) -> Self {
        Self { cookies: Sealer::of("console", admin_key), links: Sealer::of("console link", admin_key) }
    }

    fn ticket(&self, bearer: &str, role: Option<&str>, seconds: u64) -> String {
        self.cookies.seal(&ticket_text(bearer, role, seconds))
    }

    /// Encrypts a value for temporary storage in the browser.
    pub(crate) fn seal(&self, text: &str) -> String {
        self.cookies.seal(text)
    }

    /// Decrypts a value that `seal` encrypted.
    pub(crate) fn unseal(&self, sealed: &str) -> Option<String> {
        self.cookies.open(sealed)
    }

    /// Returns the session from the request's cookie, if it is valid.
    pub(crate) fn opened(&self, headers: &HeaderMap) -> Option<Opened> {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut ours = cookies.flat_map(|all| all.split(';')).filter_map(|one| one.trim().split_once('='));
        ours.find_map(|(name, ticket)| (name == NAME).then(|| open(&self.cookies, ticket)).flatten())
    }

    /// Sets the session cookie and redirects to a console page.
    pub(crate) fn let_in(&self, bearer: &str, role: Option<&str>, is_https: bool, to: &str) -> Response {
        let secure = if is_https { "; Secure" } else { "" };
        let ticket = self.ticket(bearer, role, SIGNED_IN_S);
        let cookie = format!("{NAME}={ticket}; Path=/console; HttpOnly; SameSite=Lax; Max-Age={SIGNED_IN_S}{secure}");
        ([(SET_COOKIE, cookie)], Redirect::to(own_page(to))).into_response()
    }
}

/// The credentials in a valid cookie or sign-in link.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) bearer: String,
    /// The user's role, or `None` for the configured admin key.
    pub(crate) role: Option<String>,
    pub(crate) session: ConsoleSession,
}

/// Returns whether the browser uses HTTPS. `Origin` has the scheme that the browser sees, regardless of proxies.
fn is_https(headers: &HeaderMap) -> bool {
    headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"))
}

/// Returns `to` if it is a console page and `/console` otherwise, so that forms and links cannot redirect elsewhere.
pub(crate) fn own_page(to: &str) -> &str {
    let is_own = to == "/console" || to.starts_with("/console/") || to.starts_with("/console?");
    if is_own && !to.contains(|c: char| c == '\\' || c.is_control()) { to } else { "/console" }
}

/// Returns whether a state-changing request comes from a page of this site.
///
/// Source: Go 1.25, `http.CrossOriginProtection`. The check uses `Sec-Fetch-Site` if present, and otherwise compares
/// `Origin` with `Host`. A client that sends neither header is not a browser, and can use the admin routes instead.
pub(crate) fn is_own(headers: &HeaderMap, uri: &Uri) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin" || site == "none";
    }
    let host = text(HOST).or_else(|| uri.authority().map(|authority| authority.as_str()));
    let origin = text(ORIGIN).and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    origin.is_some() && origin == host
}

/// Renders the sign-in page.
pub(crate) fn page<'a>(
    console: &'a Console,
    request: &Request,
    why: Option<&'a str>,
) -> impl Future<Output = Response> + Send + use<'a> {
    let to = request.uri().path_and_query().map_or("/console", |to| to.as_str());
    let to = if to.starts_with("/console/sign") { "/console" } else { own_page(to) }.to_owned();
    async move { asked(console, &to, why, StatusCode::UNAUTHORIZED).await }
}

async fn asked(console: &Console, to: &str, why: Option<&str>, status: StatusCode) -> Response {
    let issuers = console.issuers().await;
    let body = html! {
        form.door method="post" action="/console/sign-in" data-plain {
            h1 { "Tokligence Gateway" }
            @if let Some(why) = why { p.bad role="alert" { (why) } }
            @for issuer in &issuers {
                @let name = issuer["name"].as_str().unwrap_or_default();
                a.button.main href=(format!("/console/sign-in/{}?to={}", part(name), part(to))) { "Sign in with " (name) }
            }
            label { "Key" input type="password" name="key" autocomplete="current-password" required autofocus[issuers.is_empty()]; }
            input type="hidden" name="to" value=(to);
            button.main[issuers.is_empty()] { "Sign in" }
            p.quiet {
                "Enter your API key or the admin key. " code { "gatewayd dev" } " stores the admin key in " code { "data/dev/admin-key" } "."
            }
        }
    };
    (status, layout::bare("Sign in", &body)).into_response()
}

#[derive(Debug, Default)]
struct SignIn {
    key: String,
    to: String,
}

pub(crate) async fn sign_in(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let is_https = is_https(request.headers());
    let fields = match form::read(request, SIGN_IN_FORM_BYTES_MAX).await {
        Ok(fields) => fields,
        Err(refused) => return refused.into_response(),
    };
    let mut said = SignIn::default();
    for (name, value) in fields {
        match name.as_str() {
            "key" => value.trim().clone_into(&mut said.key),
            "to" => said.to = value,
            _ => {}
        }
    }
    let admin = Admin::new(console.routes.clone(), console.known.clone(), said.key.clone(), caller);
    let to = own_page(&said.to);
    match admin.call(Method::GET, "/me", None).await {
        Ok(me) => {
            // A key without the `admin` scope cannot use admin routes, regardless of its user's role.
            let role = me["role"].as_str().filter(|_| me["opens_admin_routes"] == true).unwrap_or(PERSON);
            let role = (me["admin"] != true).then_some(role);
            // A user's keys share one limit. The admin key has none.
            let account =
                me["user"].as_str().map_or_else(|| format!("key {}", me["key"]["name"]), |user| format!("user {user}"));
            if role.is_some()
                && let Err(wait_s) = console.sign_ins.count(account, boot_us())
            {
                let why = format!("You have signed in too often. Try again in {} min.", wait_s.div_ceil(60));
                let page = asked(&console, to, Some(&why), StatusCode::TOO_MANY_REQUESTS).await;
                return ([(RETRY_AFTER, wait_s.to_string())], page).into_response();
            }
            console.door.let_in(&said.key, role, is_https, to)
        }
        Err(Refused { status: StatusCode::UNAUTHORIZED, .. }) => {
            asked(&console, to, Some("This key is not valid."), StatusCode::UNAUTHORIZED).await
        }
        Err(refused) => asked(&console, to, Some(&refused.message), refused.status).await,
    }
}

/// Revokes the session on all nodes. If that fails, the cookie stays, so that the user can retry.
pub(crate) async fn sign_out(State(console): State<Console>, request: Request) -> Response {
    if let Some((admin, _)) = console.admin(&request)
        && let Err(Refused { status, message }) = admin.call(Method::DELETE, "/sign-in", None).await
    {
        return Refused { status, message: format!("You are still signed in: {message}") }.into_response();
    }
    let cookie = format!("{NAME}=; Path=/console; HttpOnly; SameSite=Lax; Max-Age=0");
    ([(SET_COOKIE, cookie)], Redirect::to("/console")).into_response()
}

/// Signs in with a link that `gatewayd dev` printed.
pub(crate) async fn enter(State(console): State<Console>, headers: HeaderMap, Path(ticket): Path<String>) -> Response {
    match open(&console.door.links, &ticket) {
        Some(Opened { bearer, role, .. }) => {
            console.door.let_in(&bearer, role.as_deref(), is_https(&headers), "/console")
        }
        None => asked(&console, "/console", Some("This link has expired."), StatusCode::UNAUTHORIZED).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_cookie_is_valid_only_for_its_lifetime_and_admin_key() {
        let door = Door::new("secret");
        let cookie = |ticket: String| headers(&[("cookie", &format!("a=b; {NAME}={ticket}"))]);
        let opened = |ticket: String| door.opened(&cookie(ticket)).map(|opened| (opened.bearer, opened.role));
        assert_eq!(opened(door.ticket("adm_1", None, 60)), Some(("adm_1".into(), None)));
        assert_eq!(opened(door.ticket("adm_1", Some("auditor"), 60)), Some(("adm_1".into(), Some("auditor".into()))));
        assert_eq!(opened(door.ticket("adm_1", None, 0)), None);
        assert_eq!(opened(Door::new("other").ticket("adm_1", None, 60)), None);
        assert!(door.opened(&headers(&[])).is_none());
        let from_earlier_release = door.seal(&format!("{} adm_1", wall_us() / 1_000_000 + 60));
        assert_eq!(opened(from_earlier_release), Some(("adm_1".into(), None)));
    }

    #[test]
    fn a_link_is_not_a_cookie_and_a_cookie_is_not_a_link() {
        let door = Door::new("secret");
        let link = link(([127, 0, 0, 1], 1).into(), "secret");
        let link = link.rsplit('/').next().unwrap();
        assert!(open(&door.links, link).is_some() && open(&door.cookies, link).is_none());
        assert!(open(&door.links, &door.ticket("secret", None, 60)).is_none());
    }

    #[test]
    fn each_session_has_one_identity() {
        let door = Door::new("secret");
        let session = |ticket: &str| open(&door.cookies, ticket).unwrap().session.hash;
        let ticket = door.ticket("adm_1", None, 60);
        assert_eq!(session(&ticket), session(&ticket.to_uppercase()));
        assert_ne!(session(&ticket), session(&door.ticket("adm_1", None, 60)));
    }

    #[test]
    fn cross_site_changes_are_detected() {
        let uri = Uri::from_static("/console/call");
        for (expected, sent) in [
            (true, &[("sec-fetch-site", "same-origin"), ("host", "a")][..]),
            (false, &[("sec-fetch-site", "same-site"), ("host", "a"), ("origin", "http://a")]),
            (false, &[("sec-fetch-site", "cross-site")]),
            (true, &[("origin", "http://a:8081"), ("host", "a:8081")]),
            (false, &[("origin", "http://a:8082"), ("host", "a:8081")]),
            (false, &[("origin", "null"), ("host", "a:8081")]),
            (false, &[("host", "a:8081")]),
        ] {
            assert_eq!(is_own(&headers(sent), &uri), expected, "{sent:?}");
        }
    }

    #[test]
    fn redirects_never_leave_the_console() {
        for to in ["//evil.example", "https://evil.example", "/consoles", "/console/\\evil", "/v1"] {
            assert_eq!(own_page(to), "/console");
        }
        assert_eq!(own_page("/console/money?by=team"), "/console/money?by=team");
    }
}
