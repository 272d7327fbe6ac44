"""Two ends of a topic: greetings, answers, cuts, lost disks, and greengrass shadow-manager#98."""

from __future__ import annotations

import itertools

from gateway.core.replica import News, State
from gateway.features.shadows.messages import decode, encode_news
from gateway.features.shadows.other_side import OtherSide, SavedSide

_numbers = itertools.count(1)


def end(name: str, saved: SavedSide | None = None) -> OtherSide:
    return OtherSide(saved or SavedSide(State(site=name)), new_site=lambda: f"{name}-{next(_numbers)}")


def talk(*ends: OtherSide, lost: int = 0) -> int:
    """Until both are silent; the first `lost` messages do not arrive. How many went."""
    count = 0
    while True:
        news = [one.next_news() for one in ends]
        if not any(news):
            return count
        for one, other, said in zip(ends, reversed(ends), news, strict=True):
            if said is not None:
                count += 1
                one.sent(said)
                if count > lost:
                    heard = decode(encode_news(said))
                    assert isinstance(heard, News)
                    other.hear(heard)
        assert count < 100


def values(one: OtherSide) -> dict[str, object]:
    return {
        path: last.value for path in one.replica if not (last := one.replica.changes(path)[-1]).is_removed
    }


def test_both_ends_agree_and_are_silent_then() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    cloud.replica.write({"desired/sp": 80}, 1_000)
    gateway.replica.write({"reported/sp": 78.5}, 1_001)
    assert talk(gateway, cloud) <= 8
    assert values(gateway) == values(cloud) == {"desired/sp": 80, "reported/sp": 78.5}
    assert gateway.next_news() is None
    assert cloud.next_news() is None


def test_only_what_is_newer_goes() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({f"reported/t{number}": number for number in range(100)}, 1_000)
    talk(gateway, cloud)
    gateway.replica.write({"reported/t7": 8}, 2_000)
    news = gateway.next_news()
    assert news is not None
    assert set(news.paths) == {"reported/t7"}


def test_what_was_lost_is_told_after_the_next_greeting() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    talk(gateway, cloud)
    gateway.replica.write({"reported/sp": 1}, 1_000)
    talk(gateway, cloud, lost=1)
    assert values(cloud) == {}
    cloud.connected()
    talk(gateway, cloud)
    assert values(cloud) == {"reported/sp": 1}


def test_many_paths_come_in_parts_and_a_cut_resumes() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    talk(gateway, cloud)
    for number in range(1_000):
        gateway.replica.write({f"reported/t{number}": number}, 1_000 + number)
    first = gateway.next_news()
    assert first is not None
    assert len(first.paths) == 200
    gateway.sent(first)
    cloud.hear(first)
    gateway.connected()  # the line was cut
    rest = gateway.next_news()
    assert rest is not None
    assert not set(rest.paths) & set(first.paths)
    assert talk(gateway, cloud) <= 4 + 5  # parts and answers, which cross: nothing goes twice
    assert len(values(cloud)) == 1_000


def test_shadow_that_is_made_again_after_it_was_deleted_stays() -> None:
    """Greengrass deleted it at once, on both sides (shadow-manager#98)."""
    gateway, cloud = end("gw/1"), end("cloud")
    cloud.replica.write({"desired/sp": 80}, 1_000)
    talk(gateway, cloud)
    cloud.replica.write({}, 2_000, removed=["desired/sp"])
    talk(gateway, cloud)
    assert values(gateway) == {}
    cloud.replica.write({"desired/sp": 60}, 3_000)
    talk(gateway, cloud)
    assert values(gateway) == values(cloud) == {"desired/sp": 60}


def test_gateway_with_a_new_disk_learns_what_is_wanted() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({"desired/sp": 70}, 1_000)
    talk(gateway, cloud)
    new = end("gw/2")
    talk(new, cloud)
    assert values(new) == {"desired/sp": 70}


def test_gateway_with_an_old_copy_of_its_disk_learns_what_it_said() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({"reported/a": 1, "desired/a": 1}, 1_000)
    talk(gateway, cloud)
    copy = gateway.saved()
    gateway.replica.write({"reported/a": 2, "desired/b": 2}, 2_000)
    talk(gateway, cloud)
    restored = end("gw/1", copy)
    restored.replica.write({"reported/c": 3}, 3_000)
    talk(restored, cloud)
    expected = {"reported/a": 2, "desired/a": 1, "desired/b": 2, "reported/c": 3}
    assert values(restored) == values(cloud) == expected
    assert restored.replica.site != "gw/1"
