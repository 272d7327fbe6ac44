"""Fault rules: their syntax, when they trigger, and their effect on the bytes sent."""

from __future__ import annotations

import pytest

from drivers.modbus.tools.simulator.faults import RULES_MAX, Faults, Kind, parse
from drivers.modbus.tools.simulator.serve import ServeAddress, Server
from drivers.modbus.tools.simulator.units import make_units
from drivers.modbus.wire.ascii import encode as ascii_frame
from drivers.modbus.wire.crc import crc16
from drivers.modbus.wire.rtu import encode as rtu_frame
from tests.aio.memory import LoopClock
from tests.drivers.modbus.simulated import devices_of

S = 10**9


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("unit=3,kind=drop,probability=0.1", "kind=drop,unit=3,probability=0.1"),
        ("drop", "kind=drop"),
        ("kind=exception", "kind=exception,code=4"),
        ("exception, code=0x0b, unit = 1", "kind=exception,unit=1,code=11"),
        ("delay,time=1.5s", "kind=delay,time=1500ms"),
        ("split,pieces=8,time=1ms,link=plc1,function=3", "kind=split,link=plc1,function=3,pieces=8,time=1ms"),
        ("garbage,bytes=4,count=2,probability=50%", "kind=garbage,bytes=4,probability=0.5,count=2"),
        ("cut,for=10s", "kind=cut,for=10s"),
    ],
)
def test_rules_are_parsed_and_formatted(text: str, shown: str) -> None:
    assert str(parse(text)) == shown
    assert parse(shown) == parse(text)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("", "found no kind in '', expected kind=silence"),
        ("unit=3", "found no kind in 'unit=3', expected kind=silence"),
        ("kind=dorp", "kind: found 'dorp', expected .* did you mean 'drop'"),
        ("drop,unit=300", "unit: found '300', expected an integer from 0 to 255"),
        ("drop,units=3", "found 'units' in 'drop,units=3', expected .*unit"),
        ("drop,probability=0", "probability: found '0', expected a probability above 0"),
        ("drop,probability=x", "probability: found 'x'"),
        ("delay,time=5", "time: found '5', expected a duration with its unit"),
        ("drop,time=5s", "found time with kind=drop, expected no time"),
        ("drop,unit=1,unit=2", "found unit twice"),
        ("exception,code=0", "code: found '0'"),
    ],
)
def test_invalid_rules_are_explained(text: str, fault: str) -> None:
    with pytest.raises(ValueError, match=fault):
        parse(text)


class Now:
    ns = 0


def faults(*texts: str, seed: int = 1) -> tuple[Faults, Now]:
    now = Now()
    return Faults(map(parse, texts), seed=seed, now_ns=lambda: now.ns), now


def test_rule_matches_only_its_link_unit_and_function() -> None:
    injector, _now = faults("drop,link=a,unit=2,function=3")
    assert [rule.kind for rule in injector.inject("a", 2, 3, of_request=False)] == [Kind.DROP]
    for link, unit, function in (("b", 2, 3), ("a", 1, 3), ("a", 2, 4)):
        assert not injector.inject(link, unit, function, of_request=False)
    assert not injector.inject("a", 2, 3, of_request=True)
    assert injector.total == injector.rules[0].injected == 1


def test_rule_expires_by_count_or_time() -> None:
    injector, now = faults("drop,count=2", "silence,for=10s")
    assert sum(len(injector.inject("l", 1, 3, of_request=False)) for _ in range(5)) == 2
    assert injector.inject("l", 1, 3, of_request=True)
    now.ns = 10 * S
    assert not injector.inject("l", 1, 3, of_request=True)
    assert injector.rules == []


def test_probability_is_respected_and_deterministic_per_seed() -> None:
    def story(seed: int) -> list[bool]:
        injector, _now = faults("drop,probability=0.1", seed=seed)
        return [bool(injector.inject("l", 1, 3, of_request=False)) for _ in range(2000)]

    assert story(3) == story(3)
    assert story(3) != story(4)
    assert 140 < sum(story(3)) < 260


def test_rules_are_numbered_removable_and_limited() -> None:
    injector, _now = faults("drop", "cut")
    assert [rule.number for rule in injector.rules] == [1, 2]
    assert injector.clear(1) == 1
    assert injector.add(parse("crc")) == 3
    assert injector.clear() == 2
    for _ in range(RULES_MAX):
        injector.add(parse("drop"))
    with pytest.raises(ValueError, match="expected at most"):
        injector.add(parse("drop"))


# --- bytes -------------------------------------------------------------------------------------------------

REQUEST = bytes.fromhex("03 0000 0001")
ANSWER = bytes.fromhex("03 02 1234")


