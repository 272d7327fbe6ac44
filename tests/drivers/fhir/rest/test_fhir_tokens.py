"""Tokens that the gateway fetches and presents, and tokens that it verifies."""

from __future__ import annotations

import asyncio
import base64
import json
import logging
import re
import time
from pathlib import Path
from urllib.parse import parse_qsl

import jwt as pyjwt
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from joserfc import jwt as other_jwt
from joserfc.jwk import KeySet, OctKey

from drivers.fhir.rest.jwt import (
    ALGORITHMS,
    InvalidTokenError,
    TokenVerifier,
    public_jwk,
    read_private_key,
    sign,
)
from gateway.aio.tls import TlsFiles, server_context
from gateway.core.errors import LinkError
from tests.drivers.fhir.rest.fhir_servers import (
    BASE,
    ReceivedRequest,
    StubResponse,
    destination,
    observation,
    outgoing,
    serving,
)
from tests.drivers.fhir.rest.keys import pem
from tests.support.certificates import Authority
from tests.support.tinyproxy import tinyproxy

NOW_S = 1_770_000_000
CLAIMS = {"iss": "https://login.example", "aud": "https://gw.example/fhir", "sub": "emr", "exp": NOW_S + 300}


KEYS = {"ES384": ec.generate_private_key(ec.SECP384R1()), "RS384": rsa.generate_private_key(65537, 2048)}


@pytest.mark.parametrize("algorithm", KEYS)
def test_tokens_interoperate_with_another_library(algorithm: str) -> None:
    key = read_private_key(pem(KEYS[algorithm]))
    jwk = public_jwk(key, kid="k1")
    assert not {"d", "p", "q"} & set(jwk)
    token = sign(CLAIMS, key, kid="k1")
    options = {"verify_exp": False}
    assert pyjwt.decode(token, pyjwt.PyJWK(jwk), [algorithm], options, audience=CLAIMS["aud"]) == CLAIMS
    assert pyjwt.get_unverified_header(token) == {"alg": algorithm, "typ": "JWT", "kid": "k1"}
    assert (
        verifier(jwk).verify(
            pyjwt.encode(CLAIMS, pyjwt.Key.load(key, algorithm), algorithm, {"kid": "k1"}), NOW_S
        )
        == CLAIMS
    )


def test_a_published_coordinate_keeps_its_leading_zero() -> None:
    """RFC 7518, 6.2.1.2. The x of this key has 47 bytes."""
    key = ec.derive_private_key(197, ec.SECP384R1())
    assert key.public_key().public_numbers().x < 1 << 376
    assert len(public_jwk(key, kid="")["x"]) == 64


def issuer_jwk(key, algorithm: str) -> dict[str, str]:
    return pyjwt.get_algorithm_by_name(algorithm).to_jwk(key.public_key(), as_dict=True)


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_each_algorithm_is_accepted_unless_the_key_names_another(algorithm: str) -> None:
    curve = {"ES256": ec.SECP256R1(), "ES384": ec.SECP384R1(), "ES512": ec.SECP521R1()}.get(algorithm)
    key = ec.generate_private_key(curve) if curve else KEYS["RS384"]
    jwk, token = issuer_jwk(key, algorithm), pyjwt.encode(CLAIMS, pyjwt.Key.load(key, algorithm), algorithm)
    others = [public_jwk(ec.generate_private_key(ec.SECP384R1()), kid="k1"), {"kty": "oct", "k": "AA"}]
    assert verifier(*others, jwk).verify(token, NOW_S) == CLAIMS
    with pytest.raises(InvalidTokenError, match="does not match any key"):
        verifier({**jwk, "alg": "PS256" if algorithm == "RS256" else "RS256"}).verify(token, NOW_S)


def test_padding_and_long_headers_of_some_issuers_are_accepted() -> None:
    key = KEYS["RS384"]
    modulus = base64.b64encode(key.public_key().public_numbers().n.to_bytes(256, "big")).decode()
    checker = verifier({**issuer_jwk(key, "RS256"), "n": modulus, "x5c": None})
    token = pyjwt.encode(CLAIMS, pyjwt.Key.load(key, "RS256"), "RS256", {"x5c": ["A" * 2000], "nonce": "n"})
    assert checker.verify(token + "==", NOW_S) == CLAIMS


