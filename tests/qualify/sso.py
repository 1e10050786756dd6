"""Signs users in through the identity provider's login and consent forms, as a browser does."""

import base64
import hashlib
import re
import secrets
from urllib.parse import parse_qs, urlencode, urljoin, urlsplit

from client import Response, any_node, call, send
from cluster import Cluster
from evidence import Json

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
CLI_REDIRECT = "http://127.0.0.1/"


class Browser:
    def __init__(self) -> None:
        self.cookies: dict[str, str] = {}

    def headers(self) -> dict[str, str]:
        return {"Cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items() if value)}

    def open(self, url: str, form: dict[str, str] | None = None) -> Response:
        parts = urlsplit(url)
        body = urlencode(form).encode() if form else None
        path = f"{parts.path}?{parts.query}"
        response = send(parts.port or 0, "POST" if form else "GET", path, self.headers() | FORM, body)
        if not 200 <= response.status < 400:
            raise RuntimeError(f"{parts.path} returned {response.status}: {response.text[-300:]}")
        for cookie in response.headers.get_all("Set-Cookie", []):
            name, value = cookie.split(";")[0].split("=", 1)
            self.cookies[name] = value
        return response

    def authorize(self, url: str, user: str) -> str:
        """Completes the identity provider's forms, and returns the URL to which the provider redirects."""
        issuer = urlsplit(url).port
        while urlsplit(url).port == issuer:
            response = self.open(url)
            if prompt := re.search(r'name="prompt" value="(\w+)"', response.text):
                response = self.open(url, {"prompt": prompt[1], "login": user, "password": "any"})
            url = urljoin(url, response.headers["Location"])
        return url


def sign_in_to_console(cluster: Cluster, user: str) -> dict[str, str]:
    """Returns the headers of a console session."""
    browser = Browser()
    start = browser.open(f"http://127.0.0.1:{any_node(cluster)}/console/sign-in/company")
    browser.open(browser.authorize(start.headers["Location"], user))
    return browser.headers()


def challenge_of(verifier: str) -> dict[str, str]:
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
    return {"code_challenge": challenge, "code_challenge_method": "S256"}


def sign_in(cluster: Cluster, user: str, issuer: str = "company") -> str:
    """Signs in as `gateway login` does, and returns the session's secret."""
    verifier = secrets.token_urlsafe(48)
    shared = {"redirect_uri": CLI_REDIRECT, "nonce": secrets.token_urlsafe(16)}
    query = shared | {"client_id": "tokligence", "response_type": "code", "scope": "openid email profile"}
    query |= challenge_of(verifier)
    redirect = Browser().authorize(f"{cluster.url(issuer)}/auth?{urlencode(query)}", user)
    exchange = shared | {"issuer": issuer, "verifier": verifier}
    exchange["code"] = parse_qs(urlsplit(redirect).query)["code"][0]
    response = send(any_node(cluster), "POST", "/api/v1/sign-in", {}, exchange)
    if response.status >= 300 or not response.status:
        raise RuntimeError(f"the sign-in returned {response.status}: {response.text}")
    return str(response.json()["key"])


def request_tokens(port: int, form: dict[str, str]) -> Json:
    response = send(port, "POST", "/oauth/token", FORM, urlencode(form).encode())
    if response.status != 200:
        raise RuntimeError(f"the token request returned {response.status}: {response.text}")
    return dict(response.json())


def sign_in_mcp_client(cluster: Cluster, session: str) -> Json:
    """Registers an MCP client, allows it as the session's user, and returns its tokens. Each step can use any node."""
    registration = {"client_name": "Editor", "redirect_uris": [CLI_REDIRECT]}
    client = send(any_node(cluster), "POST", "/oauth/register", {}, registration).json()
    verifier = secrets.token_urlsafe(48)
    shared = {"client_id": client["client_id"], "redirect_uri": CLI_REDIRECT}
    query = urlencode(shared | {"response_type": "code"} | challenge_of(verifier))
    consent = call(cluster, session, "POST", "/api/v1/me/mcp-clients", {"query": query, "allow": True})
    code = parse_qs(urlsplit(consent["redirect_url"]).query)["code"][0]
    form = shared | {"grant_type": "authorization_code", "code": code, "code_verifier": verifier}
    return request_tokens(any_node(cluster), form)


def access_token(cluster: Cluster, user: str, groups: list[str]) -> str:
    """Returns a JWT that a client can send instead of an API key."""
    now = int(cluster.clock.now())
    claims = {"sub": user, "email": f"{user}@example.com", "email_verified": True, "name": user, "groups": groups}
    body = {"claims": claims | {"iat": now, "exp": now + 86_400}, "by": "itself"}
    return send(cluster.host.port("company"), "POST", "/sign", {}, body).text
