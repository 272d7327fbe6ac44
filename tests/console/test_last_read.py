"""The time of the last read of an unsolicited value is its arrival, not its source timestamp."""

from types import SimpleNamespace

import msgspec

from gateway.api.management.tags.live import LiveChanges
from gateway.api.management.tags.tag_image import TagImage
from gateway.api.management.wire import Catalogue, Changes, GroupInfo, TagInfo
from gateway.console.live import LiveTabs
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import GOOD, STALE, UNCERTAIN
from gateway.pipeline.flow.values.image import Image


def test_browsers_get_the_arrival_of_each_unsolicited_value():
    layout = Layout(
        device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.INT) for tag in "ab"]
    )
    image, cache = Image([layout]), TagImage()
    clock = SimpleNamespace(monotonic_ns=lambda: 0, is_synchronised=lambda: True)
    live = LiveChanges(lambda: image, clock=clock)
    live.set_groups([layout], {}, version="1")
    group = GroupInfo(device="d", tags=(TagInfo(name="a"), TagInfo(name="b")))
    cache.set_catalogue(
        Catalogue(number=1, gateway="g", site="", version="1", time_zone="UTC", groups=(group,))
    )

    def ages(since):
        message = msgspec.json.decode(LiveTabs(cache)._message(since, None))
        return message.get("s"), message.get("e")

    def receive(column, *, source_s, now_s):
        clock.wall_ns = lambda: now_s * NS_PER_S
        times = {"received_ns": now_s * NS_PER_S, "source_time_ns": source_s * NS_PER_S}
        image.update(Batch(layout=layout, columns=(column,), values=(5,), **times))
        cache.apply(msgspec.msgpack.decode(msgspec.msgpack.encode(live.changes()), type=Changes))
        return ages(cache.change - 1)

    assert receive(0, source_s=460, now_s=1000) == ([0, 540_000], [0, 0])  # steady for nine minutes
    assert receive(1, source_s=1010, now_s=1010) == ([1, 0], None)
    assert receive(1, source_s=1010, now_s=1030) == (None, [1, 0])  # the same value again
    assert ages(0)[1] == [0, 30_000, 1, 0]  # for a browser that has just connected


def test_a_polled_value_becomes_stale_without_a_further_read():
    layout = Layout(device="d", scan="fast", points=[Point(device="d", tag="a", type=ValueType.INT)])
    image = Image([layout])
    clock = SimpleNamespace(wall_ns=lambda: NS_PER_S, is_synchronised=lambda: True)
    live = LiveChanges(lambda: image, clock=clock)
    live.set_groups([layout], {"fast": SimpleNamespace(every_ns=NS_PER_S)}, version="1")
    image.update(Batch(layout=layout, values=(5,), received_ns=NS_PER_S, monotonic_ns=NS_PER_S))

    def sent_at(seconds):
        clock.monotonic_ns = lambda: seconds * NS_PER_S
        [group] = live.changes().groups
        return group.values, group.quality

    assert [sent_at(1), sent_at(60)] == [([5], GOOD), ([5], UNCERTAIN | STALE)]
