"""A complete map: selection by attribute, renaming, publishing and commands."""

from __future__ import annotations

import json
from typing import Any

import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.translate.commands.command import CommandSpec, ParsedCommand, RejectedCommand
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.payload import Format
from gateway.pipeline.translate.rule import RuleSpec
from gateway.pipeline.translate.translator import TranslationMap, Translator, compile_map

VALUE = (("v", "value"),)


def point(tag: str, **attributes: str) -> Point:
    return Point(device="p7", tag=tag, type=ValueType.INT, attributes=tuple(attributes.items()))


FAST = Layout(
    device="p7",
    scan="fast",
    points=[point("speed", group="drive"), point("mode"), point("trip", group="alarms", area="hall2")],
    attributes={"area": "hall1", "link": "plc"},
)
SLOW = Layout(device="p7", scan="slow", points=[point("hours")], attributes={"area": "hall1", "link": "plc"})


def translator(
    *, commands: CommandSpec | None = None, layouts: Any = (FAST, SLOW), **rule: Any
) -> Translator:
    publish = RuleSpec(**({"fields": VALUE} | rule)) if rule else None
    translation_map = TranslationMap(gateway="gw1", site="north", publish=publish, commands=commands)
    return compile_map(translation_map, layouts)


def published(compiled: Translator, *values: int) -> list[tuple[str, Any]]:
    messages = compiled.forward(Batch(layout=FAST, values=values, received_ns=0))
    return [(topic.decode(), json.loads(payload)["v"]) for topic, payload in messages]


@pytest.mark.parametrize(
    ("where", "tags"),
    [
        ({"group": ("alarms",)}, {"trip"}),
        ({"group": ("*",)}, {"speed", "trip"}),
        ({"group": ("!alarms",)}, {"speed", "mode"}),  # includes tags without a group
        ({"group": ("*", "!al*")}, {"speed"}),
        ({"area": ("hall1",)}, {"speed", "mode"}),  # inherited from the device, unless the tag overrides it
        ({"area": ("hall*",), "group": ("alarms", "drive")}, {"speed", "trip"}),
        ({"scan": ("slow",)}, set()),
        ({"link": ("plc",)}, {"speed", "mode", "trip"}),
    ],
)
def test_points_are_selected_by_attribute(where: dict[str, tuple[str, ...]], tags: set[str]) -> None:
    messages = published(translator(topic="{device}/{tag}", where=tuple(where.items())), 1, 2, 3)
    assert {topic.partition("/")[2] for topic, _ in messages} == tags


def test_tag_attribute_in_a_multi_tag_topic_gives_a_message_per_value() -> None:
    compiled = translator(topic="{area}/{device}")
    assert published(compiled, 1, 2, 3) == [("hall1/p7", {"speed": 1, "mode": 2}), ("hall2/p7", {"trip": 3})]
    assert published(translator(topic="{area}/{tag}"), 1, 2, 3) == [
        ("hall1/speed", 1), ("hall1/mode", 2), ("hall2/trip", 3),
    ]  # fmt: skip


def test_attribute_that_a_tag_lacks_is_reported() -> None:
    with pytest.raises(RuleError, match=r"\{group\}, which p7/mode does not have"):
        translator(topic="{group}/{device}")


RENAMED = (
    ("tag", (("speed", "n1"), ("mode", "speed"))),
    ("device", (("p7", "Pumpe 7"),)),
    ("area", (("hall1", "H1"),)),
    ("site", (("north", "N"),)),
)


def test_renaming_applies_to_topics_and_payloads() -> None:
    compiled = translator(topic="{site}/{area}/{device}", rename=RENAMED, match=("*/speed", "*/mode"))
    assert published(compiled, 1, 2, 3) == [("N/H1/Pumpe 7", {"n1": 1, "speed": 2})]
    influx = translator(topic="{device}", rename=RENAMED, format=Format.INFLUX, match=("*/speed",))
    (message,) = influx.forward(Batch(layout=FAST, values=(1, 2, 3), received_ns=5))
    assert message == (b"Pumpe 7", rb"Pumpe\ 7 n1=1i 0")


def test_commands_use_the_renamed_names() -> None:
    commands = CommandSpec(topic="{area}/{device}/{tag}/set", reply="{device}/{tag}/ack", rename=RENAMED)
    compiled = translator(commands=commands)
    assert compiled.filters == ("+/+/+/set",)
    parsed = compiled.backward(b"H1/Pumpe 7/speed/set", b"4")
    assert isinstance(parsed, ParsedCommand)
    assert (parsed.device, parsed.tag, parsed.value, parsed.reply_topic) == (
        "p7",
        "mode",
        4,
        b"Pumpe 7/speed/ack",
    )
    rejection = compiled.backward(b"H1/Pumpe 7/mode/set", b"4")
    assert isinstance(rejection, RejectedCommand)
    assert rejection.reason == "Pumpe 7 has no tag 'mode' that accepts commands"


@pytest.mark.parametrize(
    ("tags", "fault"),
    [
        ((("speed", "mode"),), "the name 'mode' for p7/speed and for p7/mode"),
        ((("hours", "mode"),), "the name 'mode' for p7/mode and for p7/hours"),  # in another scan
    ],
)
def test_two_tags_cannot_get_one_name(tags: tuple[tuple[str, str], ...], fault: str) -> None:
    with pytest.raises(RuleError) as caught:
        translator(topic="{device}", rename=(("tag", tags),))
    assert {problem.found for problem in caught.value.problems} == {fault}
    assert caught.value.problems[0].path == ("rename", "tag", tags[0][0])
    translator(topic="{device}", rename=(("tag", tags),), match=("*/*", "!*/mode"))  # not published: no clash


def test_two_points_cannot_have_one_topic() -> None:
    other = Layout(device="p8", scan="", points=[Point(device="p8", tag="mode", type=ValueType.INT)])
    with pytest.raises(RuleError, match="'all/mode' for p7/mode and for p8/mode"):
        translator(topic="all/{tag}", layouts=(FAST, other))
    with pytest.raises(RuleError, match="'all' for p7 and for p8"):
        translator(topic="all", layouts=(FAST, other))


def test_devices_may_share_a_topic_if_the_message_names_the_device() -> None:
    other = Layout(device="p8", scan="", points=[Point(device="p8", tag="mode", type=ValueType.INT)])
    named = (("v", "value"), ("d", "device"))
    compiled = translator(topic="all", layouts=(FAST, other), fields=named)
    assert compiled.forward(Batch(layout=other, values=(1,), received_ns=0)) == [
        (b"all", b'{"v":{"mode":1},"d":"p8"}')
    ]
    translator(topic="all/{tag}", layouts=(FAST, other), fields=named)
    translator(topic="all", layouts=(FAST, other), format=Format.INFLUX)  # each has a measurement
    translator(topic="all", layouts=(FAST, other), format=Format.SENML)  # and a base name
    with pytest.raises(RuleError, match="'all' for p7 and for p8"):
        translator(topic="all", layouts=(FAST, other), format=Format.INFLUX, measurement="plant")


def test_one_way_map_does_nothing_in_the_other_direction() -> None:
    assert translator().forward(Batch(layout=FAST, values=(1, 2, 3), received_ns=0)) == []
    assert translator(topic="{device}").backward(b"\xff", b"") == RejectedCommand(
        reason="commands are not configured", target="�"
    )
    assert translator().filters == ()
