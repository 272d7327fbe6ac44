"""The message about a full listener or table is accurate during and after a flood."""

import pytest

from gateway.core.health.components import ListenerLoad
from gateway.core.health.fullness import TURNED_AWAY_NS, Fullness, ServerLoad, TableLoad


@pytest.mark.parametrize(
    ("connections", "text"),
    [
        (64, "the listener is full and is rejecting connections (64 of 64 connections)"),
        (
            191,
            "the listener is full and is rejecting connections (191 connections, 127 over the limit of 64)",
        ),
        (
            0,
            (
                "the listener was full, in total or for one client, and rejected connections"
                " in the last 30 s (now 0 of 64 connections)"
            ),
        ),
    ],
)
def test_the_text_matches_the_current_count(connections: int, text: str) -> None:
    fullness, load = Fullness(), ListenerLoad(connections=connections, limit=64, turned_away=5)
    fullness.observe(load, 0)
    assert fullness.reason(load, 1) == text


def test_a_table_recovers_after_its_last_rejection() -> None:
    watches = TableLoad(name="watch table", unit="watches", used=3, limit=2000, turned_away=1)
    fullness, load = Fullness(), ServerLoad(connections=1, limit=64, tables=(watches,))
    fullness.observe(load, 0)
    assert fullness.reason(load, TURNED_AWAY_NS - 1).startswith("the watch table was full")
    fullness.observe(load, TURNED_AWAY_NS)
    assert fullness.reason(load, TURNED_AWAY_NS) == ""
