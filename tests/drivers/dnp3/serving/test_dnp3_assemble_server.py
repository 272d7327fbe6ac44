"""Tests for errors detected when an outstation's points are assigned to indexes, and for
arbitrary requests.
"""

from __future__ import annotations

from collections.abc import Coroutine
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.dnp3.assemble_server import make_server
from drivers.dnp3.serving.server import Dnp3Server
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire.events import RequestReceived
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.terms import FUNCTIONS, Function, Qualifier
from gateway.aio.clock import SystemClock
from gateway.config.load import ConfigErrors
from gateway.core.batch import Batch
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Priority, Value
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.subscriptions import columns_of, subscriptions_of
from tests.drivers.dnp3.outstation_rig import POINTS, compile_config

FAULTS: dict[str, tuple[str, ...]] = {
    "p2/speed at ai:1, which p1/speed already uses, expected a unique index": ('p*/speed: {at: "ai:1"}',),
    "p1/speed, a float, as binary input, expected ai:": ('p1/speed: {at: "bi:1"}',),
    "p1/name, a string, as analog input, expected os:": ('p1/name: {at: "ai:1"}',),
    "p1/on, a bool, as analog input, expected bi:": ('p1/on: {at: "ai:1"}',),
    "9 for binary inputs, which are group 1, expected 1 or 2": ('p1/on: {at: "bi:1", variation: 9}',),
    "write for analog inputs": ('p1/speed: {at: "ai:1", write: true}',),
    "boc:1, expected bo:1, with command_class": ('p1/on: {at: "boc:1"}',),
    "command_class for analog inputs": ('p1/speed: {at: "ai:1", command_class: 1}',),
    "select without write": ('p1/speed: {at: "ao:1", select: true}',),
    "'xy:1', expected a point type and index": ('p1/speed: {at: "xy:1"}',),
}
LINKS = {
    ", masters: {a: 1, b: 1}": "1, which a already uses, expected a unique address",
    ", masters: {a: 70000}": "the number 70000",
    ", host: 10.0.0.1": "both host and listen, expected only one of them",
    ", outstations: {b: 10}": "10, which local already uses, expected a unique address",
    ", outstations: {b: 11, c: 12, d: 13, e: 14}, masters: {a: 1, b: 2, c: 3, d: 4, e: 5, f: 6, g: 7}": (
        "7 masters for 5 outstations, expected at most 32 pairs"
    ),
    ", security: /nowhere/keys": "'/nowhere/keys', which cannot be read",
    ", buffer: {replay: {live_first: true}}": "live_first on a server",
}


@pytest.mark.parametrize("expected", FAULTS)
def test_index_conflicts_and_type_mismatches_are_rejected(tmp_path: Path, expected: str) -> None:
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, *FAULTS[expected])
    assert f"found {expected}" in "\n".join(caught.value.errors)


@pytest.mark.parametrize("more", LINKS)
def test_invalid_link_settings_are_rejected(tmp_path: Path, more: str) -> None:
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, *POINTS, more=more)
    assert f"found {LINKS[more]}" in "\n".join(caught.value.errors)


def test_each_event_class_of_each_master_has_its_own_backlog(tmp_path: Path) -> None:
    result = compile_config(
        tmp_path, *POINTS, 'p1/speed: {at: "ai:0", event_class: 1}', more=", masters: {a: 1, b: 2}"
    )
    backlogs = {
        backlog.name: [
            (lane, layout.points[column].name)
            for lane, columns in columns_of(backlog, result.layouts).items()
            for layout, layout_columns in columns.items()
            for column in layout_columns
        ]
        for backlog in subscriptions_of(result.site)
    }
    assert set(backlogs) == {f"server scada {name}/{number}" for name in "ab" for number in (1, 2, 3)}
    assert {name for _lane, name in backlogs["server scada a/2"]} == {"p1/speed", "p2/speed"}
    assert {name for _lane, name in backlogs["server scada a/1"]} == {
        "p1/on", "p2/on", "p1/name", "p2/name", "p1/speed",
    }  # fmt: skip
    assert backlogs["server scada b/3"] == [(Priority.ALARM, "p1/state"), (Priority.ALARM, "p2/state")]