@pytest.mark.filterwarnings("ignore:Key size should be")
def test_a_key_set_without_a_usable_key_is_rejected() -> None:
    good = issuer_jwk(KEYS["ES384"], "ES384")
    unusable = [
        issuer_jwk(rsa.generate_private_key(65537, 1024), "RS256"),
        issuer_jwk(ec.generate_private_key(ec.SECP256K1()), "ES256K"),
        {**good, "use": "enc"}, {**good, "x": good["y"]}, {**good, "x": 5}, {**good, "y": "="},
        {**good, "kty": "RSA"}, {"kty": "oct", "k": "AA"}, {}, "key",
    ]  # fmt: skip
    with pytest.raises(ValueError, match="found no usable key"):
        verifier(*unusable)


def verifier(*jwks: dict[str, str]) -> TokenVerifier:
    return TokenVerifier({"keys": list(jwks)}, issuer=CLAIMS["iss"], audience=CLAIMS["aud"])


@pytest.mark.parametrize(
    ("changed", "reason"),
    [
        ({"iss": "https://other.example"}, "another issuer"),
        ({"aud": ["https://other.example"]}, "another audience"),
        ({"exp": NOW_S - 61}, "expired"),
        ({"exp": "tomorrow"}, "not a timestamp"),
        ({"exp": None}, "no expiry time"),
        ({"nbf": NOW_S + 61}, "not valid yet"),
    ],
)
def test_invalid_claims_are_rejected(changed: dict, reason: str) -> None:
    key = KEYS["ES384"]
    checker = verifier(public_jwk(key, kid="k1"))
    with pytest.raises(InvalidTokenError, match=reason):
        checker.verify(sign({**CLAIMS, **changed}, key, kid="k1"), NOW_S)


def test_only_issuer_key_with_its_algorithm_is_accepted() -> None:
    key, jwk = KEYS["RS384"], public_jwk(KEYS["RS384"], kid="k1")
    checker = verifier(jwk)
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
    assert checker.verify(good, NOW_S) == CLAIMS
    for token in forged:
        with pytest.raises(InvalidTokenError):
            checker.verify(token, NOW_S)


@pytest.mark.parametrize("data", [b"", b"secret", pem(ec.generate_private_key(ec.SECP256R1()))])
def test_keys_unsupported_by_smart_are_rejected(data: bytes) -> None:
    with pytest.raises(ValueError, match=r"expected (one in PEM|P-384)"):
        read_private_key(data)


class AuthorizationServer:
    """Issues tokens T1, T2 … that last `life_s`, and publishes its endpoint as SMART specifies."""

    def __init__(self, life_s: float = 300) -> None:
        self.life_s = life_s
        self.asked: list[ReceivedRequest] = []
        self.taken: set[str] = set()
        self.port = 0

    def respond(self, request: ReceivedRequest) -> StubResponse | None:
        if request.target.endswith("/.well-known/smart-configuration"):
            return StubResponse(200, {"token_endpoint": f"https://127.0.0.1:{self.port}/token"})
        if request.target == "/token":
            self.asked.append(request)
            token = f"T{len(self.asked)}"
            self.taken.add(token)
            return StubResponse(
                200, {"access_token": token, "token_type": "Bearer", "expires_in": self.life_s}
            )
        bearer = request.headers["authorization"].removeprefix("Bearer ")
        return None if bearer in self.taken else StubResponse(401)


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path, "ca")


def tls(authority: Authority) -> dict[str, object]:
    cert, key = authority.issue("server")
    own_cert, own_key = authority.issue("gateway")
    # requires a client certificate
    context = server_context(TlsFiles(ca=authority.file, cert=cert, key_file=key))
    return {
        "context": context,
        "keys": {"ca": str(authority.file), "cert": str(own_cert), "key_file": str(own_key)},
    }


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", KEYS)
def test_smart_backend_services(algorithm: str, authority: Authority, tmp_path: Path) -> None:
    """The assertion is single-use, short-lived and signed with the registered key. The token is reused."""
    key, tls_setup = KEYS[algorithm], tls(authority)
    file = tmp_path / "signing.pem"
    file.write_bytes(pem(key))
    login = AuthorizationServer()

    async def work() -> None:
        async with (
            serving(login.respond, tls=tls_setup["context"]) as server,
            destination(server.port, scheme="https", client="gw1", signing_key=str(file), key_id="k1",
                        scopes=["system/Observation.write"], **tls_setup["keys"]) as client,
        ):  # fmt: skip
            login.port = server.port
            for number in range(3):
                assert await client.send(outgoing(observation(number), number)) is None
            assert len(server.resources_of_type("Observation")) == 3
            login.taken.clear()  # the server invalidates its tokens
            assert await client.send(outgoing(observation(4), 4)) is None

    asyncio.run(work())
    keys = KeySet.import_key_set({"keys": [public_jwk(key, kid="k1")]})
    seen = set()
    for request in login.asked:
        form = dict(parse_qsl(request.body.decode()))
        assert form["grant_type"] == "client_credentials"
        assert form["scope"] == "system/Observation.write"
        assert form["client_assertion_type"] == "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
        claims = other_jwt.decode(form["client_assertion"], keys, algorithms=[algorithm]).claims
        assert claims["iss"] == claims["sub"] == "gw1"
        assert claims["aud"] == f"https://127.0.0.1:{login.port}/token"
        assert 0 < claims["exp"] - time.time() <= 300
        seen.add(claims["jti"])
    assert len(seen) == len(login.asked) == 2


