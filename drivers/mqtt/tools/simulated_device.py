"""A simulated MQTT device: the messages that a device's configuration expects, without I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from drivers.mqtt.gateway_payload import GATEWAY
from drivers.mqtt.link_plan import DevicePlan, Feed, Target
from drivers.mqtt.observed_topics import guess_content
from gateway.core.point import Value
from gateway.kit.messages.fields import compile_tag
from gateway.kit.messages.listing import leaves
from gateway.kit.messages.paths import parse_path
from gateway.kit.messages.payloads import PayloadError, encode_payload
from gateway.kit.messages.simulated_fields import SimulatedFields
from gateway.kit.messages.templates import build_message, field_value, sample_message, sample_record
from gateway.kit.messages.values import Flagged

_NUMBER: Final = re.compile(r"-?\d+(?:\.\d+)?(?:e[-+]?\d+)?")


class SimulatedDevice:
    """The values of one device. `held` has those that a command or the user has set, by tag name."""

    def __init__(self, plan: DevicePlan, *, seed: int) -> None:
        self.plan: Final = plan
        self.held: Final[dict[str, Value]] = {}
        self._epoch = self._count = 0  # the numbers of a simulated gateway's messages
        self._fields: Final = SimulatedFields(plan.layout.points, seed=seed)

    def values(self, second: float) -> dict[str, Value]:
        """Return the value of each tag at a time since the start."""
        return self._fields.values(second) | self.held

    def messages(self, values: dict[str, Value], wall_ns: int) -> Iterator[tuple[str, bytes]]:
        """Yield the topics and payloads that report `values`. Raises ValueError if the tags conflict."""
        plan, model = self.plan, self.plan.model
        if model.format == GATEWAY:
            self._count += 1
            self._epoch = self._epoch or wall_ns // 10**9
            fields = {tag.at or name: field_value(tag, values[name]) for name, tag in plan.tags.items()}
            content = {"v": fields, "t": wall_ns // 10**6, "e": self._epoch, "n": self._count}
            yield plan.topic, encode_payload(content)
            return
        contents: dict[tuple[str, str], dict[str, Value]] = {}
        for feed in plan.feeds:  # feeds that share a topic share its message
            contents.setdefault((feed.topics[0], feed.format), {}).update({n: values[n] for n in feed.tags})
        for (topic, payload_format), part in contents.items():
            selector = plan.selector(Feed((topic,), payload_format, tuple(part)))
            yield topic, sample_message(selector, sample_record(model, plan.tags, part, wall_ns))

    def availability(self, *, is_online: bool) -> Iterator[tuple[str, bytes]]:
        """Yield each availability topic with its payload."""
        for topic, keys in self.plan.availability.items():
            state = (keys.online if is_online else keys.offline)[0]
            yield topic, encode_payload(build_message([(parse_path(keys.at or ""), state)]), "plain")

    def command(self, topic: str, payload: bytes) -> dict[str, Value]:
        """Execute a command, and return the values that it has set; none if it is not understood."""
        written: dict[str, Value] = {
            name: value
            for name, target in self.plan.targets.items()
            if target.topic == topic and (value := _commanded_value(target, payload)) is not None
        }
        self.held.update(written)
        return written


def _commanded_value(target: Target, payload: bytes) -> Value:
    """Return the value for which the driver would send this payload, or None."""
    content = _content(payload)
    fields = [leaf.value for leaf in leaves(content)]
    if isinstance(content, str):
        prefix, _, suffix = str(target.write.payload).partition("{value}")
        fields += [content.removeprefix(prefix).removesuffix(suffix), *_NUMBER.findall(content)]
    convert = compile_tag(target.tag)
    for field in (*fields, *target.write.values):
        if isinstance(value := convert(field), Flagged):
            continue
        try:
            if _content(target.payload(value)) == content:
                return value  # type: ignore[no-any-return]  # a converter returns the tag's type
        except ValueError:
            continue  # the tag does not accept this candidate
    return None


def _content(payload: bytes) -> Any:
    try:
        return guess_content(payload)[1]
    except PayloadError:
        return payload
