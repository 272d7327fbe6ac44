"""Validates command rules that have one topic for all tags."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from gateway.core.errors import Problem

DIRECT_METHODS: Final = "$iothub/methods/POST/"
"""The start of the topics on which Azure IoT Hub delivers direct methods. The method's name follows."""
REQUEST: Final = "{request}"
"""The placeholder for a topic level that the sender chooses, and that the response's topic repeats."""


def is_one_topic(topic: str) -> bool:
    """Return whether a command topic serves all tags, so that the payload names the device and tag."""
    return bool(topic) and "{device}" not in topic and "{tag}" not in topic


def is_direct_method(topic: str) -> bool:
    """Return whether a command topic names a direct method."""
    return topic.startswith(DIRECT_METHODS) and is_one_topic(topic)


def request_pattern(topic: str) -> re.Pattern[str]:
    """Return a regular expression for a topic, with the group `request` if the topic has that placeholder."""
    return re.compile(re.escape(topic).replace(re.escape(REQUEST), "(?P<request>[^/]+)", 1))


def one_topic_problems(topic: str, reply: str, *, form: str, method: str) -> Iterator[Problem]:
    """Yield the problems of a rule whose topic serves all tags."""
    if topic.startswith("$iothub/"):
        if not re.fullmatch(re.escape(DIRECT_METHODS) + r"[^/{}?]+", topic):
            yield Problem(("topic",), f"the topic '{topic}'", f"{DIRECT_METHODS}NAME, with a method's name")
        for key, value in (("reply", reply), ("method", method)):
            if value:
                yield Problem((key,), f"{key} with a direct method", f"no {key}: Azure IoT Hub defines it")
        if form != "json":
            yield Problem(("format",), f"{form} with a direct method", "json")
        return
    if form not in {"json", "msgpack", "cbor"}:
        expected = "json, msgpack or cbor, or a topic that contains {device} and {tag}"
        yield Problem(("format",), f"{form}, which cannot name the device and the tag", expected)
    if REQUEST in topic and (topic.count(REQUEST) > 1 or REQUEST not in topic.split("/")):
        yield Problem(("topic",), f"the topic '{topic}'", "{request} once, as a whole level")
    elif REQUEST in reply and REQUEST not in topic:
        yield Problem(("reply",), "{request}, which the topic does not have", "{request} in both or neither")
    elif request_pattern(topic).fullmatch(reply):
        yield Problem(("reply",), f"'{reply}', which is also a command topic", "another topic")
