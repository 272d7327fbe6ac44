"""Configuration models for SNMP agents."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import ConfigDict, Field, PlainValidator, WithJsonSchema

from gateway.config.form_hints import DATA_FORMAT, FormHints
from gateway.config.kinds import DriverModels
from gateway.config.models import Device, Link, TimeZone
from gateway.config.parsing.scalars import format_value
from gateway.config.tag import Tag
from gateway.config.tag_overrides import ObsoleteKeys
from gateway.config.values import Duration, FileRef, Host, HostPort, Text, fault
from gateway.core.errors import Problem
from gateway.core.native_type import Element, NativeType
from gateway.core.pair.duty import Output
from gateway.core.point import ValueType

INDEX: Final = "{index}"
SECRET_FILE_KEYS: Final = ("community_file", "auth_file", "privacy_file")
COUNTER_RANGES: Final = {"counter32": 2**32, "counter64": 2**64}
_NUMBERS: Final = re.compile(r"[0-9]{1,10}(\.[0-9]{1,10}){0,127}")  # RFC 2578 §3.5
_VALUE_TYPES: Final = {
    "float": ValueType.FLOAT, "bool": ValueType.BOOL, "string": ValueType.STRING, "hex": ValueType.STRING,
    "datetime": ValueType.STRING,
}  # fmt: skip
_NATIVE_TYPES: Final = {"counter64": NativeType(Element.UINT64), "datetime": NativeType(Element.DATETIME)}


def _numbers(text: str) -> list[int]:
    numbers = [int(part) for part in text.split(".")] if _NUMBERS.fullmatch(text) else []
    return numbers if max(numbers, default=0) < 2**32 else []


def parse_oid(value: object) -> str:
    """Return an OID as responses spell it. It may start with a dot or `iso`, and end in `.{index}`."""
    text = re.sub(r"^\.?iso\b|^\.", lambda match: "" if match[0] == "." else "1", str(value).strip())
    stem = text.removesuffix(f".{INDEX}")
    numbers = _numbers(stem) if isinstance(value, str) else []
    if len(numbers) < 2 or numbers[0] > 2 or (numbers[0] < 2 and numbers[1] > 39):
        expected = "a numeric OID such as 1.3.6.1.2.1.1.5.0; `snmptranslate -On NAME` converts a name"
        raise fault(format_value(value), expected)
    return ".".join(map(str, numbers)) + text[len(stem) :]


def _index(value: object) -> str:
    if isinstance(value, float) or not (numbers := _numbers(str(value))):  # YAML reads 1.10 as 1.1
        raise fault(format_value(value), 'a number such as 3, or numbers in quotes such as "1.10"')
    return ".".join(map(str, numbers))


Oid = Annotated[str, PlainValidator(parse_oid), WithJsonSchema({"type": "string"})]
SecretFile = Annotated[str, FileRef(secret=True)]


class SnmpLink(Link):
    """An SNMP agent."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="SNMP",
        common=("host", "community_file"),
        examples={"host": "10.0.0.7"},
        groups={"Version and login": ("version", "user", "auth_file", "auth", "privacy_file", "privacy")},
        labels={
            "auth": "Authentication protocol",
            "auth_file": "Authentication password",
            "privacy": "Encryption protocol",
            "privacy_file": "Encryption password",
        },
        shown_if={**dict.fromkeys(("auth", "auth_file", "privacy", "privacy_file"), ("user",))},
    )

    driver: Literal["snmp"] = Field(description="The protocol of the link.")
    host: Annotated[HostPort, Host(default_port=161)] = Field(
        description="Address of the agent. The default port is 161 (UDP)."
    )
    version: Literal[1, "2c", 3] | None = Field(
        None, description="The SNMP version: 1, 2c or 3. Default: 3 with `user`, otherwise 2c."
    )
    community_file: SecretFile | None = Field(
        None, description="Versions 1 and 2c: file with the community, or credential:NAME. Default: `public`."
    )
    user: Annotated[Text, Field(min_length=1, max_length=32)] | None = Field(
        None, description="Version 3: the user name."
    )
    auth: Literal["md5", "sha1", "sha224", "sha256", "sha384", "sha512"] = Field(
        "sha256", description="Authentication protocol. Devices that offer `SHA` mean sha1."
    )
    auth_file: SecretFile | None = Field(
        None, description="File with the authentication password, or credential:NAME. Default: none."
    )
    privacy: Literal["des", "aes128", "aes192", "aes256", "aes192-cisco", "aes256-cisco"] = Field(
        "aes128", description="Encryption protocol. Devices that offer `AES` mean aes128."
    )
    privacy_file: SecretFile | None = Field(
        None, description="File with the encryption password, or credential:NAME. Default: no encryption."
    )
    timeout_ns: Annotated[int, Duration("50ms", "60s")] = Field(
        "2s", validate_default=True, alias="timeout", description="Response timeout."
    )
    retries: int = Field(1, ge=0, le=10, description="How often a request without a response is repeated.")
    max_objects: int = Field(20, ge=1, le=100, description="Maximum number of objects in one request.")

    def peer(self) -> str:
        return str(self.host)

    def files(self) -> tuple[str, ...]:
        return tuple(filter(None, (getattr(self, key) for key in SECRET_FILE_KEYS)))

    def problems(self) -> Iterable[Problem]:
        if self.user is not None and self.community_file is not None:
            expected = "community_file for version 2c, or user for version 3"
            yield Problem(("community_file",), "both community_file and user", expected)
        if self.version == 3 and self.user is None:
            yield Problem(("version",), "version 3 without user", "user as well")
        elif self.version not in {3, None} and self.user is not None:
            yield Problem(("version",), f"version {self.version} with user", "version 3, or no user")
        needs = {
            "auth_file": "user", "auth": "auth_file", "privacy_file": "auth_file", "privacy": "privacy_file",
        }  # fmt: skip
        for key, needed in needs.items():
            if key in self.model_fields_set and getattr(self, key) and getattr(self, needed) is None:
                yield Problem((key,), f"{key} without {needed}", f"{needed} as well")

    def is_shareable(self) -> bool:
        return True

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION


