"""An OpenID provider that signs in one user without asking, and issues access tokens."""

import base64
import json
import subprocess
import time
import urllib.parse
from pathlib import Path

AUDIENCE = "llm-gateway"
CLIENT_ID = "tokligence"
SCIM_TOKEN = "a-token-for-the-directory-0123456789abcdef"
USER = {"sub": "sam-1", "email": "sam@example.com", "email_verified": True, "name": "sam", "groups": ["apps"]}


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Issuer:
    def __init__(self, url: str, key_file: Path) -> None:
        self.url = url
        self.key_file = str(key_file)
        subprocess.run(["openssl", "genrsa", "-out", self.key_file, "2048"], check=True, capture_output=True)
        modulus = subprocess.check_output(["openssl", "rsa", "-in", self.key_file, "-noout", "-modulus"], text=True)
        self.modulus = encode(bytes.fromhex(modulus.strip().removeprefix("Modulus=")))

    def token(self, **more: object) -> str:
        now = int(time.time())
        claims = {"iss": self.url, "aud": AUDIENCE, "iat": now, "exp": now + 7200, **USER, **more}
        signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        sign = ["openssl", "dgst", "-sha256", "-sign", self.key_file]
        return f"{signed}.{encode(subprocess.check_output(sign, input=signed.encode()))}"

    def discovery(self) -> object:
        endpoints = {"jwks_uri": "keys", "authorization_endpoint": "authorize", "token_endpoint": "token"}
        return {"issuer": self.url} | {name: f"{self.url}/{path}" for name, path in endpoints.items()}

    def keys(self) -> object:
        return {"keys": [{"kty": "RSA", "kid": "1", "alg": "RS256", "use": "sig", "n": self.modulus, "e": "AQAB"}]}

    def authorize(self, query: str) -> str:
        """Returns the URL that the browser is redirected to. The authorization code is the client's nonce."""
        fields = dict(urllib.parse.parse_qsl(query))
        return f"{fields['redirect_uri']}?{urllib.parse.urlencode({'code': fields['nonce'], 'state': fields['state']})}"

    def exchange(self, form: str) -> object:
        nonce = dict(urllib.parse.parse_qsl(form))["code"]
        return {"token_type": "Bearer", "access_token": "unused", "id_token": self.token(aud=CLIENT_ID, nonce=nonce)}
