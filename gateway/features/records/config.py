"""The `records` configuration section, and its validated form."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal, TypeAlias

import msgspec
from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Patterns
from gateway.config.model import Model, Name
from gateway.config.values import Duration, Text
from gateway.core.errors import Problem

# Limit (Records): Tags in one triggered record.
# Beyond: `gateway check` rejects the configuration.
TAGS_MAX: Final = 1000
# Limit (Records): Triggered records in one configuration.
# Beyond: `gateway check` rejects the configuration.
RECORDS_MAX: Final = 1000

TriggerKind: TypeAlias = Literal["rise", "change", "message"]
_VERBS: Final = {"rise": "rises", "change": "changes", "message": "arrives"}


class Record(Model):
    """A set of tags that is read and published as one record when a trigger fires."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Triggered record",
        common=("name", "trigger", "on", "match", "acknowledge"),
        labels={
            "on": "Fires on",
            "match": "Tags to read",
            "latest": "Tags to add without a read",
            "acknowledge": "Acknowledgement tag",
            "failure": "Failure tag",
        },
        examples={
            "name": "cycle",
            "trigger": "press/done",
            "match": "press/force",
            "acknowledge": "press/ack",
        },
    )

    name: Name = Field(description="Name of the record. Rules match it like a device: `cycle/*`.")
    trigger: Text = Field(description="The tag that starts a record, as device/tag.")
    on: TriggerKind = Field(
        "rise",
        description="rise: the trigger goes from false or 0 to another value; change: it gets any new value; "
        "message: it arrives in a message or line, even with the same value.",
    )
    match: Patterns = Field(description="Patterns of device/tag: the tags that are read after the trigger.")
    latest: Patterns | None = Field(
        None,
        description="Patterns of device/tag: tags that are added with their last known value and quality, "
        "without a read.",
    )
    rename: dict[Text, Name] = Field(
        default_factory=dict,
        description="Names in the record, by device/tag: `{oven/temp: oven_temp}`. Default: the tag's name.",
    )
    acknowledge: Text | None = Field(
        None,
        description="A writable tag, as device/tag, that confirms that the record is on disk. With `rise` it "
        "is set, and cleared when the trigger falls. With `change` it receives the trigger's value.",
    )
    failure: Text | None = Field(
        None,
        description="With `acknowledge`: a writable tag, as device/tag, that is set if the record has an "
        "invalid value, or cannot be read or stored within `timeout`.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "10m")] = Field(
        "5s",
        validate_default=True,
        alias="timeout",
        description="Maximum wait for the next response while the tags are read. If you set it for a record "
        "without `acknowledge`, it limits the whole read.",
    )

    def problems(self) -> Iterable[Problem]:
        if self.failure is not None and self.acknowledge is None:
            yield Problem(("failure",), "failure without acknowledge", "both tags of the handshake")
        elif self.failure is not None and self.failure in {self.trigger, self.acknowledge}:
            yield Problem(("failure",), f"{self.failure}, which is part of the handshake", "a separate tag")
        if self.acknowledge == self.trigger:
            expected = (
                "a separate tag: if the device set the trigger again between two scans, it would be lost"
            )
            yield Problem(("acknowledge",), "the trigger as its own acknowledgement", expected)
        elif self.acknowledge is not None and self.on == "message":
            expected = "on: rise or on: change: it could not show which of two equal messages is stored"
            yield Problem(("acknowledge",), "an acknowledgement with on: message", expected)


class RecordField(msgspec.Struct, frozen=True, kw_only=True):
    """One tag of a record."""

    name: str  # in the record
    source: str  # device/tag
    is_read: bool  # False for a tag of `latest`


class RecordSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A validated record with its patterns expanded."""

    name: str
    trigger: str
    on: TriggerKind
    fields: tuple[RecordField, ...]
    acknowledge: str  # "" without one
    failure: str = ""
    timeout_ns: int
    limits_whole_read: bool = False  # otherwise `timeout_ns` starts again with each response

    @property
    def is_on_rise(self) -> bool:
        """Whether the trigger's level is a boolean, of which only a rise fires."""
        return self.on == "rise"

    @property
    def verb(self) -> str:
        """The verb for the event that fires the trigger, such as "rises"."""
        return _VERBS[self.on]

    @property
    def condition(self) -> str:
        """A description of when the trigger fires."""
        return f"when {self.trigger} {self.verb}"


class RecordsSpec(msgspec.Struct, frozen=True):
    """The records of a site."""

    records: tuple[RecordSpec, ...]
