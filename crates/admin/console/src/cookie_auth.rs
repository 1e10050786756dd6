//! Console authentication. Signing in exchanges a key for a cookie that lasts for a working day. The key in the cookie
//! is encrypted, so that only the cluster's nodes can read it.

use crate::admin::{Admin, url_segment};
use crate::view::Account;
use crate::{Caller, Console, ConsoleError};
use crate::{form, layout};
use admin_api::access::{me, sign_in};
use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use base::clock::{boot_us, wall_us};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use gateway_config::encryption::Cipher;
use http::header::{COOKIE, HOST, ORIGIN, RETRY_AFTER, SET_COOKIE};
use http::{HeaderMap, StatusCode, Uri};
use maud::html;
use percent_encoding::percent_decode_str;
use std::net::SocketAddr;
use store::identity::{ConsoleSession, KeyHash};

const COOKIE_NAME: &str = "tokligence_console";
/// The name of the role for ordinary users, who can see only their own data.
const USER_ROLE: &str = "gateway_user";
/// The lifetime of a console session and its cookie, in seconds.
const SESSION_TTL_S: u64 = 12 * 3_600;
/// The lifetime of the cookie of a session that lasts while it is used, in seconds. It is the most that browsers allow.
/// The gateway expires the session's key much sooner.
const LONG_TTL_S: u64 = 400 * 86_400;
/// The remaining lifetime below which such a cookie is replaced, in seconds.
const LONG_RENEWAL_S: u64 = 365 * 86_400;
/// The maximum length of the name in a session cookie. Browsers discard a cookie that exceeds 4 KiB.
const NAME_CHARS_MAX: usize = 64;
/// The lifetime of a sign-in link, in seconds.
const LINK_TTL_S: u64 = 3_600;

/// The encryption keys for session cookies and sign-in links. The keys differ, so that a link cannot be used as a
/// cookie or a cookie as a link.
#[derive(Debug)]
pub struct CookieAuth {
    cookies: Cipher,
    links: Cipher,
}

/// The lifetime of a session's cookie.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SessionLength {
    WorkingDay,
    /// The session that an invitation starts, which cannot be started again by signing in.
    WhileUsed,
}

/// Returns a sign-in link for the console at `address`. Opening the link within `LINK_TTL_S` seconds starts a session
/// with the permissions of `admin_key`.
pub fn link(address: SocketAddr, admin_key: &str) -> String {
    link_for_account(address, admin_key, &Account::default(), admin_key)
}

/// Returns a link like [`link`] that signs in with `api_key`, which belongs to the `root_admin` user `name`.
pub fn link_for_root_admin(address: SocketAddr, admin_key: &str, name: &str, api_key: &str) -> String {
    let account = Account { role: Some("root_admin".to_owned()), name: Some(name.to_owned()) };
    link_for_account(address, admin_key, &account, api_key)
}

fn link_for_account(address: SocketAddr, admin_key: &str, account: &Account, bearer: &str) -> String {
    let ticket = CookieAuth::new(admin_key).links.encrypt(&ticket_text(bearer, account, LINK_TTL_S));
    format!("http://{address}/console/enter/{ticket}")
}

/// Builds the text that is encrypted into a session cookie or sign-in link. It has five space-separated fields: the
/// expiration time (`seconds` from now), the bearer token, the user's role, a random value that makes each session
/// unique, and the user's percent-encoded name.
fn ticket_text(bearer: &str, account: &Account, seconds: u64) -> String {
    let until_s = wall_us() / 1_000_000 + seconds;
    let role = account.role.as_deref().unwrap_or_default();
    let name: String = account.name.iter().flat_map(|name| name.chars()).take(NAME_CHARS_MAX).collect();
    format!("{until_s} {bearer} {role} {} {}", random_token(), url_segment(&name))
}

/// Returns 32 random bytes, encoded as URL-safe Base64.
pub(crate) fn random_token() -> String {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the system gives randomness, as it did at the start");
    URL_SAFE_NO_PAD.encode(bytes)
}

