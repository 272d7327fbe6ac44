"""The request and response types of `/v1/explain`."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from gateway.core.contracts.explain_steps import Step, StepValue

PATH: Final = "/v1/explain"
KEYS: Final = ("tag", "raw", "value", "write")


class Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The message that a publish rule produces for the value."""

    uplink: str
    topic: str
    payload: str  # as text, or in hexadecimal if it is binary
    format: str
    qos: int = 0
    is_batched: bool = False  # sent in a batch that the receiver confirms; `qos` does not apply
    retain: bool = False
    report: str = ""  # whether it is sent now, and when it is sent again


class Explanation(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The trace of one value, from the device to the messages or from a command to the device."""

    tag: str  # device/tag
    way: Literal["read", "write"]
    source: Literal["live", "given"]  # the gateway's current value, or one given in the request
    value: StepValue = None  # in engineering units; for a command, the requested value
    text: str | None = None  # the label of an enumerated value
    unit: str = ""
    description: str = ""
    quality: str = ""
    age_s: float | None = None  # time since it was read
    steps: tuple[Step, ...] = ()
    messages: tuple[Message, ...] = ()
    topics: tuple[str, ...] = ()  # for a command: the topics that accept it
    refused: str = ""  # for a command: why it would be rejected


class ExplainRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to explain a tag, with at most one of `raw`, `value` and `write`."""

    tag: str
    raw: str | None = None
    value: str | None = None
    write: str | None = None


def validate_request(request: ExplainRequest) -> ExplainRequest:
    """Return the request unchanged.

    Raises `ValueError` if it sets more than one of `raw`, `value` and `write`.
    """
    options = [name for name in KEYS[1:] if getattr(request, name) is not None]
    if len(options) > 1:
        raise ValueError(f"found {' and '.join(options)}, expected one of them")
    return request
