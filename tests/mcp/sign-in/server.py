"""A FastMCP server that accepts only its issuer's tokens. Usage: server.py PORT ISSUER"""

import sys

from fastmcp import FastMCP
from fastmcp.server.auth import RemoteAuthProvider
from fastmcp.server.auth.providers.jwt import JWTVerifier
from fastmcp.server.dependencies import get_access_token


def echo(text: str) -> str:
    """Repeats the text with the name of the user."""
    return f"{text} as {get_access_token().claims['sub']}"


port, issuer = sys.argv[1:3]
url = f"http://127.0.0.1:{port}"
verifier = JWTVerifier(jwks_uri=f"{issuer}/jwks", issuer=issuer, audience=f"{url}/mcp", required_scopes=["tools"])
auth = RemoteAuthProvider(token_verifier=verifier, authorization_servers=[issuer], base_url=url)
FastMCP("protected", auth=auth, tools=[echo]).run("http", host="127.0.0.1", port=int(port), show_banner=False)
