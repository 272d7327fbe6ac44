"""Matches topics against the topic filters of device patterns (MQTT 5.0 §4.7)."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.kit.mqtt.wire.topics import covers, has_wildcard


def subscription(topic_filter: str) -> str:
    """Return a filter without the levels after `#`, which a broker does not accept."""
    return "".join(topic_filter.partition("#")[:2])


def wildcard_levels(topic_filter: str, topic: str) -> list[str] | None:
    """Return what each wildcard of a filter matches in a topic, or None if the topic does not match.

    Literal levels may follow `#`, as in `zigbee2mqtt/#/availability`.
    """
    if suffix := topic_filter.partition("#")[2]:
        if not topic.endswith(suffix):
            return None
        topic_filter, topic = subscription(topic_filter), topic.removesuffix(suffix)
    if not covers(topic_filter, topic):
        return None
    wanted, levels = topic_filter.split("/"), topic.split("/")
    rest = ["/".join(levels[len(wanted) - 1 :])] if wanted[-1] == "#" else []
    return [level for want, level in zip(wanted, levels, strict=False) if want == "+"] + rest


def fill_wildcards(topic_filter: str, levels: Iterable[str]) -> str:
    """Return the topic that results from replacing a filter's wildcards with the first of `levels`."""
    values = iter(levels)
    filled = [next(values) if has_wildcard(level) else level for level in topic_filter.split("/")]
    if topic_filter.endswith("#") and not filled[-1]:
        filled.pop()
    return "/".join(filled)


def is_within(topic_filter: str, topic: str) -> bool:
    """Return whether a topic matches a filter or lies below a topic that does."""
    below = topic_filter if topic_filter.endswith("#") else f"{topic_filter}/#"
    return covers(below, topic)


def without_overlaps(filters: Iterable[str]) -> list[str]:
    """Return the filters that no other one covers. A broker may send a message once for each match."""
    distinct = list(dict.fromkeys(filters))
    wide = [candidate for candidate in distinct if has_wildcard(candidate)]
    return [
        candidate
        for candidate in distinct
        if not any(other != candidate and covers(other, candidate) for other in wide)
    ]
