"""Payloads that applications send: commands in every format, shadow changes, JWTs, and storage requests."""

from __future__ import annotations

import json
from functools import partial
from typing import Any

import cbor2
import msgpack

from gateway.cluster.storage.applications.tokens import Claims, InvalidTokenError, sign
from gateway.cluster.storage.generated import storage_service_pb2 as storage
from gateway.cluster.storage.http import message_pack
from gateway.core.encoding.jwt import base64url
from gateway.features.shadows import messages as shadows
from gateway.pipeline.translate.payload import Format
from tests.cluster.storage.applications.application_rig import CLAIMS, KEY, verify_token
from tests.parsers.entry import SEPARATOR, Entry, join_chunks, text
from tests.pipeline.translate.command_rig import MAPS, TAGS, parse

COVERS = (
    "gateway/pipeline/translate/commands/command.py",
    "gateway/features/shadows/messages.py",
    "gateway/cluster/storage/applications/tokens.py",
    "gateway/cluster/storage/http/message_pack.py",
)
COMMANDS = [{"id": "a", "v": value, "t": 1700000000000, "ttl": 5} for value in (1.5, True, "auto")] + [
    {"v": 1, "t": "2026-01-02T03:04:05Z"}
]
COMMAND_SEEDS = {
    Format.JSON: [json.dumps(fields).encode() for fields in COMMANDS],
    Format.MSGPACK: [msgpack.packb(fields) for fields in COMMANDS],
    Format.CBOR: [cbor2.dumps(fields) for fields in COMMANDS],
    Format.SENML: [b'[{"bn":"p1/","n":"sp","v":1.5,"t":1700000000}]', b'[{"vd":"AAE"}]'],
    Format.SENML_CBOR: [cbor2.dumps([{0: "sp", 2: 1.5, 6: 1700000000}])],
    Format.RAW: [b"1.5e3", b"true", b"auto"],
}
TOKEN = sign(Claims(**CLAIMS), KEY, "k1")
SHADOW_UPDATE = (
    b'{"from":"a","has":{"a":1},"upto":1,"changes":[{"at":1,"desired":{"sp":1},"removed":["desired/x"]}]}'
)


def command(form: Format, data: bytes) -> None:
    for tag in TAGS:
        parse(tag, data, MAPS[form])


def signed_token(data: bytes) -> None:
    """Encode and sign a header and claims, so that the fuzzer gets past the signature."""
    header, _, claims = data.partition(SEPARATOR)
    signed = f"{base64url(header)}.{base64url(claims)}"
    verify_token(f"{signed}.{base64url(KEY.sign(signed.encode()))}")


def storage_request(kind: Any, data: bytes) -> None:
    message_pack.decode(data, kind.DESCRIPTOR)


ENTRIES = [
    *(Entry(partial(command, form), seeds) for form, seeds in COMMAND_SEEDS.items()),
    Entry(
        shadows.decode, [SHADOW_UPDATE, b'{"desired":{"sp":1,"a":{"b":null}}}'], (shadows.ShadowMessageError,)
    ),
    Entry(lambda data: verify_token(text(data)), [TOKEN.encode()], (InvalidTokenError,)),
    Entry(
        signed_token,
        [join_chunks([b'{"alg":"EdDSA","typ":"JWT","kid":"k1"}', json.dumps(CLAIMS).encode()])],
        (InvalidTokenError,),
    ),
    Entry(
        partial(storage_request, storage.QueryRequest),
        [message_pack.encode(storage.QueryRequest(page_size=5, page_token="a"))],
        (message_pack.InvalidMessageError,),
    ),
    Entry(
        partial(storage_request, storage.WriteRequest),
        [message_pack.encode(storage.WriteRequest(write={"key": "k", "value": b"v"}))],
        (message_pack.InvalidMessageError,),
    ),
    Entry(message_pack.check_size, COMMAND_SEEDS[Format.MSGPACK], (message_pack.InvalidMessageError,)),
]