@pytest.mark.slow
def test_token_is_renewed_before_expiry_and_never_logged(
    authority: Authority, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    tls_setup, file = tls(authority), tmp_path / "secret"
    file.write_text("s3cret/+ä\n")
    login = AuthorizationServer(life_s=0.3)
    caplog.set_level(logging.DEBUG)

    async def work() -> None:
        async with (
            serving(login.respond, tls=tls_setup["context"]) as server,
            destination(server.port, scheme="https", client="g:w", secret_file=str(file),
                        token_url=f"https://127.0.0.1:{server.port}/token", **tls_setup["keys"]) as client,
        ):  # fmt: skip
            for number in range(2):
                assert await client.send(outgoing(observation(number), number)) is None
                await asyncio.sleep(0.3)
            assert [request.headers["authorization"] for request in login.asked] == [
                "Basic ZyUzQXc6czNjcmV0JTJGJTJCJUMzJUE0"  # both percent-encoded, RFC 6749, 2.3.1
            ] * 2
            requests = [request for request in server.asked if BASE in request.target]
            assert {request.headers.get("authorization") for request in requests} == {
                "Bearer T1", "Bearer T2"
            }  # fmt: skip

    asyncio.run(work())
    assert not re.search(r"T1|T2|s3cret", caplog.text)


@pytest.mark.parametrize(
    ("stub_response", "reason"),
    [
        (
            StubResponse(401, {"error": "invalid_client", "error_description": "unknown"}),
            "invalid_client: unknown",
        ),
        (StubResponse(200, {"access_token": "a b", "token_type": "Bearer"}), "no valid access_token"),
        (StubResponse(200, {"access_token": "T", "token_type": "mac"}), "expected Bearer"),
        (StubResponse(302, None, (("Location", "https://elsewhere.example/token"),)), "302 Found"),
        (StubResponse(200, "no object"), "no valid access_token"),
    ],
)
def test_token_errors_give_the_reason(
    stub_response: StubResponse, reason: str, authority: Authority, tmp_path: Path
) -> None:
    tls_setup, file = tls(authority), tmp_path / "secret"
    file.write_text("secret")

    async def work() -> None:
        async with (
            serving(lambda _: stub_response, tls=tls_setup["context"]) as server,
            destination(server.port, scheme="https", client="gw1", secret_file=str(file),
                        token_url=f"https://127.0.0.1:{server.port}/token", **tls_setup["keys"]) as client,
        ):  # fmt: skip
            with pytest.raises(LinkError, match=reason):
                await client.send(outgoing(observation(1)))

    asyncio.run(work())


def test_untrusted_server_receives_nothing(authority: Authority, tmp_path: Path) -> None:
    tls_setup = tls(authority)
    (tmp_path / "b").mkdir()
    other = Authority(tmp_path / "b", "other")

    async def work() -> None:
        async with (
            serving(tls=tls_setup["context"]) as server,
            destination(server.port, scheme="https", ca=str(other.file)) as client,
        ):
            with pytest.raises(LinkError, match="certificate rejected"):
                await client.send(outgoing(observation(1)))
            assert not server.asked

    asyncio.run(work())


@pytest.mark.integration
def test_discovery_token_and_resource_pass_the_proxy(authority: Authority, tmp_path: Path) -> None:
    tls_setup, login, secret = tls(authority), AuthorizationServer(), tmp_path / "secret"
    secret.write_text("sesame")

    async def work(port: int) -> None:
        proxy = {"address": f"127.0.0.1:{port}", "username": "gw", "password_file": str(secret)}
        keys = {"client": "gw1", "secret_file": str(secret), "proxy": proxy, **tls_setup["keys"]}
        async with (
            serving(login.respond, tls=tls_setup["context"]) as server,
            destination(server.port, scheme="https", **keys) as client,
        ):
            login.port = server.port
            assert await client.send(outgoing(observation(1))) is None
            assert len(server.resources_of_type("Observation")) == 1

    with tinyproxy(tmp_path, login=("gw", "sesame")) as proxy:
        asyncio.run(work(proxy.port))
        assert proxy.log().count(f"CONNECT 127.0.0.1:{login.port}") == 3
