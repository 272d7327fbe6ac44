"""A command changes only its own signal, and sends no stale, foreign or invented values with it."""

import asyncio

import pytest

from drivers.can.bus.interface import UnconfirmedFrameError
from drivers.can.wire.frame import EXTENDED
from tests.drivers.can.j1939_bench import MS, Bench, S, command
from tests.drivers.can.signals_rig import Rig

DATABASE = """BO_ 512 Command: 3 Gateway
 SG_ Speed : 0|8@1+ (1,0) [0|0] "" X
 SG_ Lamp : 8|8@1+ (1,0) [0|0] "" X
 SG_ Heat : 16|8@1+ (1,0) [0|0] "" X
BO_ 513 Pages: 2 Gateway
 SG_ Page M : 0|8@1+ (1,0) [0|0] "" X
 SG_ First m1 : 8|8@1+ (1,0) [0|0] "" X
 SG_ Second m2 : 8|8@1+ (1,0) [0|0] "" X
BA_DEF_ SG_ "GenSigStartValue" INT 0 100;
"""
START_AT_ZERO = 'BA_DEF_DEF_ "GenSigStartValue" 0;\n'
PUMP = """devices:
  pump:
    link: bus
    tags:
      speed: {at: Command.Speed, write: {every: 100ms, for: 2s}}
      lamp: {at: Command.Lamp, write: {every: 100ms, for: 2s}}
      heat: {at: Command.Heat}
      first: {at: Pages.First, write: {every: 100ms, for: 2s}}
      second: {at: Pages.Second, write: {}}
"""


def sent(rig):
    """Return the distinct data since the last call, in order."""
    data = [*dict.fromkeys(data.hex() for _, data, _ in rig.sent)]
    rig.sent.clear()
    return data


def test_each_set_point_expires_independently(tmp_path):
    rig = Rig(tmp_path, PUMP, DATABASE + START_AT_ZERO)
    rig.write("speed", 0x18)
    rig.pass_ms(1500)
    rig.write("lamp", 1)
    rig.pass_ms(1000)
    assert sent(rig) == ["180000", "180100", "000100"]
    assert [rig.reading(tag)[1] for tag in ("speed", "lamp", "heat")] == [
        "uncertain/stale",
        "good",
        "bad/not-yet-read",
    ]
    rig.pass_ms(5000)
    sent(rig)
    rig.write("speed", 2)
    assert sent(rig) == ["020000"]


def test_without_a_start_value_an_expired_neighbour_stops_the_message(tmp_path):
    rig = Rig(tmp_path, PUMP, DATABASE)
    rig.receive(0x200, "090003")
    rig.write("speed", 0x18)
    rig.pass_ms(1500)
    rig.write("lamp", 1)
    rig.pass_ms(1000)
    assert sent(rig) == ["180003", "180103"]
    assert "no current value of Speed" in rig.write("lamp", 1).reason
    rig.receive(0x200, "090003")
    assert rig.write("lamp", 1) is None
    assert sent(rig) == ["090103"]


def test_a_command_for_another_page_does_not_replace_the_repeated_one(tmp_path):
    rig = Rig(tmp_path, PUMP, DATABASE)
    rig.write("first", 5)
    rig.write("second", 6)
    assert sent(rig) == ["0105", "0206"]
    rig.pass_ms(5000)
    assert sent(rig) == ["0105"]


def test_another_sender_overrides_a_value_with_an_unchanged_frame(tmp_path):
    rig = Rig(tmp_path, PUMP.replace("every: 100ms, for: 2s", ""), DATABASE)
    for tag in ("speed", "lamp"):
        rig.receive(0x200, "050000")
        rig.pass_ms(1)
        rig.write(tag, 0x28)
        rig.pass_ms(1)
    assert sent(rig) == ["280000", "052800"]


def test_no_neighbour_is_guessed_after_an_unknown_outcome(tmp_path, monkeypatch):
    async def unconfirmed(_frame, **_options):
        raise UnconfirmedFrameError

    rig = Rig(tmp_path, PUMP, DATABASE + START_AT_ZERO)
    with monkeypatch.context() as patch, pytest.raises(UnconfirmedFrameError):  # noqa: PT012
        patch.setattr(rig, "send", unconfirmed)
        rig.write("speed", 5)
    assert "unknown outcome" in rig.write("lamp", 1).reason
    assert (rig.write("speed", 5), rig.write("lamp", 1)) == (None, None)