def test_points_of_unknown_outstation_are_rejected(tmp_path: Path) -> None:
    more = "  - {link: scada, outstation: bay-3, points: {p1/on: {at: 'bi:0'}}}\n"
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, *POINTS, more=", outstations: {bay-2: 11}", entries=more)
    assert "found bay-3, expected bay-2" in "\n".join(caught.value.errors)


# Arbitrary requests


class FakeCommandService:
    """Command service that accepts every command immediately."""

    def offline_reason(self, _device: str) -> str:
        return ""

    async def command(self, device: str, tag: str, value: Any, **_more: Any) -> CommandResult:
        assert value is not None, (device, tag)
        return CommandResult(id="1", outcome=Outcome.SENT)

    async def select(self, device: str, tag: str, value: Any, *, issuer: str) -> CommandResult:
        assert value is not None, (device, tag, issuer)
        return CommandResult(id="1", outcome=Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None: ...


class StubConnection:
    """Stub connection that ignores wake-ups."""

    def wake(self) -> None: ...


def run_synchronously(_name: str, work: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine that must complete without suspending."""
    with pytest.raises(StopIteration):
        work.send(None)


def outstation() -> Dnp3Server:
    """Build a server that allows every function and has a value for every point."""
    with TemporaryDirectory() as folder:
        result = compile_config(Path(folder), *POINTS, more=", clock: accept, restart: accept")
    server = make_server(
        result.servers["scada"],
        command_service=FakeCommandService(),
        launch=run_synchronously,
        clock=SystemClock(),
    )
    image = Image(result.layouts)
    for layout in result.layouts:
        values: dict[str, Value] = {"speed": 1.5, "state": 7, "on": True, "name": "ab"}
        image.update(
            Batch(layout=layout, values=tuple(values[point.tag] for point in layout.points), received_ns=1)
        )
    server.bind(image.snapshot)
    return server


SERVER = outstation()
GROUPS = [0, 1, 2, 10, 11, 12, 20, 21, 22, 30, 34, 40, 41, 42, 50, 51, 60, 70, 80, 110, 111, 255]
HEADERS = st.builds(
    lambda group, variation, qualifier, rest: bytes((group, variation, qualifier)) + rest,
    st.sampled_from(GROUPS), st.integers(0, 12) | st.just(254), st.sampled_from([*map(int, Qualifier)]),
    st.binary(max_size=16),
)  # fmt: skip
OBJECTS = st.binary(max_size=64) | st.lists(HEADERS, max_size=6).map(b"".join)


@given(st.lists(st.tuples(st.sampled_from(sorted(FUNCTIONS)), st.integers(0, 15), OBJECTS), max_size=6))
@settings(max_examples=300, deadline=None)
def test_any_request_is_answered_or_counted(incoming: list[tuple[int, int, bytes]]) -> None:
    """The fake command service also asserts that every command has a value."""
    (master,) = SERVER.masters.values()
    session = master.session
    master.line = StubConnection()  # type: ignore[assignment]  # partial stub
    session.on_connect(0)
    try:
        for function, sequence, octets in incoming:
            request = bytes((0xC0 | sequence, function)) + octets
            for event in session.receive(request, 1):
                master.handle_event(event)
                assert (
                    not isinstance(event, RequestReceived)
                    or not event.wants_answer
                    or session._pending_request is None
                )
            for response in session.to_send(1):
                decoded: Fragment = fragments.decode(response)
                assert len(response) <= session.settings.fragment_size
                assert decoded.function in {Function.RESPONSE, Function.UNSOLICITED_RESPONSE}
    finally:
        for event in session.lost(2):
            master.handle_event(event)
    assert not master.operator.in_progress
    assert not master.operator._selections
