"""Topic templates: rendering, subscription filters and parsing."""

from __future__ import annotations

import pytest

from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.topic import TopicTemplate, check_topic

NAMES = {"site": "north", "gateway": "gw1", "device": "pump-07", "tag": "sp", "link": "plc1"}


def test_a_topic_is_rendered_as_utf8() -> None:
    topic = TopicTemplate("plant/{site}/{device}-{link}/{tag}")
    assert topic.render(NAMES | {"tag": "Drück"}) == "plant/north/pump-07-plc1/Drück".encode()
    assert topic.names == ("site", "device", "link", "tag")


@pytest.mark.parametrize(
    ("template", "constants", "expected"),
    [
        ("plant/{site}/{device}/{tag}/set", ("site",), "plant/north/+/+/set"),
        ("{gateway}/{device}.{tag}/set", ("gateway",), "gw1/+/set"),
        ("{gateway}/set", ("gateway",), "gw1/set"),
    ],
)
def test_variable_levels_become_wildcards(template: str, constants: tuple[str, ...], expected: str) -> None:
    assert TopicTemplate(template).filter({name: NAMES[name] for name in constants}) == expected


def test_template_pattern_extracts_its_placeholders() -> None:
    pattern = TopicTemplate("a.c/{site}/{device}/{device}-{tag}").pattern({"site": "n+"})
    match = pattern.fullmatch("a.c/n+/p-1/p-1-sp")
    assert match
    assert match.groupdict() == {"device": "p-1", "tag": "sp"}
    assert not pattern.fullmatch("abc/n+/p-1/p-1-sp")
    assert not pattern.fullmatch("a.c/n+/p-1/p-2-sp")


@pytest.mark.parametrize(
    "text", ["", "/", "a//b", "a//", "//a", "a/+/b", "a/#", "a\0", "{tag", "tag}", "{}", "{nope}"]
)
def test_an_invalid_template_is_rejected(text: str) -> None:
    assert {problem.path for problem in check_topic(text)} == {("topic",)}
    with pytest.raises(RuleError):
        TopicTemplate(text)


@pytest.mark.parametrize("text", ["devices/{device}/messages/events/", "/plant/{device}"])
def test_a_topic_may_begin_or_end_with_a_slash(text: str) -> None:
    assert TopicTemplate(text).render(NAMES) == text.replace("{device}", "pump-07").encode()


def test_attribute_placeholder_may_span_levels() -> None:
    topic = TopicTemplate("p/{area}/{tag}", attributes=["area"])
    assert topic.render(NAMES | {"area": "hall/1"}) == b"p/hall/1/sp"
    with pytest.raises(RuleError, match="empty level"):
        topic.render(NAMES | {"area": "hall//1"})
    with pytest.raises(RuleError, match=r"\{area\}, which pump-07/sp does not have"):
        topic.render(NAMES)
