"""Tokens over HTTP, as RFC 6749 says: asked for by httpx, and by a client that nobody here wrote."""

from __future__ import annotations

import asyncio
import json
import ssl
from pathlib import Path

import httpx
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.certificates import AUTHORITY
from gateway.api.server_tls import ServerTls
from gateway.cluster.storage.http.server import HttpServer
from gateway.cluster.storage.http.token_endpoint import KEYS_PATH, TOKEN_PATH, TokenEndpoint
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member
from tests.patience import patience
from tests.peers import require

PEER = Path(__file__).with_name("peer")
GRANT = {"grant_type": "client_credentials"}


@in_loop
async def test_a_stranger_gets_a_token() -> None:
    member = Member(SystemClock())
    secret = await member.add("mes", "read *")
    server = HttpServer(TokenEndpoint(member.issuer).routes())
    address = f"http://127.0.0.1:{server.start('127.0.0.1:0', None)}"
    require("jose")

    async def ask(*words: str) -> dict[str, object]:
        node = await asyncio.create_subprocess_exec(
            "node", "token.mjs", address, *words, cwd=PEER, stdout=asyncio.subprocess.PIPE
        )
        return json.loads((await node.communicate())[0])

    try:
        for way in ("basic", "post"):
            found = await ask("mes", secret, way)
            assert (found["token_type"], found["expires_in"]) == ("bearer", 600)
            assert member.caller(str(found["access_token"])).name == "mes"
        assert (await ask("mes", "wrong", "post"))["error"] == "invalid_client"
        assert (await ask("mes", "wrong", "basic"))["error"] == "OAUTH_WWW_AUTHENTICATE_CHALLENGE"
    finally:
        await server.stop()


test_a_stranger_gets_a_token = pytest.mark.interop(test_a_stranger_gets_a_token)


@in_loop
async def test_tokens_come_over_tls_with_the_certificate_of_the_platform(tmp_path: Path) -> None:
    member, tls = Member(SystemClock()), ServerTls(tmp_path)
    secret = await member.add("mes", "read *")
    await tls.prepare(())
    server = HttpServer(TokenEndpoint(member.issuer).routes())
    port = server.start("127.0.0.1:0", tls.context)
    trust = ssl.create_default_context(cafile=tmp_path / AUTHORITY)
    try:
        async with httpx.AsyncClient(verify=trust, base_url=f"https://localhost:{port}") as client:
            answer = await client.post(TOKEN_PATH, data=GRANT, auth=("mes", secret), timeout=patience(10))
            assert answer.json()["token_type"] == "Bearer"
            assert len((await client.get(KEYS_PATH)).json()["keys"]) == 1
    finally:
        await server.stop()


@in_loop
async def test_what_is_no_request_is_told_why() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    good = GRANT | {"client_id": "mes", "client_secret": secret}
    transport = httpx.ASGITransport(HttpServer(TokenEndpoint(member.issuer).routes()).app)
    async with httpx.AsyncClient(transport=transport, base_url="http://gateway") as client:

        async def ask(status: int, error: str, **how: object) -> str:
            answer = await client.post(TOKEN_PATH, **how)
            assert answer.headers["cache-control"] == "no-store"
            said = answer.json()
            assert (answer.status_code, said["error"]) == (status, error)
            return str(said["error_description"])

        assert (await client.post(TOKEN_PATH, data=good)).status_code == 200
        assert "found nothing" in await ask(400, "invalid_request", data={"client_id": "mes"})
        assert "found 'application/json'" in await ask(400, "invalid_request", json=good)
        said = await ask(400, "unsupported_grant_type", data=good | {"grant_type": 'pass"wörd'})
        assert said == "grant_type: found 'pass'w?rd', expected client_credentials"
        await ask(400, "invalid_scope", data=good | {"scope": "everything"})
        await ask(400, "invalid_request", data=good, auth=("mes", secret))
        await ask(400, "invalid_request", data=GRANT | {"grant_type": ["client_credentials"] * 2})
        await ask(400, "invalid_request", data=GRANT, headers={"Authorization": "Basic %%%"})
        await ask(401, "invalid_client", data=GRANT, headers={"Authorization": "Bearer x"})
        await ask(401, "invalid_client", data=GRANT)
        await ask(413, "invalid_request", data=good | {"more": "x" * 20_000})
        member.engine.trouble = "nobody was reached"
        member.clock.go_on(48 * 3600)
        assert "nobody was reached" in await ask(503, "temporarily_unavailable", data=good)
        keys = (await client.get(KEYS_PATH)).json()["keys"]
        assert keys == []  # all have ended
