"""Two gateways that read one device and share its shadow in a cluster do not trigger each other endlessly."""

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


def hear(receiver: Shadow, sender: Shadow) -> None:
    """Pass the sender's whole state to the receiver, as the cluster's store does."""
    update = decode(encode_news(sender.side.everything()))
    assert isinstance(update, News)
    receiver.hear(update)


def test_different_readings_of_one_device_cause_no_update_loop() -> None:
    first, second = shadow("gw-1/a"), shadow("gw-2/b")
    first.read("sp", 50.1, GOOD)
    second.read("sp", 50.2, GOOD)
    now_ms, writes = 1_000, 0
    for _ in range(10):
        now_ms += 100
        writes += first.tell({}, now_ms) + second.tell({}, now_ms)
        hear(first, second)
        hear(second, first)
    assert writes == 2
    reported = {gateway.side.replica.changes("reported/sp")[-1].value for gateway in (first, second)}
    assert len(reported) == 1


def test_desired_value_propagates_to_the_other_gateway() -> None:
    first, second = shadow("gw-1/a"), shadow("gw-2/b")
    first.want("sp", 70, 1_000)
    hear(second, first)
    desired = second.wanted_now("sp")
    assert desired is not None
    assert desired.value == 70
    second.want("sp", None, 2_000)
    hear(first, second)
    assert first.wanted_now("sp") is None
