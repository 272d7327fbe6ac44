"""A script in a loop is held up, and nobody else."""

from __future__ import annotations

from pathlib import Path

from gateway.console.request_rate import ADDRESSES_MAX, AT_ONCE, PER_S, RequestRate
from tests.console.console_in_memory import Gateway, ask, console
from tests.virtual_time import run


def test_so_many_at_once_and_then_so_many_a_second() -> None:
    rate = RequestRate()
    assert sum(rate.takes("10.0.0.7", 100.0) for _ in range(5000)) == AT_ONCE
    assert rate.takes("10.0.0.8", 100.0)
    assert sum(rate.takes("10.0.0.7", 101.0) for _ in range(5000)) == PER_S
    for number in range(ADDRESSES_MAX + 10):
        rate.takes(f"10.1.{number // 250}.{number % 250}", 102.0)
    assert len(rate._buckets) == ADDRESSES_MAX


def test_who_asks_too_often_is_told_when_to_go_on(tmp_path: Path) -> None:
    async def main() -> None:
        app = console(tmp_path)
        Gateway().meet(app)
        codes = {(await ask(app, "GET", "/authority.pem")).code for _ in range(int(AT_ONCE))}
        assert codes == {404}
        while (said := await ask(app, "GET", "/api/v1/status")).code != 429:
            pass
        assert said.headers["content-type"] == "application/problem+json"
        assert int(said.headers["retry-after"]) > 0
        assert b"10.0.0.9" in said.body
        assert (await ask(app, "GET", "/authority.pem", client="10.0.0.10")).code == 404

    run(main())