fn decrypt_ticket(cipher: &Cipher, ticket: &str) -> Option<SessionTicket> {
    let text = cipher.decrypt(ticket)?;
    let mut parts = text.split(' ');
    let expires_at = parts.next()?.parse::<u64>().ok()?.saturating_mul(1_000_000);
    let bearer = parts.next()?.to_owned();
    let role = parts.next().filter(|role| !role.is_empty()).map(str::to_owned);
    let name = parts.nth(1).filter(|name| !name.is_empty());
    let name = name.map(|name| percent_decode_str(name).decode_utf8_lossy().into_owned());
    // The plaintext identifies the session. The encrypted form does not, because hexadecimal digits have two cases.
    let session = ConsoleSession { hash: KeyHash::from_secret(&format!("console session {text}")), expires_at };
    (expires_at > wall_us()).then_some(SessionTicket { bearer, account: Account { role, name }, session })
}

impl CookieAuth {
    /// Derives the encryption keys from the admin key, so that they are the same on every node.
    pub fn new(admin_key: &str) -> Self {
        Self { cookies: Cipher::derive("console", admin_key), links: Cipher::derive("console link", admin_key) }
    }

    fn issue_ticket(&self, bearer: &str, account: &Account, seconds: u64) -> String {
        self.cookies.encrypt(&ticket_text(bearer, account, seconds))
    }

    /// Encrypts `text` with the cookie key, so that it can be stored temporarily in the browser.
    pub(crate) fn encrypt(&self, text: &str) -> String {
        self.cookies.encrypt(text)
    }

    /// Decrypts a value that [`Self::encrypt`] produced. Returns `None` if the value is invalid or was encrypted with
    /// another key.
    pub(crate) fn decrypt(&self, encrypted: &str) -> Option<String> {
        self.cookies.decrypt(encrypted)
    }

    /// Returns the console session in the request's cookie, or `None` if the cookie is missing, invalid or expired.
    pub(crate) fn session(&self, headers: &HeaderMap) -> Option<SessionTicket> {
        let mut cookies = base::header::elements(headers.get_all(COOKIE), b';');
        cookies.find_map(|cookie| decrypt_ticket(&self.cookies, cookie.strip_prefix(COOKIE_NAME)?.strip_prefix('=')?))
    }

    /// Returns a response that signs the user in by setting the encrypted session cookie, and redirects to the console
    /// page `to`.
    pub(crate) fn start_session(
        &self,
        bearer: &str,
        account: &Account,
        length: SessionLength,
        is_https: bool,
        to: &str,
    ) -> Response {
        ([(SET_COOKIE, self.cookie(bearer, account, length, is_https))], Redirect::to(safe_redirect(to)))
            .into_response()
    }

    fn cookie(&self, bearer: &str, account: &Account, length: SessionLength, is_https: bool) -> String {
        let secure = if is_https { "; Secure" } else { "" };
        let seconds = match length {
            SessionLength::WorkingDay => SESSION_TTL_S,
            SessionLength::WhileUsed => LONG_TTL_S,
        };
        let ticket = self.issue_ticket(bearer, account, seconds);
        format!("{COOKIE_NAME}={ticket}; Path=/console; HttpOnly; SameSite=Lax; Max-Age={seconds}{secure}")
    }

    /// Returns a replacement for the request's cookie, if its session lasts while it is used and the cookie is old.
    pub(crate) fn renewed_cookie(&self, headers: &HeaderMap, is_https: bool) -> Option<String> {
        let SessionTicket { bearer, account, session } = self.session(headers)?;
        let left_s = session.expires_at.saturating_sub(wall_us()) / 1_000_000;
        // The margin keeps a working day's cookie from being extended by a node whose clock is behind.
        let is_old = (4 * SESSION_TTL_S..LONG_RENEWAL_S).contains(&left_s);
        is_old.then(|| self.cookie(&bearer, &account, SessionLength::WhileUsed, is_https))
    }
}

/// The decrypted contents of a valid session cookie or sign-in link.
#[derive(Clone, Debug)]
pub(crate) struct SessionTicket {
    pub(crate) bearer: String,
    pub(crate) account: Account,
    pub(crate) session: ConsoleSession,
}

/// Returns whether the browser connected over HTTPS. Uses the `Origin` header, which has the browser's scheme even if a
/// proxy terminates TLS.
pub(crate) fn is_https(headers: &HeaderMap) -> bool {
    headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"))
}

/// Returns `to` if it is a console page and `/console` otherwise, so that forms and links cannot redirect elsewhere.
pub(crate) fn safe_redirect(to: &str) -> &str {
    let is_own = to == "/console" || to.starts_with("/console/") || to.starts_with("/console?");
    if is_own && !to.contains(|c: char| c == '\\' || c.is_control()) { to } else { "/console" }
}

