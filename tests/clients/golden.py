"""Golden messages: each one as JSON, and as the bytes that every SDK must read and write.

After changing `MESSAGES`, run `python -m tests.clients.golden`. It writes proto/golden/messages.json with a
third-party codec.
"""

from __future__ import annotations

import importlib
import json
from pathlib import Path
from typing import Any, Final

import msgpack
from google.protobuf import json_format
from google.protobuf.message import Message

FILE: Final = Path(__file__).parents[2] / "proto/golden/messages.json"
EXTENSIONS: Final = {"StorageAddress": 1, "ObjectIdentity": 2}
LONG = "Ü" * 150  # 300 bytes

# Name, module, type, and fields in protobuf's JSON format
MESSAGES: Final[list[tuple[str, str, str, dict[str, Any]]]] = [
    ("nothing is set", "entry", "Entry", {}),
    ("where something lies", "entry", "StorageAddress", {"key": "recipes/7", "revision": "42"}),
    ("a value that is there and empty", "entry", "Entry", {"address": {"key": "empty"}, "value": ""}),
    ("labels of every kind", "entry", "Entry", {
        "address": {"key": "results/Förderband/7", "revision": "4294967296"},
        "value": "AP//", "contentType": "application/octet-stream", "createdRevision": "127",
        "writtenAt": "2026-03-01T12:30:45.123456789Z", "lease": "128",
        "labels": {
            "line": {"integer": "3"}, "result": {"text": "failed"}, "weight": {"number": 1.5},
            "whole": {"number": 2}, "checked": {"truth": False}, "when": {"time": "1969-12-31T23:59:59Z"},
            "\uff21": {"text": "before the next one by code point"}, "\U0001f600": {"text": LONG},
        },
    }),
    ("an object", "entry", "Entry", {
        "address": {"key": "pictures/1.png", "revision": "70000"},
        "object": {"sha256": "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=", "size": "17179869184"},
    }),
    ("numbers at their limits", "storage_service", "RenewLeasesRequest", {"leases": [
        "0", "127", "128", "255", "256", "65535", "65536", "4294967295", "4294967296", "9223372036854775807",
        "-1", "-32", "-33", "-128", "-129", "-32768", "-32769", "-2147483648", "-2147483649",
        "-9223372036854775808",
    ]}),
    ("a query with all that filters can do", "storage_service", "QueryRequest", {
        "range": {"bounds": {"first": "results/", "end": "results0"}}, "pageSize": 1000,
        "filter": {"all": {"filters": [
            {"label": {"label": "line", "comparison": "COMPARISON_EQUAL", "value": {"integer": "3"}}},
            {"not": {"label": {"label": "checked", "comparison": "COMPARISON_EXISTS"}}},
            {"any": {"filters": [{"label": {"label": "result", "comparison": "COMPARISON_PREFIX",
                                            "value": {"text": "fail"}}}]}},
        ]}},
        "sort": [{"label": "@written_at", "descending": True}],
    }),
    ("a write that can be repeated", "storage_service", "WriteRequest", {
        "write": {"key": "a", "value": "MQ==", "ifRevision": "0"},
        "identity": {"session": "12-5f0c", "serial": "300", "settled": "299"},
    }),
    ("more elements than one byte counts", "storage_service", "ReadManyRequest",
     {"keys": [f"k{number}" for number in range(17)], "freshness": "FRESHNESS_MAY_BE_OLD"}),
    ("values of a process", "gateway_service", "ReadTagsResponse", {"readings": [
        {"tag": "press/force", "value": {"number": -0.0}, "quality": "good"},
        {"tag": "press/count", "value": {"unsignedInteger": "18446744073709551615"}, "quality": "good"},
        {"tag": "press/offset", "value": {"integer": "-5"}, "quality": "uncertain/stale"},
        {"tag": "press/picture", "value": {"data": "gIGC"}, "quality": "good"},
        {"tag": "press/gone", "quality": "bad/comm-lost"},
    ]}),
    ("an extension of 255 bytes, with a byte order mark", "entry", "StorageAddress",
     {"key": "\ufeff" + "k" * 248}),
]  # fmt: skip


def import_generated(name: str) -> Any:
    """Import a generated module of the Python SDK."""
    return importlib.import_module(f"edge_gateway.generated.{name}_pb2")


def to_builtins(message: Message) -> Any:
    """Convert a message to the plain values that a schema-less MessagePack library works with."""
    fields: dict[int, Any] = {}
    for field, value in message.ListFields():
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            fields[field.number] = {key: to_builtins(value[key]) for key in sorted(value)}
        elif field.is_repeated:
            fields[field.number] = [
                to_builtins(item) if isinstance(item, Message) else item for item in value
            ]
        else:
            fields[field.number] = to_builtins(value) if isinstance(value, Message) else value
    code = EXTENSIONS.get(message.DESCRIPTOR.name)
    return fields if code is None else msgpack.ExtType(code, msgpack.packb(fields))


def main() -> None:
    """Write proto/golden/messages.json."""
    entries = []
    for name, module, kind, fields in MESSAGES:
        message = json_format.ParseDict(fields, getattr(import_generated(module), kind)())
        packed = to_builtins(message)
        entry = {
            "name": name,
            "type": f"edgegateway.v1.{kind}",
            "json": fields,
            "protobuf": message.SerializeToString(deterministic=True).hex(),
            "message_pack": msgpack.packb(packed).hex(),
        }
        if isinstance(packed, dict):  # add a different encoding of the same message
            more = dict(reversed([*packed.items(), (9999, {"of": ["tomorrow"]}), (8, packed.get(8))]))
            entry["also"] = msgpack.packb(more).hex()
        entries.append(entry)
    FILE.write_text(json.dumps(entries, indent=1, ensure_ascii=False) + "\n")


if __name__ == "__main__":
    main()
