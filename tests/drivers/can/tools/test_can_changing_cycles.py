"""Healthy senders stay good when they slow down, send pages unevenly, or send on events."""

import random

import pytest

from drivers.can.tools.import_database import read_messages
from tests.drivers.can.driver_rig import pump, send
from tests.drivers.can.signals_rig import Rig

HEAD = 'VERSION ""\nBU_: B\nBO_ 256 M: 8 B\n'
CYCLE = 'BA_DEF_ BO_ "GenMsgCycleTime" INT 0 10000;\nBA_ "GenMsgCycleTime" BO_ 256 100;\n'


def signal(name, mark="", start=8):
    return f' SG_ {name} {mark} : {start}|8@1+ (1,0) [0|0] "" B\n'


def device(folder, database):
    return Rig(folder, "devices: {unit: {link: bus, tags: {x: {at: M.X}}}}", database)


@pytest.mark.parametrize("counts", [False, True])
@pytest.mark.parametrize("period_ms", [(4000, 4000), (6000, 6000), (30_000, 30_000), (6000, 9000)])
def test_a_slower_cycle_is_learned(tmp_path, period_ms, counts):
    rig, dice = pump(tmp_path), random.Random(1)
    send(rig, 30, 100)
    for number in range(20):
        rig.receive(0x101, f"07{number * counts:02x}")
        rig.pass_ms(dice.randint(*period_ms))
        assert number < 8 or rig.reading("speed") == (7, "good")
    rig.pass_ms(5 * period_ms[1])
    assert rig.reading("speed")[1] != "good"


def test_one_outage_does_not_slow_the_cycle(tmp_path):
    rig = pump(tmp_path)
    send(rig, 30, 100)
    rig.pass_ms(60_000)
    send(rig, 1, 5000)
    assert rig.reading("speed") == (7, "uncertain/stale")


def multiplexed_device(folder):
    return device(folder, HEAD + signal("P", "M", 0) + signal("W", "m0") + signal("X", "m1") + CYCLE)


def send_pages(rig, pages):
    """Return the qualities that the tag had."""
    qualities = set()
    for page in pages:
        rig.receive(256, f"{page:02x}07000000000000")
        rig.pass_ms(100)
        qualities.add(rig.reading("x")[1])
    return qualities


@pytest.mark.parametrize(
    ("pages", "rounds_to_learn"),
    [([*range(1, 21)], 0), ([1] + [0] * 19, 0), ([1] + [0] * 79, 0), ([1] * 10 + [0] * 70, 3)],
)
def test_the_interval_of_a_page_is_learned(tmp_path, pages, rounds_to_learn):
    rig = multiplexed_device(tmp_path)
    send_pages(rig, pages * rounds_to_learn)
    assert send_pages(rig, pages * 8) == {"good"}
    send_pages(rig, [0] * 5 * len(pages))
    assert rig.reading("x")[1] != "good"


def test_rare_page_goes_stale_as_soon_as_its_message_stops(tmp_path):
    rig = multiplexed_device(tmp_path)
    send_pages(rig, ([1] + [0] * 79) * 3)
    rig.pass_ms(1200)
    assert rig.reading("x") == (7, "uncertain/stale")


def test_one_outage_does_not_slow_a_page(tmp_path):
    rig = multiplexed_device(tmp_path)
    send_pages(rig, [0, 1] * 20 + [0] * 300 + [0, 1] * 5 + [0] * 50)
    assert rig.reading("x") == (7, "uncertain/stale")


@pytest.mark.parametrize(
    ("send_type", "is_event"),
    [
        ("Event", True), ("spontaneous", True), ("IfActive", True), ("cyclicIfActive", True),
        ("Cyclic", False), ("CyclicAndEvent", False), ("NoMsgSendType", False),
    ],
)  # fmt: skip
def test_cycle_time_of_event_driven_message_is_ignored(tmp_path, send_type, is_event):
    attribute = f'BA_DEF_ BO_ "GenMsgSendType" ENUM "{send_type}";\nBA_ "GenMsgSendType" BO_ 256 0;\n'
    database = HEAD + signal("X") + CYCLE + attribute
    rig = device(tmp_path, database)
    rig.receive(256, "00" * 8)
    rig.pass_ms(6000)
    assert rig.reading("x")[1] == ("good" if is_event else "bad/stale")
    draft = read_messages(database.encode(), "m.dbc", kind="dbc")
    assert ("cycle" not in draft.templates["B"].tags["X"].keys) is is_event
    assert any(send_type in remark.text for remark in draft.remarks) is is_event


def test_nested_multiplexer_choice_is_marked_as_guessed():
    database = HEAD + signal("P", "M", 0) + signal("Q", "m1M") + signal("X", "m2", 16)
    tags = read_messages(database.encode(), "m.dbc", kind="dbc").templates["B"].tags
    assert [tag.guessed for tag in tags.values()] == [(), (), ("multiplexer",)]