/// Returns whether a state-changing request comes from one of the console's own pages, to protect against cross-site
/// request forgery.
///
/// The check uses `Sec-Fetch-Site` if present, and otherwise compares `Origin` with `Host`. A client that sends neither
/// `Sec-Fetch-Site` nor `Origin` is not a browser, and can use the admin routes instead. Source: Go 1.25,
/// `http.CrossOriginProtection`.
pub(crate) fn is_same_origin(headers: &HeaderMap, uri: &Uri) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin" || site == "none";
    }
    let host = text(HOST).or_else(|| uri.authority().map(|authority| authority.as_str()));
    let origin = text(ORIGIN).and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    origin.is_some() && origin == host
}

/// Responds with the sign-in page and status 401, showing `error_message` if there is one. After signing in, the user
/// returns to the page that `request` asked for.
pub(crate) fn page<'a>(
    console: &'a Console,
    request: &Request,
    error_message: Option<&'a str>,
) -> impl Future<Output = Response> + Send + use<'a> {
    let to = request.uri().path_and_query().map_or("/console", |to| to.as_str());
    let to = if to.starts_with("/console/sign") { "/console" } else { safe_redirect(to) }.to_owned();
    async move { render_sign_in(console, &to, error_message, StatusCode::UNAUTHORIZED).await }
}

pub(crate) async fn render_sign_in(
    console: &Console,
    to: &str,
    error_message: Option<&str>,
    status: StatusCode,
) -> Response {
    let issuers = console.issuers().await;
    let body = html! {
        form.door method="post" action="/console/sign-in" data-plain {
            h1 { "Sign in to the console" }
            @if let Some(error_message) = error_message { p.notice role="alert" { (error_message) } }
            @for issuer in &issuers {
                @let name = &issuer.name;
                a.button.primary href=(format!("/console/sign-in/{}?to={}", url_segment(name), url_segment(to))) {
                    "Sign in with " (name)
                }
            }
            @if !issuers.is_empty() { p.divider { "or" } }
            label {
                "Key"
                input type="password" name="key" placeholder="Your API key or the admin key"
                    autocomplete="current-password" required autofocus[issuers.is_empty()];
            }
            input type="hidden" name="to" value=(to);
            button.primary[issuers.is_empty()] { "Sign in" }
            p.hint { "In development mode, the admin key is in " code { "data/dev/admin-key" } "." }
        }
    };
    (status, layout::bare_page("Sign in", &body)).into_response()
}

#[derive(Debug, Default)]
struct SignInForm {
    key: String,
    to: String,
}

pub(crate) async fn sign_in(
    State(console): State<Console>,
    Extension(caller): Extension<Caller>,
    request: Request,
) -> Response {
    let is_https = is_https(request.headers());
    let fields = match form::read(request).await {
        Ok(fields) => fields,
        Err(error) => return error.into_response(),
    };
    let mut form = SignInForm::default();
    for (name, value) in fields {
        match name.as_str() {
            "key" => value.trim().clone_into(&mut form.key),
            "to" => form.to = value,
            _ => {}
        }
    }
    let admin = Admin::new(console.routes.clone(), console.cache.clone(), form.key.clone(), caller);
    let to = safe_redirect(&form.to);
    match admin.call(me::GET.request()).await {
        Ok(me) => {
            // A key without the `admin` scope cannot use admin routes, regardless of its user's role.
            let role = me.role.value().filter(|_| me.opens_admin_routes == Some(true));
            let role = (!me.admin).then_some(role.map_or(USER_ROLE, String::as_str));
            // A user's keys share one limit. The admin key has none.
            let key_name = me.key.as_ref().map_or("", |key| &key.name);
            let account = me.user.value().map_or_else(|| format!("key {key_name}"), |user| format!("user {user}"));
            if role.is_some()
                && let Err(wait_s) = console.sign_in_limit.record_sign_in(account, boot_us())
            {
                let message = format!("You have signed in too often. Try again in {} min.", wait_s.div_ceil(60));
                let page = render_sign_in(&console, to, Some(&message), StatusCode::TOO_MANY_REQUESTS).await;
                return ([(RETRY_AFTER, wait_s.to_string())], page).into_response();
            }
            let name = me.user.value().or(me.key.as_ref().map(|key| &key.name)).cloned();
            let account = Account { role: role.map(str::to_owned), name };
            console.auth.start_session(&form.key, &account, SessionLength::WorkingDay, is_https, to)
        }
        Err(ConsoleError { status: StatusCode::UNAUTHORIZED, .. }) => {
            render_sign_in(&console, to, Some("This key is not valid."), StatusCode::UNAUTHORIZED).await
        }
        Err(error) => render_sign_in(&console, to, Some(&error.message), error.status).await,
    }
}

