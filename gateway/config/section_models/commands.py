"""Models of the rules in the section `commands`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from gateway.config.form_hints import FormHints
from gateway.config.keys.publish import Binary, Patterns
from gateway.config.model import Model, Name, TopicText, defaults
from gateway.config.parsing.scalars import format_value
from gateway.config.values import DURATION_SCHEMA, Text, duration_ns, fault
from gateway.core.errors import Problem
from gateway.core.matching.command_topics import REQUEST, is_direct_method, is_one_topic, one_topic_problems


def _ttl_ns(value: object) -> int:
    """Return the nanoseconds of `ttl`, or 0 for `never`."""
    if value == "never":
        return 0
    if not duration_ns("100ms") <= (ttl_ns := duration_ns(value)) <= duration_ns("1h"):
        raise fault(format_value(value), "a duration from 100ms to 1h, or never")
    return ttl_ns


TimeToLive = Annotated[
    int, PlainValidator(_ttl_ns), WithJsonSchema({"anyOf": [dict(DURATION_SCHEMA), {"enum": ["never"]}]})
]


class CommandPolicy(Model):
    """Policy that determines which commands are rejected."""

    ttl_ns: TimeToLive | None = Field(
        None,
        alias="ttl",
        description="Maximum age of a command. Commands whose age is unknown are rejected. Default: a "
        "command expires only if a stalled connection to the broker may have held it for more than 10 s. "
        "never: it is executed even then.",
    )
    age_proof: Literal["issue_time", "live_delivery"] = Field(
        "issue_time",
        description="How a command's age is established if there is a ttl. issue_time: from its t field, "
        "while the gateway's clock is synchronised; live_delivery: also from an MQTT 5 message expiry that "
        "does not exceed the ttl.",
    )
    offline: Literal["reject"] = Field(
        "reject", description="Commands to an offline device are rejected, never stored."
    )
    dedupe: Literal["id", "none"] = Field(
        "id",
        description="id: a command with a previously seen id receives the earlier response and is not "
        "executed again.",
    )


class Commands(Model):
    """A command rule: the topics for commands and for their responses."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("uplink", "match", "topic", "reply"),
        refers={"uplink": ("uplink",)},
        examples={"topic": "{gateway}/{device}/{tag}/set", "reply": "{gateway}/{device}/{tag}/ack"},
        groups={
            "Filter and names": ("where", "rename"),
            "Message content": ("format", "binary", "method"),
            "Acceptance": ("qos", "when", "rule"),
        },
        shown_if={"binary": ("format", "raw")},
    )

    match: Patterns = Field(
        ("*/*",), description="Patterns of device/tag. The matching writable tags accept commands."
    )
    where: dict[str, Patterns] = Field(
        default_factory=dict, description="Attributes that the tags must have, as in `publish`."
    )
    rename: dict[str, dict[str, TopicText]] = Field(
        default_factory=dict, description="Names to use in the topics, as in `publish`."
    )
    uplink: Name = Field(description="Name of the uplink.")
    topic: Text = Field(
        "",
        min_length=1,
        description="Topic of the commands, with {device} and {tag}. Without both, the payload names the "
        "device and the tag. Required, except for Sparkplug, which has its own topics.",
    )
    method: Text | None = Field(
        None,
        min_length=1,
        max_length=128,
        description="For one topic for all tags: the payload is a call of this method, with the command in "
        "`params`, as in ThingsBoard's RPC. Default: the payload is the command.",
    )
    reply: Text | None = Field(
        None, min_length=1, description="Topic of the responses, which are JSON. Default: no responses."
    )
    format: Literal["json", "msgpack", "cbor", "senml", "senml-cbor", "raw"] = Field(
        "json",
        description="json, msgpack, cbor: a value, or an object with v, id, t, ttl; senml, senml-cbor: "
        "one record; raw: only the value.",
    )
    binary: Binary | None = Field(None, description="For raw: numbers as bytes, as in `publish`.")
    qos: Literal[0, 1] = Field(
        1, description="MQTT quality of service of the subscription and of the responses."
    )
    when: Literal["always", "leading"] = Field(
        "always",
        description="leading: if several gateways of a cluster receive these commands, only the leader "
        "executes them and responds.",
    )
    rule: CommandPolicy = Field(
        default_factory=defaults(CommandPolicy), description="Which commands are rejected."
    )

    @property
    def has_one_topic(self) -> bool:
        """Whether the topic serves all tags, so that the payload names the device and the tag."""
        return is_one_topic(self.topic)

    @property
    def responds_once(self) -> bool:
        """Whether the sender takes the first response for the result, so that it gets only the final one."""
        is_call = self.method is not None or REQUEST in self.topic or is_direct_method(self.topic)
        return self.has_one_topic and is_call

    def problems(self) -> Iterable[Problem]:
        if self.binary is not None and self.format != "raw":
            yield Problem(("binary",), f"binary with format: {self.format}", "format: raw, or no binary")
        if self.has_one_topic:
            reply, method = self.reply or "", self.method or ""
            yield from one_topic_problems(self.topic, reply, form=self.format, method=method)
            return
        if self.method is not None and self.topic:
            yield Problem(
                ("method",), "method with a topic for each tag", "a topic without {device} and {tag}"
            )
        for key in ("topic", "reply"):
            text = getattr(self, key)
            missing = [name for name in ("{device}", "{tag}") if text and name not in text]
            if missing:
                yield Problem(
                    (key,),
                    f"a topic without {' and '.join(missing)}",
                    "a topic that contains {device} and {tag}",
                )