def engine(tags, *, keys="", link=""):
    bench = Bench(
        f"links: {{bus: {{driver: can, channel: can0, address: 0x27, name: 5, {link}}}}}\n"
        f"devices: {{engine: {{link: bus, source: 0, {keys} tags: {{{tags}}}}}}}"
    )
    assert bench.problems == []
    bench.wait(S)
    bench.pop_sent()
    return bench


def write(bench, tag, value):
    assert bench.protocol.rejection_reason("engine", tag, value) == ""
    assert asyncio.run(bench.protocol.write(command("engine", tag, value))) is None


def test_j1939_neighbours_are_not_available_whatever_their_start_value(tmp_path):
    database = DATABASE.replace("512 Command: 3", "2348875518 Command: 8") + START_AT_ZERO
    (tmp_path / "a.dbc").write_text(database)
    bench = engine("speed: {at: Command.Speed, write: {}}", link=f"database: {tmp_path}/a.dbc")
    write(bench, "speed", 1)
    assert bench.pop_sent() == ["0C000027 01FFFFFFFFFFFFFF"]


def test_the_status_of_a_device_is_not_sent_back_to_it():
    bench = engine('current: {at: "pgn:61184:16|8@1+"}, target: {at: "pgn:61184:0|16@1+", write: {}}')
    bench.receive("18EF2700 2C0137055A112233")
    write(bench, "target", 500)
    assert bench.pop_sent() == ["18EF0027 F401FFFFFFFFFFFF"]
    assert bench.devices["engine"].now["current"] == (0x37, "good")


def test_a_single_j1939_command_does_not_repeat_an_old_one():
    bench = engine('a: {at: "pgn:61184:0|8@1+", write: {}}, b: {at: "pgn:61184:8|8@1+", write: {}}')
    write(bench, "a", 1)
    write(bench, "b", 2)
    bench.wait(20 * S)
    write(bench, "b", 3)
    assert [frame[9:13] for frame in bench.pop_sent()] == ["01FF", "0102", "FF03"]


TSC1 = """mode: {at: "pgn:0:0|2@1+", type: int, invalid: [], write: {}},
  speed: {at: "pgn:0:8|16@1+ (0.125,0)", write: {every: 10ms, for: 100ms}}"""
PROTECTED = 'messages: {"pgn:0": {counter: "56|4@1+", checksum: "60|4@1+", profile: PROFILE, priority: 3}},'


def test_an_expired_j1939_set_point_is_not_available():
    bench = engine(TSC1)
    write(bench, "speed", 1200)
    bench.wait(2 * S)
    bench.pop_sent()
    write(bench, "mode", 2)
    assert bench.pop_sent() == ["18000027 FEFFFFFFFFFFFFFF"]


@pytest.mark.parametrize(
    ("profile", "first", "counters"),
    [
        # The bytes of data and identifier sum to 0xFD + 0x80 + 0x25 + 4 * 0xFF + 0x0C + 0x27 = 0x5D1.
        ("j1939-tsc1", 0x70, [1, 2, 3, 4, 5, 6, 7, 0, 1, 2]),
        ("j1939", 0xF0, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]),
    ],
)
def test_tsc1_has_its_priority_counter_and_checksum(profile, first, counters):
    keys = PROTECTED.replace("PROFILE", profile)
    bench = engine(TSC1, keys=keys)
    write(bench, "mode", 1)
    bench.pop_sent()
    write(bench, "speed", 1200)
    bench.wait(S + 200 * MS)
    assert {(identifier, data[:7].hex()) for identifier, data, _ in bench.sent} == {
        (0x0C000027 | EXTENDED, "fd8025ffffffff")
    }
    assert [data[7] & 15 for _, data, _ in bench.sent] == counters
    assert bench.sent[0][1][7] & 0xF0 == first
    tags = '{speed: {at: "pgn:0:8|16@1+ (0.125,0)"}}'
    listener = Bench(
        "links: {bus: {driver: can, channel: can0}}\n"
        f"devices: {{controller: {{link: bus, source: 0x27, {keys} tags: {tags}}}}}"
    )
    for frame in bench.sent:
        listener.receive_frame(frame)
    listener.receive_frame((bench.sent[0][0], bytes.fromhex("fd0000ffffffff") + bench.sent[2][1][7:], 0))
    assert listener.devices["controller"].now["speed"] == (1200, "good")