class SnmpDevice(Device):
    """An agent's objects, or one row of its tables, such as a port of a switch."""

    address_keys: ClassVar[tuple[str, ...]] = ("index",)
    form_hints: ClassVar[FormHints] = FormHints(common=("index",))

    index: Annotated[str, PlainValidator(_index), WithJsonSchema({"type": ["string", "integer"]})] | None = (
        Field(None, description="The table row that replaces `{index}` in the OIDs of the tags.")
    )

    def field_address(self) -> str:
        return self.index or ""

    @classmethod
    def fixed_addresses(cls, settings: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
        oids = (str(tag.get("at")) for tag in settings["tags"].values())
        return [(oid, "end it with .{index}") for oid in oids if oid.endswith(f".{settings.get('index')}")]


def _is_low_alarm_above_range(tag: dict[str, Any]) -> bool:
    """Return whether a low alarm cannot clear within `range`, which validation refuses."""
    match tag:
        case {"range": [_, int() | float() as top], "alarm": {"deadband": int() | float() as band, **alarm}}:
            lows = [low for key, low in alarm.items() if str(key).startswith("low")]
            limits = [low.get("limit") if isinstance(low, dict) else low for low in lows]
            return band > 0 and any(
                isinstance(limit, int | float) and limit + band >= top for limit in limits
            )
    return False


def _obsolete_keys(inherited: dict[str, Any], merged: dict[str, Any]) -> Iterable[str]:
    if merged.get("at") != inherited.get("at"):
        yield "fallback"
    if str(merged.get("result") or merged.get("type")) in {"bool", "string", "hex", "datetime"}:
        yield "range"
    if _is_low_alarm_above_range(merged):
        yield "range"
    if str(merged.get("type")) in {"hex", "datetime"}:
        yield "invalid"


def _adjust_schema(schema: dict[str, Any]) -> None:
    """State this driver's default for the shared key `encoding`."""
    schema["properties"]["encoding"]["default"] = "utf-8"


class SnmpTag(Tag):
    """An object of the agent."""

    model_config = ConfigDict(json_schema_extra=_adjust_schema)
    form_hints: ClassVar[FormHints] = FormHints(
        common=("at", "type"),
        examples={"at": "1.3.6.1.2.1.1.3.0"},
        groups={DATA_FORMAT: ("fallback",), "Counters": ("rate", "discontinuity")},
        labels={"at": "OID", "fallback": "Fallback OID"},
        shown_if={"discontinuity": ("rate",), "time_zone": ("type", "datetime")},
    )
    # `invalid` applies to the number before it becomes a rate or a bool.
    decoder_keys: ClassVar[frozenset[str]] = frozenset({"invalid", "encoding"})
    find_obsolete_keys: ClassVar[ObsoleteKeys | None] = _obsolete_keys

    at: Oid = Field(description="Numeric OID with its instance, which is `.0` for a scalar, or `.{index}`.")
    type: Literal["int", "float", "bool", "string", "hex", "datetime", "counter32", "counter64"] = Field(
        "int", description="How the object's value is read."
    )
    fallback: Oid | None = Field(None, description="The OID to read if the agent lacks the object `at`.")
    time_zone: TimeZone | None = Field(
        None, description="For `datetime`: the zone of a date that has none, such as `Europe/Berlin`."
    )
    rate_ns: Annotated[int, Duration("1s", "1d")] | None = Field(
        None, alias="rate", description="Report a counter's increase per second, averaged over this time."
    )
    discontinuity: Oid | None = Field(
        None, description="For `rate`: OID of an object that changes whenever the counter is reset."
    )

    def value_type(self) -> ValueType:
        is_fraction = self.rate_ns is not None or self.scale is not None
        return _VALUE_TYPES.get(self.type, ValueType.FLOAT if is_fraction else ValueType.INT)

    def native_type(self) -> NativeType | None:
        return _NATIVE_TYPES.get(self.type) if self.rate_ns is None else None

    def place(self) -> str:
        return f"{self.at} {self.type} {self.rate_ns} {self.scale}"

    def address(self) -> str:
        return self.at

    def field_address(self) -> str:
        return f"{self.at} rate" if self.rate_ns else self.at

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.write is not None:
            yield Problem(("write",), "write: on an SNMP tag", "no write: this driver only reads")
        if self.rate_ns is not None and self.type not in COUNTER_RANGES:
            yield Problem(("rate",), f"rate for the type {self.type}", "type: counter32 or counter64")
        if self.discontinuity is not None and self.rate_ns is None:
            yield Problem(("discontinuity",), "discontinuity without rate", "rate as well, such as 30s")
        types = {
            "encoding": {"string"},
            "time_zone": {"datetime"},
            "invalid": {"string", "bool", "int", "float", *COUNTER_RANGES},
        }
        for key, allowed in types.items():
            if key in self.model_fields_set and self.type not in allowed:
                yield Problem((key,), f"{key} for the type {self.type}", f"no {key}, or another type")


MODELS: Final = DriverModels(link=SnmpLink, device=SnmpDevice, tag=SnmpTag)
