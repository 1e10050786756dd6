"""Signs users in through the identity provider's login and consent forms, as a browser does."""

import base64
import hashlib
import re
import secrets
import time
from urllib.parse import parse_qs, urlencode, urljoin, urlsplit

from client import Response, any_node, send
from cluster import Cluster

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


def sign_in(cluster: Cluster, user: str) -> str:
    """Signs in as `gateway login` does, and returns the session's secret."""
    verifier = secrets.token_urlsafe(48)
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
    shared = {"redirect_uri": CLI_REDIRECT, "nonce": secrets.token_urlsafe(16)}
    query = shared | {"client_id": "tokligence", "response_type": "code", "scope": "openid email profile"}
    query |= {"code_challenge": challenge, "code_challenge_method": "S256"}
    redirect = Browser().authorize(f"{cluster.url('issuer')}/auth?{urlencode(query)}", user)
    exchange = shared | {"issuer": "company", "verifier": verifier}
    exchange["code"] = parse_qs(urlsplit(redirect).query)["code"][0]
    response = send(any_node(cluster), "POST", "/api/v1/sign-in", {}, exchange)
    if response.status >= 300 or not response.status:
        raise RuntimeError(f"the sign-in returned {response.status}: {response.text}")
    return str(response.json()["key"])


def access_token(cluster: Cluster, user: str, groups: list[str]) -> str:
    """Returns a JWT that a client can send instead of an API key."""
    now = int(time.time())
    claims = {"sub": user, "email": f"{user}@example.com", "email_verified": True, "name": user, "groups": groups}
    body = {"claims": claims | {"iat": now, "exp": now + 86_400}, "by": "itself"}
    return send(cluster.host.port("issuer"), "POST", "/sign", {}, body).text
