"""The timing of responses to commands that are sent over HTTP."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from gateway.api.http_commands import FORBIDDEN_AUDITED_MAX, RESULT_TIMEOUT_S, WAITING_MAX, HttpCommands
from gateway.core.command import CommandResult, Outcome
from gateway.pipeline.commands.callers import Callers, ParsedRequest
from gateway.pipeline.translate.commands.command import ParsedCommand
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

COMMAND = ParsedCommand(device="d", tag="t", value=1, id="a", issued_ns=None, ttl_ns=None, reply_topic=None)
ACCEPTED = CommandResult(id="a", outcome=Outcome.ACCEPTED)
VERIFIED = CommandResult(id="a", outcome=Outcome.VERIFIED)


class _Callers(Callers):
    def parse_request(self, *_: object) -> ParsedRequest:
        return ParsedRequest(COMMAND)


class _Service:
    """A fake command service with a slow device."""

    def __init__(self, accepts_after_s: float, ends_after_s: float) -> None:
        self.callers = _Callers({}, ())
        self.times = accepts_after_s, ends_after_s
        self.written = self.unwritten = 0

    async def refuse(self, *_: object, **__: object) -> None:
        self.written += 1

    def flooded(self) -> None:
        self.unwritten += 1

    async def execute(
        self, command: object, *, on_progress: Callable[[CommandResult], None], **_: object
    ) -> CommandResult:
        accepts_s, ends_s = self.times
        await asyncio.sleep(accepts_s)
        on_progress(ACCEPTED)
        await asyncio.sleep(ends_s - accepts_s)
        return VERIFIED


class _Clock:
    now_ns = 0

    def wall_ns(self) -> int:
        return 0

    def monotonic_ns(self) -> int:
        return self.now_ns


def send_commands(count: int, *, accepts_s: float, ends_s: float) -> list[tuple[float, int | None, Outcome]]:
    """Send `count` concurrent commands and return the delay, status code and outcome of each response."""
    results: list[tuple[float, int | None, Outcome]] = []

    async def main() -> None:
        loop, tasks = asyncio.get_running_loop(), []
        began_s = loop.time()
        requests = HttpCommands(
            _Service(accepts_s, ends_s),
            clock=_Clock(),
            launch=lambda _name, work: tasks.append(asyncio.create_task(work)),
        )

        def done(code: int | None, result: CommandResult) -> None:
            results.append((round(loop.time() - began_s, 3), code, result.outcome))

        for _ in range(count):
            requests.execute("hmi", "d/t", b"1", done=done)
        await asyncio.gather(*tasks)

    run(main())
    return results


def test_response_waits_for_the_result() -> None:
    assert send_commands(1, accepts_s=1, ends_s=3) == [(3, None, Outcome.VERIFIED)]


def test_slow_command_gets_one_202_response() -> None:
    assert send_commands(1, accepts_s=1, ends_s=100) == [(RESULT_TIMEOUT_S, 202, Outcome.ACCEPTED)]


def test_no_response_before_the_command_is_on_disk() -> None:
    assert send_commands(1, accepts_s=50, ends_s=100) == [(50, 202, Outcome.ACCEPTED)]


@reaches("gateway.api.http_commands.WAITING_MAX")
def test_waiting_requests_are_limited() -> None:
    results = send_commands(WAITING_MAX + 2, accepts_s=1, ends_s=3)
    assert results[:2] == [(1, 202, Outcome.ACCEPTED)] * 2
    assert results[2:] == [(3, None, Outcome.VERIFIED)] * WAITING_MAX


@reaches("gateway.api.http_commands.FORBIDDEN_AUDITED_MAX")
def test_unauthenticated_flood_causes_limited_disk_writes() -> None:
    service, clock, responded = _Service(0, 0), _Clock(), []

    async def main() -> None:
        tasks: list[asyncio.Task[None]] = []
        requests = HttpCommands(
            service, clock=clock, launch=lambda _name, work: tasks.append(asyncio.create_task(work))
        )
        for _ in range(2):
            clock.now_ns += 61 * 10**9
            for _ in range(FORBIDDEN_AUDITED_MAX + 5):
                requests.audit_unauthorised("d/t", "10.0.0.5", done=lambda: responded.append(1))
        await asyncio.gather(*tasks)

    run(main())
    assert (service.written, service.unwritten) == (2 * FORBIDDEN_AUDITED_MAX, 10)
    assert len(responded) == 2 * FORBIDDEN_AUDITED_MAX + 10
