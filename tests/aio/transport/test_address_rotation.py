"""Each connection attempt uses the next address."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from gateway.aio.round_robin import RoundRobinOpener
from gateway.aio.transport.pump import Pump
from tests.support.virtual_time import run


class FakeOpener:
    def __init__(self, address: str, tried: list[str]) -> None:
        self.address = address
        self.waiting_for = f"response from {address}"
        self._tried = tried

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        self._tried.append(self.address)
        raise OSError("refused")

    def release(self) -> None:
        self._tried.append(f"{self.address} released")


def test_attempts_rotate_through_the_addresses() -> None:
    async def main() -> None:
        tried: list[str] = []
        opener = RoundRobinOpener([FakeOpener(name, tried) for name in ("a", "b")])
        assert opener.address == "a or b"
        for name in ("a", "b", "a"):
            with pytest.raises(OSError, match="refused"):
                await opener.open(lambda: pytest.fail("no pump is wanted"))
            assert opener.waiting_for == f"response from {name}"
        opener.release()
        assert tried == ["a", "b", "a", "a released", "b released"]

    run(main())