def output_with_fault(transport: str, rule: str) -> list[tuple[int, bytes]]:
    """Return the output for one request to unit 1, as (delay in ms, bytes) pairs."""
    devices = devices_of("devices:\n  d: {host: 10.0.0.1, unit: 1, tags: {a: {at: 'hr:0', type: uint16}}}\n")
    units = make_units(devices, seed=0, start_ns=0, second=lambda: 0.0)
    units.hold("d/a", 0x1234)
    injector, _now = faults(*filter(None, [rule]))
    closed: list[str] = []
    endpoint = ServeAddress(transport=transport, host="x")  # type: ignore[arg-type]  # its name
    server = Server("l", units, endpoint, faults=injector, clock=LoopClock())
    session = server.session(closed.append)
    request = {
        "tcp": bytes.fromhex("0007 0000 0006 01") + REQUEST,
        "rtu_over_tcp": rtu_frame(1, REQUEST),
        "ascii_over_tcp": ascii_frame(1, REQUEST),
    }[transport]
    session.receive(request, 0)
    out = [(0, data) for data in session.to_send(0)]
    while (deadline_ns := session.deadline_ns()) is not None:
        session.on_deadline(deadline_ns)
        out += [(deadline_ns // 10**6, data) for data in session.to_send(deadline_ns)]
    return [*out, *((-1, reason.encode()) for reason in closed)]


GOOD = {
    "tcp": bytes.fromhex("0007 0000 0005 01") + ANSWER,
    "rtu_over_tcp": rtu_frame(1, ANSWER),
    "ascii_over_tcp": ascii_frame(1, ANSWER),
}


@pytest.mark.parametrize("transport", GOOD)
def test_what_each_fault_does_to_the_bytes(transport: str) -> None:
    good = GOOD[transport]
    assert output_with_fault(transport, "") == [(0, good)]
    for rule in ("drop", "silence"):
        assert output_with_fault(transport, rule) == []
    assert output_with_fault(transport, "delay,time=70ms") == [(70, good)]
    assert output_with_fault(transport, "glue") == [(0, good + good)]
    assert output_with_fault(transport, "cut") == [(0, good[: len(good) // 2])]
    chunks = output_with_fault(transport, "split,pieces=3,time=5ms")
    assert [at for at, _data in chunks] == [0, 5, 10]
    assert b"".join(data for _at, data in chunks) == good
    ((_, garbage),) = output_with_fault(transport, "garbage,bytes=9")
    assert len(garbage) == 9
    assert garbage != good[:9]
    assert output_with_fault(transport, "close") == [(-1, b"the simulated device closed the connection")]


def test_exceptions_other_units_and_wrong_checks_in_every_framing() -> None:
    exception = bytes.fromhex("83 06")
    assert output_with_fault("tcp", "exception,code=6") == [
        (0, bytes.fromhex("0007 0000 0003 01") + exception)
    ]
    assert output_with_fault("rtu_over_tcp", "exception,code=6") == [(0, rtu_frame(1, exception))]
    assert output_with_fault("tcp", "wrong_unit") == [(0, bytes.fromhex("0007 0000 0005 02") + ANSWER)]
    assert output_with_fault("rtu_over_tcp", "wrong_unit") == [(0, rtu_frame(2, ANSWER))]
    assert output_with_fault("ascii_over_tcp", "wrong_unit") == [(0, ascii_frame(2, ANSWER))]
    assert output_with_fault("tcp", "wrong_transaction") == [(0, bytes.fromhex("5552 0000 0005 01") + ANSWER)]
    ((_, damaged),) = output_with_fault("rtu_over_tcp", "crc")
    assert damaged[:-2] == GOOD["rtu_over_tcp"][:-2]
    assert crc16(damaged, 0, len(damaged)) != 0
    ((_, damaged),) = output_with_fault("ascii_over_tcp", "crc")
    assert damaged[:-4] == GOOD["ascii_over_tcp"][:-4]
    assert sum(bytes.fromhex(damaged[1:-2].decode())) & 0xFF != 0


def test_request_before_garbage_gets_a_response_then_connection_closes() -> None:
    devices = devices_of("devices:\n  d: {host: 10.0.0.1, unit: 1, tags: {a: {at: 'hr:0', type: uint16}}}\n")
    units = make_units(devices, seed=0, start_ns=0, second=lambda: 0.0)
    closed: list[str] = []
    injector, _now = faults()
    endpoint = ServeAddress(transport="tcp", host="x")
    session = Server("l", units, endpoint, faults=injector, clock=LoopClock()).session(closed.append)
    session.receive(bytes.fromhex("0007 0000 0006 01") + REQUEST + b"\xff" * 20, 0)
    (response,) = session.to_send(0)
    assert response.startswith(bytes.fromhex("0007 0000 0005 01 03"))
    session.sent(0)
    assert "expected 0x0000" in closed[0]
