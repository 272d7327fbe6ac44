"""The console's cache of all tags, and the updates that it sends to browsers."""

from __future__ import annotations

import re

import msgspec

from gateway.api.management.tags.recent_values import SAMPLE_INTERVAL_MS
from gateway.api.management.tags.tag_image import TagImage
from gateway.api.management.wire import Catalogue, ChangedGroup, Changes, GroupInfo, TagInfo
from gateway.console.live import LiveTabs
from gateway.console.page_list import all_parts
from gateway.console.tag_list import TagQuery, find_tags
from gateway.core.quality import BAD, COMM_LOST, REASON_NAMES

NOW_MS = 1_798_000_000_000


def make_image(*groups: GroupInfo) -> TagImage:
    image = TagImage()
    image.set_catalogue(
        Catalogue(number=7, gateway="gw", site="hall", version="1", time_zone="Europe/Berlin", groups=groups)
    )
    return image


def group(device: str, count: int, every_s: float | None = 1.0) -> GroupInfo:
    return GroupInfo(
        device=device,
        link="plc",
        every_s=every_s,
        tags=tuple(TagInfo(name=f"t{index}") for index in range(count)),
    )


def apply_changes(image: TagImage, now_ms: int, *groups: ChangedGroup) -> None:
    image.apply(Changes(7, now_ms, True, list(groups)))


def test_a_changed_tag_costs_a_browser_24_bytes_at_most() -> None:
    image = make_image(*(group(f"device-{number}", 100) for number in range(100)))
    values = [56.78900146484375 + column for column in range(100)]  # float32 values, as devices report them
    times = [NOW_MS - 250] * 100
    for now_ms in (NOW_MS, NOW_MS + 1000):
        changed = [ChangedGroup(number, now_ms, None, values, 0, times) for number in range(100)]
        apply_changes(image, now_ms, *changed)
    message = LiveTabs(image)._message(image.change - 1, None)
    decoded = msgspec.json.decode(message)
    assert len(decoded["v"]) == 2 * 10_000
    assert decoded["v"][1] == 56.789
    assert len(message) / 10_000 <= 24


def test_only_changes_since_last_update_are_sent() -> None:
    image = make_image(group("pump", 3))
    apply_changes(image, NOW_MS, ChangedGroup(0, NOW_MS, None, [1, 2, 3], 0))
    seen = image.change
    apply_changes(image, NOW_MS + 1000, ChangedGroup(0, NOW_MS + 1000, [1], [5], BAD | COMM_LOST))
    assert image.since(seen, None) == ([1, 5], [1, BAD | COMM_LOST], [])
    assert image.since(seen, frozenset({0})) == ([], [], [])
    assert image.since(0, frozenset({0, 1}))[0] == [0, 1, 1, 5]


def test_silent_group_is_reported_once_and_again_when_it_resumes() -> None:
    image = make_image(group("pump", 1), group("fan", 1))
    apply_changes(image, NOW_MS, *(ChangedGroup(number, NOW_MS, None, [1], 0) for number in range(2)))
    first = image.change
    apply_changes(image, NOW_MS + 5000, ChangedGroup(1, NOW_MS + 5000, [], [], 0))
    while_silent = image.change
    assert image.stale_groups(first, None) == [0, 5000]
    apply_changes(image, NOW_MS + 6000, ChangedGroup(1, NOW_MS + 6000, [], [], 0))
    assert image.stale_groups(while_silent, None) == []  # the browser keeps counting on its own
    assert image.stale_groups(0, None) == [0, 6000]  # a browser that has just connected
    before = image.change
    apply_changes(image, NOW_MS + 7000, ChangedGroup(0, NOW_MS + 7000, [], [], 0))
    assert image.stale_groups(before, None) == [0, 0]


def test_lists_are_filtered_and_sorted_worst_first() -> None:
    image = make_image(group("pump", 3), group("fan", 2))
    apply_changes(image, NOW_MS, ChangedGroup(0, NOW_MS, None, [1, 2, None], [0, 0, BAD | COMM_LOST]))
    apply_changes(image, NOW_MS, ChangedGroup(1, NOW_MS, None, [1, 2], 0))

    def names(**query: object) -> list[str]:
        return [row.name for row in find_tags(image, TagQuery(**query)).rows]

    assert names(find="PUMP t1") == ["pump/t1"]
    assert names(only="faults") == ["pump/t2"]
    assert names(sort="quality")[0] == "pump/t2"
    assert names(device="fan", first=1) == ["fan/t1"]


def test_sparklines_have_gap_where_no_values_were_received() -> None:
    image = make_image(group("pump", 1))
    for now_ms, value in (
        (NOW_MS, 1.5),
        (NOW_MS + SAMPLE_INTERVAL_MS, 2.5),
        (NOW_MS + 4 * SAMPLE_INTERVAL_MS, 3.5),
    ):
        apply_changes(image, now_ms, ChangedGroup(0, now_ms, None, [value], 0))
    assert image.recent.samples_of(0) == "1.5,2.5,,,3.5"


def test_pages_know_every_quality_reason() -> None:
    match = re.search(
        r"REASONS = \[(.*?)\]", (all_parts().packages[0] / "static/texts.js").read_text(), re.DOTALL
    )
    assert match is not None
    assert re.findall(r'"([\w-]+)"|null', match[1]) == [REASON_NAMES.get(1 << bit, "") for bit in range(19)]
