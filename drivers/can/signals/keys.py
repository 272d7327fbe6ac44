"""Configuration keys for signal tags and for messages that are protected by a counter or checksum."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias

from pydantic import Field, PlainValidator, WithJsonSchema

from gateway.config.model import Model
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, Text, fault
from gateway.core.errors import Problem

DATA_IDS: Final = 16  # AUTOSAR E2E profile 2 has one data ID per counter value

DataId: TypeAlias = int | tuple[int, ...]


def _data_id(value: object) -> DataId:
    if isinstance(value, int) and not isinstance(value, bool) and 0 <= value <= 0xFFFF:
        return value
    if (
        isinstance(value, list | tuple)
        and len(value) == DATA_IDS
        and all(isinstance(item, int) and not isinstance(item, bool) and 0 <= item <= 0xFF for item in value)
    ):
        return tuple(value)
    raise fault(format_value(value), f"a number up to 0xFFFF, or a list of {DATA_IDS} numbers up to 0xFF")


_DATA_ID_SCHEMA: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 0, "maximum": 0xFFFF},
        {
            "type": "array",
            "items": {"type": "integer", "minimum": 0, "maximum": 0xFF},
            "minItems": DATA_IDS,
            "maxItems": DATA_IDS,
        },
    ]
}


def _frame_data(value: object) -> bytes:
    if isinstance(value, bytes):
        return value
    if isinstance(value, str) and re.fullmatch(r" *(?:[0-9a-fA-F]{2} *){0,64}", value):
        return bytes.fromhex(value)
    raise fault(format_value(value), 'up to 64 hexadecimal bytes in quotes, such as "01 FF"')


class MessageKeys(Model):
    """The settings of one message: how it is protected, and how the gateway sends it."""

    length: int | None = Field(
        None,
        ge=0,
        le=64,
        description="Length in bytes with which the gateway sends the message. Bits that belong to no "
        "signal are 0, or 1 with J1939. Default: the length of `data`, or that in the database.",
    )
    data: Annotated[bytes, PlainValidator(_frame_data), WithJsonSchema({"type": "string"})] | None = Field(
        None, description='Initial content of the whole message, as hexadecimal bytes: `"01 00 FF"`.'
    )
    initial: dict[Text, bool | int | float | str] = Field(
        default_factory=dict,
        description="Values of signals that no command has set, by signal or tag name: `{Current: 0}`. They "
        "replace those of `data` and of the database.",
    )
    every_ns: Annotated[int, Duration("1ms", "1h")] | None = Field(
        None,
        alias="every",
        description="Send the message at this interval: from the first command on if it has a writable tag, "
        "and otherwise from the start.",
    )
    counter: Text | None = Field(
        None,
        min_length=1,
        description="Rolling counter signal, or its bits such as `8|4@1+`. A frame with an out-of-sequence "
        "counter is dropped. The gateway increments the counter in the frames that it sends.",
    )
    checksum: Text | None = Field(
        None,
        min_length=1,
        description="Checksum signal, or its bits. A frame with a wrong checksum is dropped.",
    )
    profile: Literal["sae-j1850", "e2e-1", "e2e-2", "j1939-tsc1", "j1939"] = Field(
        "sae-j1850",
        description="Checksum algorithm. sae-j1850: CRC-8 of all other bytes; e2e-1 and e2e-2: AUTOSAR E2E "
        "profiles 1 and 2, which need `data_id`; j1939-tsc1: the 4-bit checksum of TSC1 (SPN 4207), with a "
        "counter from 0 to 7; j1939: the 4-bit checksum of XBR and other J1939 messages.",
    )
    data_id: Annotated[DataId, PlainValidator(_data_id), WithJsonSchema(_DATA_ID_SCHEMA)] | None = Field(
        None,
        description="The message's data ID: a number up to 0xFFFF, or a list of 16 numbers for e2e-2. It is "
        "optional for sae-j1850, where its bytes are appended to the data for the checksum.",
    )
    data_id_mode: Literal["both", "alternating", "low", "nibble"] = Field(
        "both", description="For e2e-1: which bytes of the data ID are included in the checksum."
    )

    priority: int | None = Field(
        None,
        ge=0,
        le=7,
        description="J1939: priority with which the gateway sends the message; 0 is the highest. Default: "
        "the priority in the database, or 6.",
    )

    @property
    def is_outgoing(self) -> bool:
        """Whether the keys declare the content or the period of a message that the gateway sends."""
        return bool(self.initial) or (self.length, self.data, self.every_ns) != (None, None, None)

    def problems(self) -> Iterable[Problem]:
        if self.data is not None and self.length is not None and len(self.data) != self.length:
            yield Problem(
                ("data",), f"data with a length of {len(self.data)}", f"{self.length}, as in length"
            )
        if self.checksum is None:
            for key in ("profile", "data_id", "data_id_mode"):
                if key in self.model_fields_set:
                    yield Problem((key,), f"{key} without checksum", "a checksum signal")
        elif self.profile.startswith("j1939"):
            if self.data_id is not None:
                yield Problem(("data_id",), f"data_id with {self.profile}", "no data_id")
        elif self.profile != "sae-j1850" and (self.data_id is None or self.counter is None):
            yield Problem(("profile",), f"{self.profile} without counter and data_id", "both keys")
        elif isinstance(self.data_id, tuple) is not (self.profile == "e2e-2") and self.data_id is not None:
            expected = f"a list of {DATA_IDS} numbers" if self.profile == "e2e-2" else "one number"
            yield Problem(("data_id",), f"{'a list' if self.profile != 'e2e-2' else 'one number'}", expected)
        if "data_id_mode" in self.model_fields_set and self.profile != "e2e-1":
            yield Problem(("data_id_mode",), f"data_id_mode with {self.profile}", "profile: e2e-1")


class SignalTagKeys(Model):
    """Additional keys of a tag that reads a CAN signal."""

    invalid: list[int] = Field(
        default_factory=list,
        max_length=32,
        description="Raw values that mean the device has no valid value: `[1022, 1023]`. Values that the "
        "standard or the database's value table already reserve need not be listed. An empty list is the "
        "same as `reserved: false`.",
    )
    reserved: bool = Field(
        True,
        description="Whether raw values reserved by J1939 or the database's value table make the tag bad. If "
        "false, only those in `invalid` do; use this for modes, counters and masks.",
    )
    on_change: bool = Field(
        False,
        description="The message is sent only when a value changes. It is never reported missing, even if "
        "its frames have been arriving regularly.",
    )

    @property
    def has_reserved(self) -> bool:
        """Whether the raw values reserved by the standard and the value table apply to this tag."""
        return self.reserved and (bool(self.invalid) or "invalid" not in self.model_fields_set)


class SignalKeys(Model):
    """Additional keys of a device on a CAN bus."""

    messages: dict[Text, MessageKeys] = Field(
        default_factory=dict,
        description="Messages that the gateway sends, or that have a counter or checksum, keyed by database "
        "name, identifier or PGN (`pgn:0`): `{ACC_06: {counter: ACC_06_BZ, checksum: ACC_06_CRC}}`.",
    )

    def message_problems(self) -> Iterable[Problem]:
        """Yield the configuration errors in `messages`."""
        for name, message in self.messages.items():
            for problem in message.problems():
                yield Problem(("messages", name, *problem.path), problem.found, problem.expected)
