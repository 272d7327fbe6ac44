"""Two gateways that read the same device and share its shadow in a cluster: they do not answer each other."""

from __future__ import annotations

from gateway.core.point import Point, ValueType
from gateway.core.quality import GOOD
from gateway.core.replica import News, State
from gateway.features.shadows.messages import decode, encode_news
from gateway.features.shadows.other_side import OtherSide, SavedSide
from gateway.features.shadows.shadow import Shadow, SyncedTag

TAGS = {"sp": SyncedTag(point=Point(device="press", tag="sp", type=ValueType.FLOAT, writable=True))}


def shadow(site: str) -> Shadow:
    return Shadow("press", OtherSide(SavedSide(State(site=site)), new_site=str), TAGS)


def hear(one: Shadow, other: Shadow) -> None:
    """As over the store of the cluster: everything that the other knows."""
    news = decode(encode_news(other.side.everything()))
    assert isinstance(news, News)
    one.hear(news)


def test_different_readings_of_one_device_end_in_silence() -> None:
    one, other = shadow("gw-1/a"), shadow("gw-2/b")
    one.read("sp", 50.1, GOOD)
    other.read("sp", 50.2, GOOD)
    now_ms, writes = 1_000, 0
    for _ in range(10):
        now_ms += 100
        writes += one.tell({}, now_ms) + other.tell({}, now_ms)
        hear(one, other)
        hear(other, one)
    assert writes == 2
    reported = {each.side.replica.changes("reported/sp")[-1].value for each in (one, other)}
    assert len(reported) == 1


def test_wish_of_one_is_known_to_the_other() -> None:
    one, other = shadow("gw-1/a"), shadow("gw-2/b")
    one.want("sp", 70, 1_000)
    hear(other, one)
    found = other.wanted_now("sp")
    assert found is not None
    assert found.value == 70
    other.want("sp", None, 2_000)
    hear(one, other)
    assert one.wanted_now("sp") is None
