"""Tokens made and checked by PyJWT and by `jose`: the good ones hold, forged ones do not."""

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
from gateway.cluster.storage.applications.tokens import Claims, WrongToken, sign
from gateway.core.jwt import base64url
from tests.cluster.storage.applications.application_rig import CLAIMS, KEY, NOW_S, checked
from tests.peers import require

STRANGER = Ed25519PrivateKey.from_private_bytes(bytes(32))
PEER = Path(__file__).with_name("peer")


def jwk_of(key: Ed25519PrivateKey) -> dict[str, str]:
    x, d = key.public_key().public_bytes_raw(), key.private_bytes_raw()
    return {"kty": "OKP", "crv": "Ed25519", "x": base64url(x), "d": base64url(d)}


def by_pyjwt(key: Any, alg: str, kid: str | None, claims: dict[str, Any], **header: Any) -> str:
    return jwt.encode(claims, key, algorithm=alg, headers={**({} if kid is None else {"kid": kid}), **header})


def by_jose(ask: dict[str, Any]) -> dict[str, Any]:
    require("jose")
    ran = subprocess.run(
        ["node", "tokens.mjs"],
        cwd=PEER,
        input=json.dumps({"keys": {"keys": []}, **ask}),
        capture_output=True,
        text=True,
        timeout=60,
        check=True,
    )
    return json.loads(ran.stdout)


def test_pyjwt_checks_ours() -> None:
    token = sign(Claims(**CLAIMS), KEY, "k1")
    found = jwt.decode(
        token,
        KEY.public_key(),
        algorithms=["EdDSA"],
        audience="plant",
        options={"verify_exp": False, "verify_iat": False},
    )
    assert found == CLAIMS
    assert checked(token) == Claims(**CLAIMS)


FORGED = {
    "its signature is wrong": [(STRANGER, "EdDSA", "k1", CLAIMS)],
    "its key is not known": [(KEY, "EdDSA", "k2", CLAIMS), (KEY, "EdDSA", None, CLAIMS)],
    "it is not signed": [(None, "none", "k1", CLAIMS)],
    "it is signed with another algorithm": [("a secret of thirty-two characters", "HS256", "k1", CLAIMS)],
    "it is for somebody else": [(KEY, "EdDSA", "k1", CLAIMS | {"aud": "elsewhere"})],
    "it has ended": [(KEY, "EdDSA", "k1", CLAIMS | {"iat": NOW_S - 700, "exp": NOW_S})],
    "it is from the future": [
        (KEY, "EdDSA", "k1", CLAIMS | {"iat": NOW_S + 31, "exp": NOW_S + 100}),
        (KEY, "EdDSA", "k1", CLAIMS | {"nbf": NOW_S + 31}),
    ],
    "it holds longer than 600 s": [(KEY, "EdDSA", "k1", CLAIMS | {"exp": NOW_S + 601})],
    "it lacks what our tokens say": [
        (KEY, "EdDSA", "k1", {name: value for name, value in CLAIMS.items() if name != "exp"}),
        (KEY, "EdDSA", "k1", CLAIMS | {"gen": "7"}),
    ],
}


@pytest.mark.parametrize("reason", FORGED)
def test_forged_by_pyjwt(reason: str) -> None:
    for key, alg, kid, claims in FORGED[reason]:
        with pytest.raises(WrongToken, match=reason):
            checked(by_pyjwt(key, alg, kid, claims))


def test_good_ones_by_pyjwt() -> None:
    assert checked(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS | {"aud": ["other", "plant"]})).sub == "mes"
    assert checked(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS), now_s=NOW_S + 599).gen == 7


def test_other_kinds_do_not_hold() -> None:
    """The public key as secret of an HMAC; headers that want to be understood."""
    public = KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    head = base64url(json.dumps({"alg": "HS256", "kid": "k1"}).encode())
    body = base64url(json.dumps(CLAIMS).encode())
    mac = base64url(hmac.digest(public, f"{head}.{body}".encode(), hashlib.sha256))
    with pytest.raises(WrongToken, match="another algorithm"):
        checked(f"{head}.{body}.{mac}")
    with pytest.raises(WrongToken, match="of another kind"):
        checked(by_pyjwt(KEY, "EdDSA", "k1", CLAIMS, crit=["b64"]))


@pytest.mark.interop
def test_jose_checks_ours_and_makes_good_and_forged_ones() -> None:
    """With the key set that the gateway publishes."""
    now_s = int(time.time())
    fresh = CLAIMS | {"iat": now_s, "exp": now_s + 600}
    public = PublishedKey(base64url(KEY.public_key().public_bytes_raw()), (now_s + 900) * 1000)
    good = sign(Claims(**fresh), KEY, "k1")
    head, body, signature = good.split(".")
    header, stranger = {"alg": "EdDSA", "kid": "k1"}, jwk_of(STRANGER)
    secret = {"kty": "oct", "k": base64url(b"a secret of thirty-two characters")}
    said = by_jose(
        {
            "keys": json.loads(key_set({"k1": public}, now_s * 1000)),
            "audience": "plant",
            "check": [good, f"{head}.{body}.{signature[::-1]}", sign(Claims(**fresh), STRANGER, "k1")],
            "sign": [
                {"key": jwk_of(KEY), "header": header, "claims": fresh},
                {"key": stranger, "header": header, "claims": fresh},
                {"key": jwk_of(KEY), "header": {**header, "kid": "k9"}, "claims": fresh},
                {"key": secret, "header": {"alg": "HS256", "kid": "k1"}, "claims": fresh},
                {"key": None, "header": {"alg": "none"}, "claims": fresh},
                {"key": jwk_of(KEY), "header": header, "claims": fresh | {"aud": "elsewhere"}},
                {"key": jwk_of(KEY), "header": header, "claims": fresh | {"iat": now_s + 100}},
            ],
        }
    )
    assert said["checked"][0] == {"claims": fresh}
    assert [one["error"] for one in said["checked"][1:]] == ["ERR_JWS_SIGNATURE_VERIFICATION_FAILED"] * 2
    reasons = []
    for token in said["signed"]:
        try:
            reasons.append(checked(token, now_s=now_s).sub)
        except WrongToken as wrong:
            reasons.append(str(wrong))
    assert reasons == [
        "mes",
        "its signature is wrong",
        "its key is not known",
        "it is signed with another algorithm",
        "it is not signed",
        "it is for somebody else",
        "it is from the future",
    ]


@given(st.one_of(st.text(max_size=40), st.lists(st.binary(max_size=30), min_size=3, max_size=3)))
def test_any_text_is_refused_and_nothing_else(parts: Any) -> None:
    text = (
        parts
        if isinstance(parts, str)
        else ".".join(base64.urlsafe_b64encode(part).decode() for part in parts)
    )
    with pytest.raises(WrongToken):
        checked(text)
