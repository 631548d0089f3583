"""A mock OpenID Connect provider, which the generator needs to store a linked identity."""

from __future__ import annotations

import base64
import json
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CLIENT_ID = "ringmaster"
ED25519_KEY_BYTES = 32


def encode(data: bytes) -> str:
    """Return base64url without padding, as JSON Web Tokens use it."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*arguments: str | Path) -> bytes:
    """Run openssl and return its output."""
    return subprocess.run(["openssl", *arguments], check=True, capture_output=True).stdout


class IdentityProvider:
    """Serves a discovery document and one Ed25519 key on a free loopback port until the program exits."""

    def __init__(self, folder: Path) -> None:
        """Generate the key in `folder` and start serving."""
        self.key = folder / "provider.pem"
        openssl("genpkey", "-algorithm", "ed25519", "-out", self.key)
        public = openssl("pkey", "-in", self.key, "-pubout", "-outform", "DER")[-ED25519_KEY_BYTES:]
        documents: dict[str, object] = {}

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = json.dumps(documents[self.path]).encode()
                self.send_response_only(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{server.server_port}"
        documents["/keys"] = {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(public)}]}
        documents["/.well-known/openid-configuration"] = {
            "issuer": self.url,
            "authorization_endpoint": f"{self.url}/authorize",
            "token_endpoint": f"{self.url}/token",
            "jwks_uri": f"{self.url}/keys",
            "id_token_signing_alg_values_supported": ["EdDSA"],
        }
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def node_environment(self) -> dict[str, str]:
        """Return the settings that make a directory node trust this provider."""
        return {"RINGMASTER__OIDC__ISSUER": self.url, "RINGMASTER__OIDC__CLIENT_ID": CLIENT_ID}

    def token(self, subject: str) -> str:
        """Return a signed ID token."""
        now = int(time.time())
        claims = {"iss": self.url, "aud": CLIENT_ID, "sub": subject, "iat": now, "exp": now + 600}
        message = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "typ": "JWT"}, claims))
        unsigned = self.key.with_suffix(".message")
        unsigned.write_text(message)
        return f"{message}.{encode(openssl('pkeyutl', '-sign', '-rawin', '-inkey', self.key, '-in', unsigned))}"
