"""An issuer's keys are discovered, fetched again after rotation, and cached while the issuer is down."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from joserfc.jwk import ECKey, KeySet

from drivers.fhir.config import FhirSource
from drivers.fhir.rest.jwt import InvalidTokenError
from drivers.fhir.server.access import KEYS_RELOAD_INTERVAL_NS, AccessControl, Client, read_scopes
from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFiles, server_context
from gateway.core.errors import LinkError
from tests.drivers.fhir.rest.fhir_servers import ReceivedRequest, StubResponse, serving
from tests.drivers.fhir.server.fhir_callers import AUDIENCE, KEY, token
from tests.support.certificates import Authority

NEW = ECKey.generate_key("P-384", {"kid": "k2"})


class Clock(SystemClock):
    """A clock that can be advanced."""

    ahead_ns = 0

    def monotonic_ns(self) -> int:
        return super().monotonic_ns() + self.ahead_ns


class Issuer:
    """An issuer that publishes the URL of its keys as in OpenID Connect or RFC 8414."""

    def __init__(self, well_known: str = "openid-configuration") -> None:
        self.place, self.port, self.keys, self.asked = well_known, 0, [KEY], 0
        self.is_away = False
        self.scheme = "https"

    @property
    def url(self) -> str:
        return f"https://127.0.0.1:{self.port}/realm"

    def respond(self, request: ReceivedRequest) -> StubResponse:
        self.asked += 1
        if self.is_away:
            return StubResponse(503)
        if request.target == f"/realm/.well-known/{self.place}":
            return StubResponse(
                200, {"issuer": self.url, "jwks_uri": f"{self.scheme}://127.0.0.1:{self.port}/keys"}
            )
        return (
            StubResponse(200, KeySet(self.keys).as_dict(private=False))
            if request.target == "/keys"
            else StubResponse(404)
        )


def access(issuer: Issuer, folder: Path, clock: Clock) -> AccessControl:
    keys = {"driver": "fhir", "listen": "127.0.0.1:0", "cert": "c", "key_file": "k", "audience": AUDIENCE,
            "issuer": issuer.url, "issuer_ca": str(folder / "ca.pem")}  # fmt: skip
    return AccessControl(FhirSource.model_validate(keys), clock)


@pytest.mark.parametrize("place", ["openid-configuration", "oauth-authorization-server"])
def test_keys_are_discovered_and_refetched_for_unknown_key_id(place: str, tmp_path: Path) -> None:
    authority, issuer, clock = Authority(tmp_path, "ca"), Issuer(place), Clock()
    cert, key = authority.issue("issuer")
    context = server_context(TlsFiles(cert=cert, key_file=key), takes_anybody=True)

    async def work() -> None:
        async with serving(issuer.respond, tls=context) as server:
            issuer.port = server.port
            control = access(issuer, tmp_path, clock)
            good = f"Bearer {token('system/Patient.read', iss=issuer.url)}"
            assert (await control.client(good)).may("read", "Patient")
            count = issuer.asked
            await control.client(good)
            assert issuer.asked == count
            new = f"Bearer {token('system/*.read', iss=issuer.url, key=NEW, kid='k2')}"
            issuer.keys = [KEY, NEW]
            # refetching is rate-limited, because any client could trigger it
            with pytest.raises(InvalidTokenError):
                await control.client(new)
            clock.ahead_ns += KEYS_RELOAD_INTERVAL_NS
            assert (await control.client(new)).may("read", "Device")
            issuer.is_away = True
            clock.ahead_ns += 10 * 3600 * 10**9
            assert (await control.client(good)).name == "emr"
            assert "503" in control.last_error

    asyncio.run(work())


def test_unavailable_issuer(tmp_path: Path) -> None:
    authority, issuer = Authority(tmp_path, "ca"), Issuer()
    cert, key = authority.issue("issuer")
    context = server_context(TlsFiles(cert=cert, key_file=key), takes_anybody=True)

    async def work() -> None:
        async with serving(issuer.respond, tls=context) as server:
            issuer.port, issuer.is_away = server.port, True
            with pytest.raises(LinkError, match="503"):
                await access(issuer, tmp_path, Clock()).client(f"Bearer {token(iss=issuer.url)}")

    asyncio.run(work())


def test_only_supported_scopes_grant_access() -> None:
    scopes = "system/Patient.read user/Observation.cru patient/*.* system/Device.rs?type=1 openid system/X."
    client = Client("emr", tuple(read_scopes({"scope": scopes})))
    types, deeds = ("Patient", "Observation", "Device"), ("read", "search", "create", "update")
    able = {(action, type_) for action in deeds for type_ in types if client.may(action, type_)}
    all_but_search = {(action, "Observation") for action in deeds if action != "search"}
    assert able == {("read", "Patient"), ("search", "Patient"), *all_but_search}
    assert list(read_scopes({"scp": ["system/*.write"]})) == [("*", "cud")]
