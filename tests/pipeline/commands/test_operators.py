"""Operators' override requests end to end: command line, socket, override service, audit log,
disk and hub.
"""

from __future__ import annotations

import asyncio
import contextlib
import getpass
import json
from collections.abc import Awaitable, Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.aio.control_socket import SOCKET
from gateway.api.operators import intervention_routes, parse_override_request
from gateway.cli.operators import request_overrides, response_lines
from gateway.core.errors import GatewayError
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, BLOCKED, SUBSTITUTED, UNCERTAIN
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.commands.audit import Audit
from gateway.pipeline.commands.interventions import FILE, InterventionFile
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.views.interventions import InterventionList, OverrideRequest
from tests.api.fake_source import FakeSource
from tests.api.v1_rig import http_server
from tests.pipeline.flow.hub_rig import Rig, S, stream
from tests.support.timeouts import scaled_timeout

SUBSTITUTED_QUALITY = UNCERTAIN | SUBSTITUTED
POINTS = (
    Point(device="d", tag="t", type=ValueType.FLOAT),
    Point(device="d", tag="mode", type=ValueType.INT, writable=True, labels=((0, "off"), (1, "auto"))),
    Point(device="d", tag="raw", type=ValueType.BYTES),
)
D = Layout(device="d", scan="s", points=POINTS)
USER = getpass.getuser()