/// Signs the user out by revoking the console session on all nodes and clearing the cookie. If revocation fails, the
/// cookie is kept so that the user can retry.
pub(crate) async fn sign_out(State(console): State<Console>, request: Request) -> Response {
    if let Some((admin, _)) = console.admin(&request)
        && let Err(ConsoleError { status, message, .. }) = admin.call(sign_in::SIGN_OUT.request()).await
    {
        return ConsoleError::new(status, format!("You are still signed in: {message}")).into_response();
    }
    let cookie = format!("{COOKIE_NAME}=; Path=/console; HttpOnly; SameSite=Lax; Max-Age=0");
    ([(SET_COOKIE, cookie)], Redirect::to("/console")).into_response()
}

/// Handles a console sign-in link, which `gatewayd dev` prints at startup. Starts a session if the encrypted `ticket`
/// in the link is valid, and otherwise shows the sign-in page.
pub(crate) async fn sign_in_with_link(
    State(console): State<Console>,
    headers: HeaderMap,
    Path(ticket): Path<String>,
) -> Response {
    match decrypt_ticket(&console.auth.links, &ticket) {
        Some(SessionTicket { bearer, account, .. }) => {
            console.auth.start_session(&bearer, &account, SessionLength::WorkingDay, is_https(&headers), "/console")
        }
        None => render_sign_in(&console, "/console", Some("This link has expired."), StatusCode::UNAUTHORIZED).await,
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
        let auth = CookieAuth::new("secret");
        let cookie = |ticket: String| headers(&[("cookie", &format!("a=b; {COOKIE_NAME}={ticket}"))]);
        let opened = |ticket: String| auth.session(&cookie(ticket)).map(|opened| (opened.bearer, opened.account));
        assert_eq!(
            opened(auth.issue_ticket("adm_1", &Account::default(), 60)),
            Some(("adm_1".into(), Account::default()))
        );
        let auditor = Account { role: Some("auditor".into()), name: Some("Zoë 100% Lee".into()) };
        assert_eq!(opened(auth.issue_ticket("adm_1", &auditor, 60)), Some(("adm_1".into(), auditor)));
        assert_eq!(opened(auth.issue_ticket("adm_1", &Account::default(), 0)), None);
        assert_eq!(opened(CookieAuth::new("other").issue_ticket("adm_1", &Account::default(), 60)), None);
        assert!(auth.session(&headers(&[])).is_none());
        let from_earlier_release = auth.encrypt(&format!("{} adm_1", wall_us() / 1_000_000 + 60));
        assert_eq!(opened(from_earlier_release), Some(("adm_1".into(), Account::default())));
    }

    #[test]
    fn a_link_is_not_a_cookie_and_a_cookie_is_not_a_link() {
        let auth = CookieAuth::new("secret");
        let link = link(([127, 0, 0, 1], 1).into(), "secret");
        let link = link.rsplit('/').next().unwrap();
        assert!(decrypt_ticket(&auth.links, link).is_some() && decrypt_ticket(&auth.cookies, link).is_none());
        assert!(decrypt_ticket(&auth.links, &auth.issue_ticket("secret", &Account::default(), 60)).is_none());
    }

    #[test]
    fn each_session_has_one_identity() {
        let auth = CookieAuth::new("secret");
        let session = |ticket: &str| decrypt_ticket(&auth.cookies, ticket).unwrap().session.hash;
        let ticket = auth.issue_ticket("adm_1", &Account::default(), 60);
        assert_eq!(session(&ticket), session(&ticket.to_uppercase()));
        assert_ne!(session(&ticket), session(&auth.issue_ticket("adm_1", &Account::default(), 60)));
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
            assert_eq!(is_same_origin(&headers(sent), &uri), expected, "{sent:?}");
        }
    }

    #[test]
    fn redirects_never_leave_the_console() {
        for to in ["//evil.example", "https://evil.example", "/consoles", "/console/\\evil", "/v1"] {
            assert_eq!(safe_redirect(to), "/console");
        }
        assert_eq!(safe_redirect("/console/usage?by=team"), "/console/usage?by=team");
    }
}
