"""Tokens: those that the gateway fetches and shows, and those that it is shown."""

from __future__ import annotations

import asyncio
import json
import logging
import re
import time
from pathlib import Path
from urllib.parse import parse_qsl

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from joserfc import jwt as other_jwt
from joserfc.jwk import ECKey, KeySet, OctKey, RSAKey

from drivers.fhir.rest.jwt import TokenRefused, TokenVerifier, public_jwk, read_private_key, sign
from gateway.aio.tls import TlsFiles, server_context
from gateway.core.errors import LinkError
from tests.certificates import Authority
from tests.drivers.fhir.rest.fhir_servers import (
    BASE,
    Asked,
    Said,
    destination,
    observation,
    outgoing,
    serving,
)
from tests.drivers.fhir.rest.keys import pem

NOW_S = 1_770_000_000
CLAIMS = {"iss": "https://login.example", "aud": "https://gw.example/fhir", "sub": "emr", "exp": NOW_S + 300}


KEYS = {"ES384": ec.generate_private_key(ec.SECP384R1()), "RS384": rsa.generate_private_key(65537, 2048)}


@pytest.mark.parametrize("algorithm", KEYS)
def test_another_library_reads_our_tokens_and_we_read_its(algorithm: str) -> None:
    key = read_private_key(pem(KEYS[algorithm]))
    jwk = public_jwk(key, kid="k1")
    theirs = KeySet.import_key_set({"keys": [jwk]})
    found = other_jwt.decode(sign(CLAIMS, key, kid="k1"), theirs, algorithms=[algorithm])
    assert found.claims == CLAIMS
    assert found.header == {"alg": algorithm, "typ": "JWT", "kid": "k1"}
    own = (ECKey if algorithm == "ES384" else RSAKey).import_key(pem(KEYS[algorithm]))
    token = other_jwt.encode({"alg": algorithm, "kid": "k1"}, CLAIMS, own, algorithms=[algorithm])
    assert verifier(jwk).verify(token, NOW_S) == CLAIMS


def verifier(*jwks: dict[str, str]) -> TokenVerifier:
    return TokenVerifier({"keys": list(jwks)}, issuer=CLAIMS["iss"], audience=CLAIMS["aud"])


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"iss": "https://other.example"}, "another issuer"),
        ({"aud": ["https://other.example"]}, "another audience"),
        ({"exp": NOW_S - 61}, "run out"),
        ({"exp": "tomorrow"}, "no time"),
        ({"exp": None}, "how long"),
        ({"nbf": NOW_S + 61}, "not hold yet"),
    ],
)
def test_claims_that_do_not_fit_are_refused(changed: dict, reason: str) -> None:
    key = KEYS["ES384"]
    one = verifier(public_jwk(key, kid="k1"))
    with pytest.raises(TokenRefused, match=reason):
        one.verify(sign({**CLAIMS, **changed}, key, kid="k1"), NOW_S)


def test_only_a_key_of_the_issuer_counts_and_only_with_its_own_algorithm() -> None:
    key, jwk = KEYS["RS384"], public_jwk(KEYS["RS384"], kid="k1")
    one = verifier(jwk)
    good = sign(CLAIMS, key, kid="k1")
    head, claims, signature = good.split(".")
    forged = [
        sign(CLAIMS, KEYS["ES384"], kid="k1"),
        sign(CLAIMS, rsa.generate_private_key(65537, 2048), kid="k1"),
        other_jwt.encode({"alg": "HS256", "kid": "k1"}, CLAIMS, OctKey.import_key(json.dumps(jwk))),
        f"{head}.{claims}.",
        f"eyJhbGciOiJub25lIn0.{claims}.",
        f"{head}.{claims[:-4]}AAAA.{signature}",
        "a.b.c", "..", "é.é.é", "x" * 20_000,
    ]  # fmt: skip
    assert one.verify(good, NOW_S) == CLAIMS
    for token in forged:
        with pytest.raises(TokenRefused):
            one.verify(token, NOW_S)


@pytest.mark.parametrize("data", [b"", b"secret", pem(ec.generate_private_key(ec.SECP256R1()))])
def test_keys_that_smart_does_not_know_are_named(data: bytes) -> None:
    with pytest.raises(ValueError, match="expected one"):
        read_private_key(data)


class AuthorizationServer:
    """Gives tokens T1, T2 …, each for `life_s`, and says where as SMART does it."""

    def __init__(self, life_s: float = 300) -> None:
        self.life_s = life_s
        self.asked: list[Asked] = []
        self.taken: set[str] = set()
        self.port = 0

    def answer(self, asked: Asked) -> Said | None:
        if asked.target.endswith("/.well-known/smart-configuration"):
            return Said(200, {"token_endpoint": f"https://127.0.0.1:{self.port}/token"})
        if asked.target == "/token":
            self.asked.append(asked)
            token = f"T{len(self.asked)}"
            self.taken.add(token)
            return Said(200, {"access_token": token, "token_type": "Bearer", "expires_in": self.life_s})
        bearer = asked.headers["authorization"].removeprefix("Bearer ")
        return None if bearer in self.taken else Said(401)


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "ca")