class Setup:
    """A `ManualOverrides` with a hub, an audit log and a disk."""

    def __init__(self, state: Path, *, offset_s: int = 0, is_synchronised: bool = True) -> None:
        self.state = state
        self.rig = Rig(stream("all", D), layouts=(D,))
        self.set_clock(offset_s, is_synchronised=is_synchronised)
        self.rig.put(D, 1.5, 1, b"x")
        self.audit = Audit(RealFileSystem(), state / "audit")
        self.audit.open(0)
        self.tasks: set[asyncio.Task[None]] = set()
        self.setup = ManualOverrides(
            file=InterventionFile(RealFileSystem(), state),
            audit=self.audit,
            hub=self.rig.hub,
            clock=self.rig.clock,
            run_in_thread=self._run,
            launch=self._launch,
        )
        self.setup.open()
        self.setup.apply_to_hub()

    def set_clock(self, offset_s: int, *, is_synchronised: bool = True) -> None:
        """Set the wall clock, relative to the monotonic clock."""
        clock: Any = self.rig.clock
        clock.wall_ns, clock.is_synchronised = lambda: clock.now_ns + offset_s * S, lambda: is_synchronised

    async def is_active_after(self, seconds: int) -> bool:
        """Advance the clock, and return whether any override remains."""
        self.rig.clock.now_ns += seconds * S
        self.setup.expire()
        await self.wait_for_tasks()
        return bool(self.setup.status())

    async def _run(self, work: Callable[[], object]) -> object:
        return await asyncio.to_thread(work)

    def _launch(self, _name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(asyncio.get_running_loop().create_task(work))

    async def wait_for_tasks(self) -> None:
        """Wait for all pending tasks."""
        await asyncio.gather(*self.tasks)
        self.tasks.clear()

    def value_and_quality(self, tag: str) -> tuple[Any, int]:
        reading = self.rig.hub.image.find("d", tag)
        assert reading is not None
        return reading.value, reading.quality

    def audit_records(self) -> list[Any]:
        files = sorted((self.state / "audit").glob("interventions-*.jsonl"))
        return [json.loads(line) for file in files for line in file.read_text().splitlines()]


def run_with_server(
    state: Path, talk: Callable[[Setup, Callable[..., Awaitable[list[str]]]], Awaitable[None]]
) -> None:
    """Run `talk(setup, request)` against a server, where `request` sends a request as the
    command line does.
    """

    async def main() -> None:
        setup = Setup(state)
        server = http_server(FakeSource(), intervention_routes(setup.setup), control=state / SOCKET)
        await server.start()

        async def request(method: str, tag: str | None, **fields: str) -> list[str]:
            return response_lines(
                method, tag, await asyncio.to_thread(request_overrides, method, tag, state, fields)
            )

        try:
            async with asyncio.timeout(scaled_timeout(20)):
                await talk(setup, request)
        finally:
            await server.close()
            setup.audit.close()
        assert not (state / SOCKET).exists()

    asyncio.run(main())


def test_override_requests_work_even_with_a_long_socket_path(tmp_path: Path) -> None:
    state = tmp_path / ("long" * 30)
    state.mkdir()

    async def talk(setup: Setup, request: Callable[..., Awaitable[list[str]]]) -> None:
        assert await request("GET", None) == ["no manual overrides"]
        [line] = await request("PUT", "d/mode", do="substitute", value="auto", by="anna", why="test")
        assert line.startswith(f"d/mode substituted as 1 by anna ({USER}) since ")
        assert setup.value_and_quality("mode") == (1, SUBSTITUTED_QUALITY)
        await request("PUT", "d/t", do="block", by=USER)
        assert setup.value_and_quality("t") == (None, BAD | BLOCKED)
        assert len(await request("GET", None)) == 2
        assert await request("DELETE", "*/*") == ["released all manual overrides"]
        assert (setup.value_and_quality("t"), setup.value_and_quality("mode")) == ((1.5, 0), (1, 0))
        assert [line["by"] for line in setup.audit_records()] == [f"anna ({USER})", USER, USER, USER]

    run_with_server(state, talk)


@pytest.mark.parametrize(
    ("method", "tag", "fields", "reason"),
    [
        ("PUT", "d/x", {"do": "block"}, "unknown tag d/x"),
        ("PUT", "d/t", {"do": "inhibit"}, "d/t is read-only: there is no control to inhibit"),
        ("PUT", "d/t", {"do": "substitute", "value": "warm"}, "d/t: found 'warm', expected a number"),
        ("PUT", "d/mode", {"do": "substitute", "value": "1.5"}, "expected an integer"),
        ("PUT", "d/raw", {"do": "substitute", "value": "x"}, "of type bytes, which cannot be substituted"),
        ("PUT", "d/t", {"do": "block", "for": "soon"}, "for: found 'soon'"),
        ("PUT", "d/t", {"do": "paint"}, "do: found 'paint', expected substitute, block or inhibit"),
        ("PUT", "d/t", {"do": "block", "why": "x" * 201}, "why: found 201 characters, expected at most 200"),
        ("PUT", "t", {"do": "block"}, "found the tag 't', expected device/tag"),
        ("DELETE", "d/t", {}, "d/t has no manual override"),
        ("DELETE", "*/*", {}, "no manual overrides are active"),
        ("POST", "d/t", {}, "found POST, expected GET of"),
    ],
)
def test_invalid_request_gets_its_reason_and_changes_nothing(
    tmp_path: Path, method: str, tag: str, fields: dict[str, str], reason: str
) -> None:
    async def talk(setup: Setup, request: Callable[..., Awaitable[list[str]]]) -> None:
        with pytest.raises(GatewayError) as raised:
            await request(method, tag, **fields)
        assert reason in str(raised.value)
        assert setup.audit_records() == []
        assert not (tmp_path / FILE).exists()

    run_with_server(tmp_path, talk)


def test_overrides_cannot_be_changed_over_the_network(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        server = http_server(FakeSource(), intervention_routes(setup.setup))
        await server.start()
        statuses = []
        for line in (
            "PUT /v1/interventions/d/t?do=block",
            "DELETE /v1/interventions/d/t",
            "GET /v1/interventions",
        ):
            reader, writer = await asyncio.open_connection(*server.address)
            writer.write(f"{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
            statuses.append((await reader.read()).split()[1])
            writer.close()
        await server.close()
        setup.audit.close()
        assert statuses == [b"403", b"403", b"200"]
        assert setup.value_and_quality("t") == (1.5, 0)

    asyncio.run(main())


def test_error_suggests_state_option_if_no_gateway_responds(tmp_path: Path) -> None:
    with pytest.raises(
        GatewayError, match=r"no gateway is responding .*: specify its state directory with --state"
    ):
        request_overrides("GET", None, tmp_path, {})


def override_request(action: Any, tag: str = "d/t", **more: Any) -> OverrideRequest:
    return OverrideRequest(action=action, tag=tag, by="anna", **more)


async def execute_request(setup: Setup, request: OverrideRequest) -> InterventionList | tuple[int, str]:
    responses: list[Any] = []
    setup.setup.execute(
        request, done=responses.append, refused=lambda code, why: responses.append((code, why))
    )
    await setup.wait_for_tasks()
    [response] = responses
    return response  # type: ignore[no-any-return]  # a list or an error


def test_override_expires_automatically_even_across_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        await execute_request(setup, override_request("substitute", value="9", for_ns=60 * S))
        setup.audit.close()
        setup = Setup(tmp_path)
        assert setup.value_and_quality("t") == (9.0, SUBSTITUTED_QUALITY)
        setup.rig.clock.now_ns += 59 * S
        setup.setup.expire()
        assert not setup.tasks
        setup.rig.clock.now_ns += S
        setup.setup.expire()
        await setup.wait_for_tasks()
        assert setup.value_and_quality("t") == (1.5, 0)
        assert setup.setup.active_interventions().interventions == ()
        last = setup.audit_records()[-1]
        assert (last["by"], last["did"], last["why"]) == (
            "gateway",
            "released from substituted",
            "expired",
        )
        setup.audit.close()

    asyncio.run(main())


def test_clock_step_does_not_expire_an_override_early(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        await execute_request(setup, override_request("substitute", value="9", for_ns=60 * S))
        set_ns = setup.rig.clock.now_ns + 1000 * S
        setup.rig.clock.wall_ns = lambda: set_ns  # type: ignore[method-assign]  # the wall clock is stepped
        await execute_request(setup, override_request("inhibit", "d/mode"))
        setup.rig.clock.now_ns += 59 * S
        setup.setup.expire()
        await setup.wait_for_tasks()
        assert setup.value_and_quality("t") == (9.0, SUBSTITUTED_QUALITY)
        setup.rig.clock.now_ns += S
        setup.setup.expire()
        await setup.wait_for_tasks()
        assert setup.value_and_quality("t") == (1.5, 0)
        setup.audit.close()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("action", "wrong_s", "synchronises", "left_s"),
    [
        ("substitute", -3000, True, 15),
        ("inhibit", -3000, True, 15),
        ("substitute", -3000, False, 20),
        ("inhibit", 3000, True, 15),
        ("block", 3000, False, 20),
    ],
)
def test_override_ends_on_time_after_a_boot_with_a_wrong_clock(
    tmp_path: Path, action: str, wrong_s: int, left_s: int, *, synchronises: bool
) -> None:
    async def main() -> None:
        setup = Setup(tmp_path, offset_s=10_000)
        value = "1" if action == "substitute" else None
        await execute_request(setup, override_request(action, "d/mode", value=value, for_ns=20 * S))
        setup.audit.close()
        setup = Setup(tmp_path, offset_s=10_005 + wrong_s, is_synchronised=False)
        assert await setup.is_active_after(1)
        if synchronises:
            setup.set_clock(10_005)
        assert await setup.is_active_after(left_s - 2)
        assert not await setup.is_active_after(1)
        setup.audit.close()

    asyncio.run(main())


@pytest.mark.parametrize("action", ["inhibit", "block"])
def test_clock_step_after_a_restart_does_not_allow_commands_early(tmp_path: Path, action: str) -> None:
    async def main() -> None:
        setup = Setup(tmp_path, offset_s=10_000)
        await execute_request(setup, override_request(action, "d/mode", for_ns=20 * S))
        setup.audit.close()
        setup = Setup(tmp_path, offset_s=10_005)
        assert await setup.is_active_after(1)
        setup.set_clock(20_000)
        assert await setup.is_active_after(13)
        assert not await setup.is_active_after(1)
        setup.audit.close()

    asyncio.run(main())


@pytest.mark.parametrize(("synchronises", "left_s"), [(True, 15), (False, 20)])
def test_inhibit_that_was_set_with_a_wrong_clock_survives_a_restart(
    tmp_path: Path, left_s: int, *, synchronises: bool
) -> None:
    async def main() -> None:
        setup = Setup(tmp_path, is_synchronised=False)
        await execute_request(setup, override_request("inhibit", "d/mode", for_ns=20 * S))
        if synchronises:
            setup.set_clock(10_000)
        assert await setup.is_active_after(5)
        setup.audit.close()
        setup = Setup(tmp_path, offset_s=10_005)
        assert await setup.is_active_after(left_s - 1)
        assert not await setup.is_active_after(1)
        setup.audit.close()

    asyncio.run(main())


def test_override_that_cannot_be_stored_is_not_applied(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        (tmp_path / f"{FILE}.new").mkdir()  # so that the file cannot be written
        response = await execute_request(setup, override_request("inhibit", "d/mode"))
        assert isinstance(response, tuple)
        assert response[0] == 503
        assert "nothing was changed" in response[1]
        assert setup.setup.rejection_reason("d/mode") == ""
        assert [line["did"] for line in setup.audit_records()] == [
            "inhibited",
            "not inhibited: it could not be stored",
        ]
        setup.audit.close()

    asyncio.run(main())


def test_damaged_override_file_blocks_all_writes(tmp_path: Path) -> None:
    async def main() -> None:
        (tmp_path / FILE).write_bytes(b"torn")
        setup = Setup(tmp_path)
        assert "cannot determine whether d/mode is inhibited" in setup.setup.rejection_reason("d/mode")
        assert await execute_request(setup, override_request("release")) == (
            404,
            "d/t has no manual override",
        )
        rejection = await execute_request(setup, override_request("inhibit", "d/mode"))
        assert isinstance(rejection, tuple)
        assert rejection[0] == 409
        assert await execute_request(setup, override_request("release", "*/*")) == InterventionList(
            interventions=()
        )
        assert setup.setup.rejection_reason("d/mode") == ""
        assert setup.audit_records()[-1]["did"] == "released from unknown overrides"
        setup.audit.close()

    asyncio.run(main())


@given(st.sampled_from(["PUT", "DELETE"]), st.text(max_size=40), st.text(max_size=80))
def test_any_request_is_parsed_or_rejected(method: str, path: str, query: str) -> None:
    with contextlib.suppress(ValueError):
        request = parse_override_request(method, path, query, who="anna")
        assert request.tag.count("/") == 1
        assert "anna" in request.by
