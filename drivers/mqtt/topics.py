"""Topic templates of tags, availability and commands."""

from __future__ import annotations

import re
from typing import Final

from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

DEVICE_TOPIC: Final = "{topic}"
BASE: Final = "{base}/"
_PLACEHOLDER: Final = re.compile(r"\{(topic|device)\}")


def expand(template: str, *, topic: str, device: str) -> str:
    """Return a topic with `{topic}` and `{device}` filled in."""
    return _PLACEHOLDER.sub(lambda match: topic if match[1] == "topic" else device, template)


def is_literal(template: str) -> bool:
    """Return whether a template gives the same topic for every device."""
    return not template.startswith("./") and _PLACEHOLDER.search(template) is None


def parse_template(text: str) -> str:
    """Validate a topic template, and return it with a leading `./` replaced by `{topic}/`."""
    if "+" in text or "#" in text:
        raise fault(f"a wildcard in {format_value(text)}", "one topic, without + and #")
    if not text.isprintable():
        raise fault(f"a control character in {format_value(text)}", "a topic of printable characters")
    if re.search(r"[{}]", _PLACEHOLDER.sub("", text)):
        raise fault(f"an unknown placeholder in {format_value(text)}", "only {topic} and {device}")
    return DEVICE_TOPIC + text[1:] if text.startswith("./") else text


def parse_availability_template(text: str) -> str:
    """Validate a template as `parse_template` does, but also accept a leading `{base}/`."""
    return BASE + parse_template(text.removeprefix(BASE)) if text.startswith(BASE) else parse_template(text)


def expand_availability(template: str, *, topic: str, device: str) -> list[str]:
    """Return the topics of a template. `{base}` is each topic above the device's.

    A bridge's base topic and a device's name may both contain slashes, so the boundary is not known.
    """
    rest, levels = expand(template.removeprefix(BASE), topic=topic, device=device), topic.split("/")
    if not template.startswith(BASE):
        return [rest]
    return ["/".join([*levels[:depth], rest]) for depth in range(1, len(levels) + (levels[-1] == "#"))]
