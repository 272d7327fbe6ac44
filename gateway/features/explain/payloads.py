"""The question for `/v1/explain`, and its response."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from gateway.core.way import Shown, Step

PATH: Final = "/v1/explain"
KEYS: Final = ("tag", "raw", "value", "write")


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a publish rule makes of the value."""

    uplink: str
    topic: str
    payload: str  # as it is; bytes that are no text as hexadecimal digits
    format: str
    qos: int = 0
    retain: bool = False
    report: str = ""  # whether it is sent, and when again


class Explanation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One value and its way, forward or backward."""

    tag: str  # device/tag
    way: Literal["read", "write"]
    source: Literal["live", "given"]  # as the gateway has it now, or as it was given
    value: Shown = None  # engineering units; of a command: what is asked for
    text: str | None = None  # the label of an enumerated value
    unit: str = ""
    description: str = ""
    quality: str = ""
    age_s: float | None = None  # since it was read
    steps: tuple[Step, ...] = ()
    messages: tuple[Message, ...] = ()
    topics: tuple[str, ...] = ()  # of a command: where it can be asked for
    refused: str = ""  # of a command: why it would not be carried out


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """What is to be explained; at most one of the last three."""

    tag: str
    raw: str | None = None
    value: str | None = None
    write: str | None = None


def checked(question: Question) -> Question:
    """The same. Raises ValueError where it asks for several things at once."""
    asked = [name for name in KEYS[1:] if getattr(question, name) is not None]
    if len(asked) > 1:
        raise ValueError(f"found {' and '.join(asked)}, expected one of them")
    return question