def tls(authority: Authority) -> dict[str, object]:
    cert, key = authority.issue("server")
    own_cert, own_key = authority.issue("gateway")
    context = server_context(TlsFiles(ca=authority.file, cert=cert, key_file=key))  # wants a certificate
    return {
        "context": context,
        "keys": {"ca": str(authority.file), "cert": str(own_cert), "key_file": str(own_key)},
    }


@pytest.mark.parametrize("algorithm", KEYS)
def test_smart_backend_services(algorithm: str, authority: Authority, tmp_path: Path) -> None:
    """The assertion is for one use, short, and signed with the registered key; the token is used again."""
    key, made = KEYS[algorithm], tls(authority)
    file = tmp_path / "signing.pem"
    file.write_bytes(pem(key))
    login = AuthorizationServer()

    async def work() -> None:
        async with (
            serving(login.answer, tls=made["context"]) as server,
            destination(server.port, scheme="https", client="gw1", signing_key=str(file), key_id="k1",
                        scopes=["system/Observation.write"], **made["keys"]) as one,
        ):  # fmt: skip
            login.port = server.port
            for number in range(3):
                assert await one.send(outgoing(observation(number), number)) is None
            assert len(server.of("Observation")) == 3
            login.taken.clear()  # the server forgets its tokens
            assert await one.send(outgoing(observation(4), 4)) is None

    asyncio.run(work())
    keys = KeySet.import_key_set({"keys": [public_jwk(key, kid="k1")]})
    seen = set()
    for asked in login.asked:
        form = dict(parse_qsl(asked.body.decode()))
        assert form["grant_type"] == "client_credentials"
        assert form["scope"] == "system/Observation.write"
        assert form["client_assertion_type"] == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
        claims = other_jwt.decode(form["client_assertion"], keys, algorithms=[algorithm]).claims
        assert claims["iss"] == claims["sub"] == "gw1"
        assert claims["aud"] == f"https://127.0.0.1:{login.port}/token"
        assert 0 < claims["exp"] - time.time() <= 300
        seen.add(claims["jti"])
    assert len(seen) == len(login.asked) == 2


def test_a_token_is_renewed_before_it_ends_and_is_in_no_log(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    made, file = tls(authority), tmp_path / "secret"
    file.write_text("s3cret/+ä\n")
    login = AuthorizationServer(life_s=0.3)
    caplog.set_level(logging.DEBUG)

    async def work() -> None:
        async with (
            serving(login.answer, tls=made["context"]) as server,
            destination(server.port, scheme="https", client="g:w", secret_file=str(file),
                        token_url=f"https://127.0.0.1:{server.port}/token", **made["keys"]) as one,
        ):  # fmt: skip
            for number in range(2):
                assert await one.send(outgoing(observation(number), number)) is None
                await asyncio.sleep(0.3)
            assert [asked.headers["authorization"] for asked in login.asked] == [
                "Basic ZyUzQXc6czNjcmV0JTJGJTJCJUMzJUE0"  # both percent-encoded, RFC 6749, 2.3.1
            ] * 2
            assert {asked.headers.get("authorization") for asked in server.asked if BASE in asked.target} == {
                "Bearer T1", "Bearer T2"
            }  # fmt: skip

    asyncio.run(work())
    assert not re.search(r"T1|T2|s3cret", caplog.text)


@pytest.mark.parametrize(
    ("said", "reason"),
    [
        (Said(401, {"error": "invalid_client", "error_description": "unknown"}), "invalid_client: unknown"),
        (Said(200, {"access_token": "a b", "token_type": "Bearer"}), "found none"),
        (Said(200, {"access_token": "T", "token_type": "mac"}), "expected Bearer"),
        (Said(302, None, (("Location", "https://elsewhere.example/token"),)), "302 Found"),
        (Said(200, "no object"), "found none"),
    ],
)
def test_why_there_is_no_token(said: Said, reason: str, authority: Authority, tmp_path: Path) -> None:
    made, file = tls(authority), tmp_path / "secret"
    file.write_text("secret")

    async def work() -> None:
        async with (
            serving(lambda _: said, tls=made["context"]) as server,
            destination(server.port, scheme="https", client="gw1", secret_file=str(file),
                        token_url=f"https://127.0.0.1:{server.port}/token", **made["keys"]) as one,
        ):  # fmt: skip
            with pytest.raises(LinkError, match=reason):
                await one.send(outgoing(observation(1)))

    asyncio.run(work())


def test_a_server_with_another_certificate_gets_nothing(authority: Authority, tmp_path: Path) -> None:
    made = tls(authority)
    (tmp_path / "b").mkdir()
    other = Authority(tmp_path / "b", "other")

    async def work() -> None:
        async with (
            serving(tls=made["context"]) as server,
            destination(server.port, scheme="https", ca=str(other.file)) as one,
        ):
            with pytest.raises(LinkError, match="certificate refused"):
                await one.send(outgoing(observation(1)))
            assert not server.asked

    asyncio.run(work())
