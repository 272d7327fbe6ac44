"""Token interoperability with PyJWT and `jose`: valid tokens are accepted and forged ones are rejected."""

import base64
import hashlib
import hmac
import json
import subprocess
import time
from pathlib import Path
from typing import Any

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.storage.applications.signing import PublishedKey, key_set
from gateway.cluster.storage.applications.tokens import Claims, InvalidTokenError, sign
from gateway.core.encoding.jwt import base64url
from tests.cluster.storage.applications.application_rig import CLAIMS, KEY, NOW_S, verify_token
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

FOREIGN_KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
PEER = Path(__file__).with_name("peer")


def jwk_of(key: Ed25519PrivateKey) -> dict[str, str]:
    x, d = key.public_key().public_bytes_raw(), key.private_bytes_raw()
    return {"kty": "OKP", "crv": "Ed25519", "x": base64url(x), "d": base64url(d)}


def by_pyjwt(key: Any, alg: str, kid: str | None, claims: dict[str, Any], **header: Any) -> str:
    headers = {**({} if kid is None else {"kid": kid}), **header}
    signer = jwt.Key.from_secret(key, alg) if isinstance(key, bytes) else key and jwt.Key.load(key, alg)
    return jwt.encode(claims, signer, algorithm=alg, headers=headers)


def by_jose(request: dict[str, Any]) -> dict[str, Any]:
    require("jose")
    ran = subprocess.run(
        ["node", "tokens.mjs"],
        cwd=PEER,
        input=json.dumps({"keys": {"keys": []}, **request}),
        capture_output=True,
        text=True,
        timeout=scaled_timeout(60),
        check=True,
    )
    return json.loads(ran.stdout)


def test_pyjwt_verifies_gateway_tokens() -> None:
    token = sign(Claims(**CLAIMS), KEY, "k1")
    decoded = jwt.decode(
        token,
        jwt.Key.load(KEY.public_key(), "EdDSA"),
        algorithms=["EdDSA"],
        audience="plant",
        options={"verify_exp": False, "verify_iat": False},
    )
    assert decoded == CLAIMS
    assert verify_token(token) == Claims(**CLAIMS)


FORGED = {
    "invalid signature": [(FOREIGN_KEY, "EdDSA", "k1", CLAIMS)],
    "unknown signing key": [(KEY, "EdDSA", "k2", CLAIMS), (KEY, "EdDSA", None, CLAIMS)],
    "token is not signed": [(None, "none", "k1", CLAIMS)],
    "unsupported signature algorithm": [("a secret of thirty-two characters", "HS256", "k1", CLAIMS)],
    "wrong audience": [(KEY, "EdDSA", "k1", CLAIMS | {"aud": "elsewhere"})],
    "token has expired": [(KEY, "EdDSA", "k1", CLAIMS | {"iat": NOW_S - 700, "exp": NOW_S})],
    "token is not valid yet": [
        (KEY, "EdDSA", "k1", CLAIMS | {"iat": NOW_S + 31, "exp": NOW_S + 100}),
        (KEY, "EdDSA", "k1", CLAIMS | {"nbf": NOW_S + 31}),
    ],
    "token lifetime exceeds 600 s": [(KEY, "EdDSA", "k1", CLAIMS | {"exp": NOW_S + 601})],
    "missing or invalid claims": [
        (KEY, "EdDSA", "k1", {name: value for name, value in CLAIMS.items() if name != "exp"}),
        (KEY, "EdDSA", "k1", CLAIMS | {"gen": "7"}),
    ],
}


@pytest.mark.parametrize("reason", FORGED)
def test_tokens_forged_with_pyjwt_are_rejected(reason: str) -> None:
    for key, alg, kid, claims in FORGED[reason]:
        with pytest.raises(InvalidTokenError, match=reason):
            verify_token(by_pyjwt(key, alg, kid, claims))


def test_valid_tokens_from_pyjwt_are_accepted() -> None:
    assert verify_token(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS | {"aud": ["other", "plant"]})).sub == "mes"
    assert verify_token(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS), now_s=NOW_S + 599).gen == 7


def test_algorithm_confusion_and_critical_headers_are_rejected() -> None:
    """Covers the public key used as an HMAC secret, and the `crit` header."""
    public = KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    head = base64url(json.dumps({"alg": "HS256", "kid": "k1"}).encode())
    body = base64url(json.dumps(CLAIMS).encode())
    mac = base64url(hmac.digest(public, f"{head}.{body}".encode(), hashlib.sha256))
    with pytest.raises(InvalidTokenError, match="unsupported signature algorithm"):
        verify_token(f"{head}.{body}.{mac}")
    with pytest.raises(InvalidTokenError, match="unsupported token type or critical header"):
        verify_token(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS, crit=["b64"]))


@pytest.mark.interop
def test_valid_and_forged_tokens_interoperate_with_jose() -> None:
    """Uses the key set that the gateway publishes."""
    now_s = int(time.time())
    fresh = CLAIMS | {"iat": now_s, "exp": now_s + 600}
    public = PublishedKey(base64url(KEY.public_key().public_bytes_raw()), (now_s + 900) * 1000)
    good = sign(Claims(**fresh), KEY, "k1")
    head, body, signature = good.split(".")
    header, foreign_jwk = {"alg": "EdDSA", "kid": "k1"}, jwk_of(FOREIGN_KEY)
    secret = {"kty": "oct", "k": base64url(b"a secret of thirty-two characters")}
    output = by_jose(
        {
            "keys": json.loads(key_set({"k1": public}, now_s * 1000)),
            "audience": "plant",
            "check": [good, f"{head}.{body}.{signature[::-1]}", sign(Claims(**fresh), FOREIGN_KEY, "k1")],
            "sign": [
                {"key": jwk_of(KEY), "header": header, "claims": fresh},
                {"key": foreign_jwk, "header": header, "claims": fresh},
                {"key": jwk_of(KEY), "header": {**header, "kid": "k9"}, "claims": fresh},
                {"key": secret, "header": {"alg": "HS256", "kid": "k1"}, "claims": fresh},
                {"key": None, "header": {"alg": "none"}, "claims": fresh},
                {"key": jwk_of(KEY), "header": header, "claims": fresh | {"aud": "elsewhere"}},
                {"key": jwk_of(KEY), "header": header, "claims": fresh | {"iat": now_s + 100}},
            ],
        }
    )
    assert output["checked"][0] == {"claims": fresh}
    assert [result["error"] for result in output["checked"][1:]] == [
        "ERR_JWS_SIGNATURE_VERIFICATION_FAILED"
    ] * 2
    reasons = []
    for token in output["signed"]:
        try:
            reasons.append(verify_token(token, now_s=now_s).sub)
        except InvalidTokenError as error:
            reasons.append(str(error))
    assert reasons == [
        "mes",
        "invalid signature",
        "unknown signing key",
        "unsupported signature algorithm",
        "token is not signed",
        "wrong audience",
        "token is not valid yet",
    ]


@given(st.one_of(st.text(max_size=40), st.lists(st.binary(max_size=30), min_size=3, max_size=3)))
def test_arbitrary_text_raises_only_the_token_error(parts: Any) -> None:
    text = (
        parts
        if isinstance(parts, str)
        else ".".join(base64.urlsafe_b64encode(part).decode() for part in parts)
    )
    with pytest.raises(InvalidTokenError):
        verify_token(text)
