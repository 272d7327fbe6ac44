"""The RFC 6749 token endpoint, tested with httpx and with a third-party OAuth client."""

from __future__ import annotations

import asyncio
import json
import ssl
from pathlib import Path

import httpx
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.certificates import AUTHORITY
from gateway.api.web.server_tls import ServerTls
from gateway.cluster.storage.http.server import HttpServer
from gateway.cluster.storage.http.token_endpoint import KEYS_PATH, TOKEN_PATH, TokenEndpoint
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.applications.site import Member
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

PEER = Path(__file__).with_name("peer")
GRANT = {"grant_type": "client_credentials"}


@in_loop
async def test_third_party_client_gets_a_token() -> None:
    member = Member(SystemClock())
    secret = await member.add("mes", "read *")
    server = HttpServer(TokenEndpoint(member.issuer).routes())
    address = f"http://127.0.0.1:{server.start('127.0.0.1:0', None)}"
    require("jose")

    async def request_token(*arguments: str) -> dict[str, object]:
        node = await asyncio.create_subprocess_exec(
            "node", "token.mjs", address, *arguments, cwd=PEER, stdout=asyncio.subprocess.PIPE
        )
        return json.loads((await node.communicate())[0])

    try:
        for auth_method in ("basic", "post"):
            result = await request_token("mes", secret, auth_method)
            assert (result["token_type"], result["expires_in"]) == ("bearer", 600)
            assert member.caller(str(result["access_token"])).name == "mes"
        result = await request_token("mes", secret, "basic", "read:recipes/* read:line%201")
        assert result["scope"] == "read:recipes/* read:line%201"
        may_read = member.caller(str(result["access_token"])).may_read
        assert [may_read(key) for key in ("recipes/7", "line 1", "orders/7")] == [True, True, False]
        assert (await request_token("mes", secret, "basic", "write"))["error"] == "invalid_scope"
        assert (await request_token("mes", "wrong", "post"))["error"] == "invalid_client"
        assert (await request_token("mes", "wrong", "basic"))["error"] == "OAUTH_WWW_AUTHENTICATE_CHALLENGE"
    finally:
        await server.stop()


test_third_party_client_gets_a_token = pytest.mark.interop(test_third_party_client_gets_a_token)


@in_loop
async def test_tokens_are_served_over_tls_with_the_platform_certificate(tmp_path: Path) -> None:
    member, tls = Member(SystemClock()), ServerTls(tmp_path)
    secret = await member.add("mes", "read *")
    await tls.prepare(())
    server = HttpServer(TokenEndpoint(member.issuer).routes())
    port = server.start("127.0.0.1:0", tls.context)
    trust = ssl.create_default_context(cafile=tmp_path / AUTHORITY)
    try:
        async with httpx.AsyncClient(verify=trust, base_url=f"https://localhost:{port}") as client:
            response = await client.post(
                TOKEN_PATH, data=GRANT, auth=("mes", secret), timeout=scaled_timeout(10)
            )
            assert response.json()["token_type"] == "Bearer"
            assert len((await client.get(KEYS_PATH)).json()["keys"]) == 1
    finally:
        await server.stop()


@in_loop
async def test_invalid_token_request_is_rejected_with_a_reason() -> None:
    member = Member()
    secret = await member.add("mes", "read *")
    good = GRANT | {"client_id": "mes", "client_secret": secret}
    transport = httpx.ASGITransport(HttpServer(TokenEndpoint(member.issuer).routes()).app)
    async with httpx.AsyncClient(transport=transport, base_url="http://gateway") as client:

        async def request_token(status: int, error: str, **options: object) -> str:
            response = await client.post(TOKEN_PATH, **options)
            assert response.headers["cache-control"] == "no-store"
            body = response.json()
            assert (response.status_code, body["error"]) == (status, error)
            return str(body["error_description"])

        assert (await client.post(TOKEN_PATH, data=good)).status_code == 200
        assert "found nothing" in await request_token(400, "invalid_request", data={"client_id": "mes"})
        assert "found 'application/json'" in await request_token(400, "invalid_request", json=good)
        description = await request_token(
            400, "unsupported_grant_type", data=good | {"grant_type": 'pass"wörd'}
        )
        assert description == "grant_type: found 'pass'w?rd', expected client_credentials"
        await request_token(400, "invalid_scope", data=good | {"scope": "everything"})
        await request_token(400, "invalid_request", data=good, auth=("mes", secret))
        await request_token(400, "invalid_request", data=GRANT | {"grant_type": ["client_credentials"] * 2})
        await request_token(400, "invalid_request", data=GRANT, headers={"Authorization": "Basic %%%"})
        await request_token(401, "invalid_client", data=GRANT, headers={"Authorization": "Bearer x"})
        await request_token(401, "invalid_client", data=GRANT)
        await request_token(413, "invalid_request", data=good | {"more": "x" * 20_000})
        member.engine.failure = "no member is reachable"
        member.clock.advance(48 * 3600)
        assert "no member is reachable" in await request_token(503, "temporarily_unavailable", data=good)
        keys = (await client.get(KEYS_PATH)).json()["keys"]
        assert keys == []  # all keys have expired
