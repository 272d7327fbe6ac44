"""People's wishes on their whole way: command line, socket, desk, audit, disk and hub."""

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
from gateway.api.operators import intervention_routes, override_request_of
from gateway.cli.operators import ask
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
from tests.patience import patience
from tests.pipeline.flow.hub_rig import Rig, S, stream

HELD = UNCERTAIN | SUBSTITUTED
POINTS = (
    Point(device="d", tag="t", type=ValueType.FLOAT),
    Point(device="d", tag="mode", type=ValueType.INT, writable=True, labels=((0, "off"), (1, "auto"))),
    Point(device="d", tag="raw", type=ValueType.BYTES),
)
D = Layout(device="d", scan="s", points=POINTS)
USER = getpass.getuser()


class Setup:
    """A desk with a hub, an audit and a disk."""

    def __init__(self, state: Path) -> None:
        self.state = state
        self.rig = Rig(stream("all", D), layouts=(D,))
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
        self.setup.show()

    async def _run(self, work: Callable[[], None]) -> None:
        await asyncio.to_thread(work)

    def _launch(self, _name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.add(asyncio.get_running_loop().create_task(work))

    async def settle(self) -> None:
        """Until nothing is under way."""
        await asyncio.gather(*self.tasks)
        self.tasks.clear()

    def shown(self, tag: str) -> tuple[Any, int]:
        found = self.rig.hub.image.find("d", tag)
        assert found is not None
        return found.value, found.quality

    def audited(self) -> list[Any]:
        files = sorted((self.state / "audit").glob("interventions-*.jsonl"))
        return [json.loads(line) for file in files for line in file.read_text().splitlines()]


def served(
    state: Path, talk: Callable[[Setup, Callable[..., Awaitable[list[str]]]], Awaitable[None]]
) -> None:
    """`talk(desk, tell)`: `tell` is what the command line does."""

    async def main() -> None:
        setup = Setup(state)
        server = http_server(FakeSource(), intervention_routes(setup.setup), control=state / SOCKET)
        await server.start()

        async def tell(method: str, tag: str | None, **fields: str) -> list[str]:
            return await asyncio.to_thread(ask, method, tag, state, fields)

        try:
            async with asyncio.timeout(patience(20)):
                await talk(setup, tell)
        finally:
            await server.close()
            setup.audit.close()
        assert not (state / SOCKET).exists()

    asyncio.run(main())


def test_what_people_say_is_done_and_answered_however_long_the_path_is(tmp_path: Path) -> None:
    state = tmp_path / ("long" * 30)
    state.mkdir()

    async def talk(setup: Setup, tell: Callable[..., Awaitable[list[str]]]) -> None:
        assert await tell("GET", None) == ["nothing is held"]
        [said] = await tell("PUT", "d/mode", do="substitute", value="auto", by="anna", why="test")
        assert said.startswith(f"d/mode substituted as 1 by anna ({USER}) since ")
        assert setup.shown("mode") == (1, HELD)
        await tell("PUT", "d/t", do="block", by=USER)
        assert setup.shown("t") == (None, BAD | BLOCKED)
        assert len(await tell("GET", None)) == 2
        assert await tell("DELETE", "*/*") == ["nothing is held"]
        assert (setup.shown("t"), setup.shown("mode")) == ((1.5, 0), (1, 0))
        assert [line["by"] for line in setup.audited()] == [f"anna ({USER})", USER, USER, USER]

    served(state, talk)


@pytest.mark.parametrize(
    ("method", "tag", "fields", "reason"),
    [
        ("PUT", "d/x", {"do": "block"}, "there is no tag d/x"),
        ("PUT", "d/t", {"do": "inhibit"}, "d/t is read-only: there is no control to inhibit"),
        ("PUT", "d/t", {"do": "substitute", "value": "warm"}, "d/t: found 'warm', expected a number"),
        ("PUT", "d/mode", {"do": "substitute", "value": "1.5"}, "expected a whole number"),
        ("PUT", "d/raw", {"do": "substitute", "value": "x"}, "of type bytes, which cannot be substituted"),
        ("PUT", "d/t", {"do": "block", "for": "soon"}, "for: found 'soon'"),
        ("PUT", "d/t", {"do": "paint"}, "do: found 'paint', expected substitute, block or inhibit"),
        ("PUT", "d/t", {"do": "block", "why": "x" * 201}, "why: found 201 characters, expected 200"),
        ("PUT", "t", {"do": "block"}, "found the tag 't', expected device/tag"),
        ("DELETE", "d/t", {}, "nobody holds d/t"),
        ("DELETE", "*/*", {}, "nothing is held"),
        ("POST", "d/t", {}, "found POST, expected GET of"),
    ],
)
def test_what_cannot_be_done_is_said_and_changes_nothing(
    tmp_path: Path, method: str, tag: str, fields: dict[str, str], reason: str
) -> None:
    async def talk(setup: Setup, tell: Callable[..., Awaitable[list[str]]]) -> None:
        with pytest.raises(GatewayError) as refused:
            await tell(method, tag, **fields)
        assert reason in str(refused.value)
        assert setup.audited() == []
        assert not (tmp_path / FILE).exists()

    served(tmp_path, talk)


def test_over_the_network_nobody_changes_anything(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        server = http_server(FakeSource(), intervention_routes(setup.setup))
        await server.start()
        answers = []
        for line in (
            "PUT /v1/interventions/d/t?do=block",
            "DELETE /v1/interventions/d/t",
            "GET /v1/interventions",
        ):
            reader, writer = await asyncio.open_connection(*server.address)
            writer.write(f"{line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n".encode())
            answers.append((await reader.read()).split()[1])
            writer.close()
        await server.close()
        setup.audit.close()
        assert answers == [b"403", b"403", b"200"]
        assert setup.shown("t") == (1.5, 0)

    asyncio.run(main())


def test_where_no_gateway_answers_it_is_said_what_to_do(tmp_path: Path) -> None:
    with pytest.raises(GatewayError, match=r"no gateway answers .*: say where its state is with --state"):
        ask("GET", None, tmp_path, {})


def wish(action: Any, tag: str = "d/t", **more: Any) -> OverrideRequest:
    return OverrideRequest(action=action, tag=tag, by="anna", **more)


async def fulfilled(setup: Setup, wanted: OverrideRequest) -> InterventionList | tuple[int, str]:
    said: list[Any] = []
    setup.setup.execute(wanted, done=said.append, refused=lambda code, why: said.append((code, why)))
    await setup.settle()
    [answer] = said
    return answer  # type: ignore[no-any-return]  # one of the two


def test_what_has_run_out_ends_by_itself_also_over_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        await fulfilled(setup, wish("substitute", value="9", for_ns=60 * S))
        setup.audit.close()
        setup = Setup(tmp_path)
        assert setup.shown("t") == (9.0, HELD)
        setup.rig.clock.now_ns += 59 * S
        setup.setup.expire()
        assert not setup.tasks
        setup.rig.clock.now_ns += S
        setup.setup.expire()
        await setup.settle()
        assert setup.shown("t") == (1.5, 0)
        assert setup.setup.held().interventions == ()
        last = setup.audited()[-1]
        assert (last["by"], last["did"], last["why"]) == (
            "gateway",
            "released from substituted",
            "its time is over",
        )
        setup.audit.close()

    asyncio.run(main())


def test_a_clock_that_is_set_ends_nothing_early(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        await fulfilled(setup, wish("substitute", value="9", for_ns=60 * S))
        set_ns = setup.rig.clock.now_ns + 1000 * S
        setup.rig.clock.wall_ns = lambda: set_ns  # type: ignore[method-assign]  # somebody set it
        await fulfilled(setup, wish("inhibit", "d/mode"))
        setup.rig.clock.now_ns += 59 * S
        setup.setup.expire()
        assert not setup.tasks
        setup.rig.clock.now_ns += S
        setup.setup.expire()
        await setup.settle()
        assert setup.shown("t") == (1.5, 0)
        setup.audit.close()

    asyncio.run(main())


def test_what_cannot_be_kept_does_not_hold(tmp_path: Path) -> None:
    async def main() -> None:
        setup = Setup(tmp_path)
        (tmp_path / f"{FILE}.new").mkdir()  # so that the file cannot be written
        answer = await fulfilled(setup, wish("inhibit", "d/mode"))
        assert isinstance(answer, tuple)
        assert answer[0] == 503
        assert "nothing was changed" in answer[1]
        assert setup.setup.objection("d/mode") == ""
        assert [line["did"] for line in setup.audited()] == [
            "inhibited",
            "not inhibited: it could not be kept",
        ]
        setup.audit.close()

    asyncio.run(main())


def test_where_it_is_not_known_what_is_inhibited_nothing_is_written(tmp_path: Path) -> None:
    async def main() -> None:
        (tmp_path / FILE).write_bytes(b"torn")
        setup = Setup(tmp_path)
        assert "it is not known whether d/mode is inhibited" in setup.setup.objection("d/mode")
        assert await fulfilled(setup, wish("release")) == (404, "nobody holds d/t")
        refused = await fulfilled(setup, wish("inhibit", "d/mode"))
        assert isinstance(refused, tuple)
        assert refused[0] == 409
        assert await fulfilled(setup, wish("release", "*/*")) == InterventionList(interventions=())
        assert setup.setup.objection("d/mode") == ""
        assert setup.audited()[-1]["did"] == "released from what was not known"
        setup.audit.close()

    asyncio.run(main())


@given(st.sampled_from(["PUT", "DELETE"]), st.text(max_size=40), st.text(max_size=80))
def test_any_request_is_a_wish_or_is_refused(method: str, path: str, query: str) -> None:
    with contextlib.suppress(ValueError):
        made = override_request_of(method, path, query, who="anna")
        assert made.tag.count("/") == 1
        assert "anna" in made.by
