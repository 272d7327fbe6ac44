"""Controllers that fragment responses, hide their mode, lose data blocks or run out of resources."""

from __future__ import annotations

from asyncio import sleep

import pytest

from gateway.core.driver import LinkState
from tests.drivers.s7.memory_plc import RUN, STOP, HangUp, MemoryPlc, simulate

pytestmark = pytest.mark.slow

SPEED = {"speed": {"at": "DB10.DBW0", "type": "Int", "write": {}}}
BLOCKS = {10: b"\0\x2a"}
GOOD, FROZEN, LOST = (42, "good"), (42, "uncertain/stale"), (None, "bad/comm-lost")


@pytest.mark.parametrize(
    "packets",
    [
        pytest.param(lambda data: [(b"", False), (data, True)], id="empty packet first, as WinAC"),
        pytest.param(lambda data: [(b"", True), (data, False), (b"", True)], id="empty packets around"),
        pytest.param(
            lambda data: [*((bytes([byte]), False) for byte in data), (b"", True)], id="byte by byte"
        ),
    ],
)
def test_a_response_may_come_in_several_packets(tmp_path, packets):
    plc = MemoryPlc(BLOCKS)
    plc.packets = packets

    async def scenario(site):
        assert (site.tag("speed"), await site.write("speed", 7)) == (GOOD, "sent")

    simulate(tmp_path, plc, SPEED, scenario)


@pytest.mark.parametrize("part", [b"", bytes(1000)])
def test_an_endless_response_loses_the_connection(tmp_path, part):
    plc = MemoryPlc(BLOCKS)

    async def scenario(site):
        plc.packets = lambda _: [(part, False)] * (10 if part else 1100)
        await sleep(0.6)
        assert site.tag("speed") == LOST
        assert "expected at most 4096 bytes" in site.link.reason

    simulate(tmp_path, plc, SPEED, scenario)


def hang_up(plc, reference):
    raise HangUp


@pytest.mark.parametrize(
    "habit",
    [
        pytest.param(hang_up, id="hangs up, as LOGO!"),
        pytest.param(lambda plc, reference: None, id="silent"),
        pytest.param(lambda plc, reference: b"nonsense", id="nonsense"),
        pytest.param(MemoryPlc.mode_error_response, id="refuses"),
    ],
)
def test_a_cpu_that_hides_its_mode_is_read_without_a_gap(tmp_path, habit):
    plc = type("Small", (MemoryPlc,), {"mode_response": habit})(BLOCKS)

    async def scenario(site):
        await sleep(200)
        assert set(site.shown.for_tag("speed")[1:]) == {GOOD}
        assert plc.connections <= 5
        assert site.link.is_up
        assert site.link.warning == "the CPU does not report its mode: STOP is not detected"

    simulate(tmp_path, plc, SPEED, scenario)


def test_a_cpu_that_hangs_up_after_refusing_its_mode_is_read(tmp_path):
    class Small(MemoryPlc):
        def mode_response(self, reference):
            self.refused_on = self.connections
            return self.mode_error_response(reference)

        def access(self, *request):
            if self.refused_on == self.connections:
                raise HangUp
            return super().access(*request)

    async def scenario(site):
        await sleep(30)
        assert set(site.shown.for_tag("speed")[-10:]) == {GOOD}

    simulate(tmp_path, Small(BLOCKS), SPEED, scenario)


@pytest.mark.parametrize("habit", [MemoryPlc.mode_error_response, hang_up])
@pytest.mark.parametrize("failing", [{1}, {3}, {1, 2}, {3, 4, 5, 6}])
def test_stop_is_noticed_after_requests_for_the_mode_have_failed(tmp_path, habit, failing):
    class Busy(MemoryPlc):
        def mode_response(self, reference):
            return (habit if self.mode_requests in failing else MemoryPlc.mode_response)(self, reference)

    plc = Busy(BLOCKS)

    async def scenario(site):
        while plc.mode_requests <= max(failing):  # noqa: ASYNC110 - virtual time
            await sleep(1)
        plc.mode = STOP
        await sleep(1.1)
        assert (site.tag("speed"), site.link.warning) == (FROZEN, "")

    simulate(tmp_path, plc, SPEED, scenario)


def test_a_cpu_in_stop_does_not_become_good_by_refusing_its_mode(tmp_path):
    plc = MemoryPlc(BLOCKS)
    plc.mode = STOP

    async def scenario(site):
        plc.mode_response = plc.mode_error_response
        await sleep(20)
        assert GOOD not in site.shown.for_tag("speed")
        del plc.mode_response
        plc.mode = RUN
        await sleep(1)
        assert site.tag("speed") == GOOD

    simulate(tmp_path, plc, SPEED, scenario)


def test_controller_that_connects_but_ignores_reads_is_not_up(tmp_path):
    plc = MemoryPlc(BLOCKS)

    async def scenario(site):
        plc.is_mute, plc.mode = True, STOP
        await sleep(2.6)
        assert site.tag("speed") == LOST
        for _ in range(100):
            assert not site.link.is_up
            await sleep(0.3)
        plc.is_mute, count_before = False, len(site.shown.for_tag("speed"))
        await sleep(35)
        assert site.link.is_up
        assert site.tag("speed") == FROZEN
        assert site.shown.for_tag("speed")[count_before:].count(GOOD) == 0

    simulate(tmp_path, plc, SPEED, scenario)


def test_a_link_without_put_and_get_is_down_with_the_remedy(tmp_path):
    plc = MemoryPlc(BLOCKS)
    plc.errors[4] = [0x8104]

    async def scenario(site):
        assert site.link.state is LinkState.DOWN
        assert "allow PUT/GET" in site.link.reason
        await sleep(11)
        assert (site.link.is_up, site.tag("speed")) == (True, GOOD)

    simulate(tmp_path, plc, SPEED, scenario)


@pytest.mark.parametrize("error", [0x8304, 0x8302, 0x8402, 0xD241])
def test_busy_controller_is_retried_in_next_scan(tmp_path, error):
    plc = MemoryPlc(BLOCKS)

    async def scenario(site):
        plc.errors[4] = [error]
        await sleep(2)
        assert site.shown.for_tag("speed")[-2:] == [(None, "bad/device-failure"), GOOD]

    simulate(tmp_path, plc, SPEED, scenario)


@pytest.mark.parametrize(
    ("error", "outcome"), [(0x8304, "rejected"), (0x8104, "rejected"), (0x8503, "unknown")]
)
def test_a_write_is_rejected_only_if_it_was_certainly_not_executed(tmp_path, error, outcome):
    plc = MemoryPlc(BLOCKS)
    plc.errors[5] = [error]

    async def scenario(site):
        assert (await site.write("speed", 7)).startswith(outcome)

    simulate(tmp_path, plc, SPEED, scenario)


WORDS = {f"t{number}": {"at": f"DB10.DBW{2 * number}", "type": "Int"} for number in range(200)}


async def reads_in_ten_scans(plc):
    before = plc.reads
    await sleep(10)
    return plc.reads - before


@pytest.mark.parametrize("size", [None, 0, 100])
@pytest.mark.parametrize("stays_missing", [0, 1])
def test_a_data_block_that_returns_is_read_with_as_few_requests_as_before(tmp_path, size, stays_missing):
    plc = MemoryPlc({10: bytes(400)})

    async def scenario(site):
        assert await reads_in_ten_scans(plc) == 20
        plc.blocks = {} if size is None else {10: bytes(size)}
        await sleep(3)
        assert site.tag("t198") == (None, "bad/no-such-address")
        assert size is not None or await reads_in_ten_scans(plc) <= 4
        plc.blocks = {10: bytes(400 - stays_missing)}
        await sleep(25)
        assert site.tag("t198") == (0, "good")
        assert await reads_in_ten_scans(plc) == 20

    simulate(tmp_path, plc, WORDS, scenario)


def test_block_rejected_once_does_not_stay_split(tmp_path):
    plc = MemoryPlc({10: bytes(400)})

    def refuse_once(*request):
        del plc.access
        return b"\x05\0\0\0"

    async def scenario(site):
        plc.access = refuse_once
        await sleep(12)
        assert await reads_in_ten_scans(plc) == 20

    simulate(tmp_path, plc, WORDS, scenario)


ORDER = {"order": {"at": "DB10.0.0", "type": "String", "write": {}}, "next": {"at": "DB10.DBB256"}}
LONG = "".join(chr(65 + number % 26) for number in range(254))


@pytest.mark.parametrize("tpdu_exponent", [7, 10])
def test_a_plain_string_is_read_and_written_with_the_smallest_pdu(tmp_path, tpdu_exponent):
    plc = MemoryPlc({10: b"\xfe\3abc" + bytes(251) + b"\7"})
    plc.tpdu_exponent = tpdu_exponent

    async def scenario(site):
        assert site.tag("order") == ("abc", "good")
        assert site.link.counters["negotiated PDU size in bytes"] == 240
        for length in (4, 210, 211, 220, 221, 254, 0):
            before = plc.writes
            assert await site.write("order", LONG[:length]) == "sent"
            assert plc.writes - before == 1 + (length > 210)
            await sleep(1)
            assert (site.tag("order"), site.tag("next")) == ((LONG[:length], "good"), (7, "good"))
        plc.errors[5] = [0, 0x8304]
        assert (await site.write("order", LONG)).startswith("unknown")

    simulate(tmp_path, plc, ORDER, scenario)


def test_a_long_string_that_changes_between_requests_is_never_mixed(tmp_path):
    class Changing(MemoryPlc):
        is_changing = True

        def access(self, *request):
            if self.is_changing:
                self.blocks[10][2:256] = bytes([65 + self.reads % 26]) * 254
            return super().access(*request)

    plc = Changing({10: b"\xfe\xfe" + bytes(255)})

    async def scenario(site):
        assert site.tag("order") == (None, "bad/device-failure")
        plc.is_changing = False
        await sleep(1)
        assert len(set(site.tag("order")[0])) == 1

    simulate(tmp_path, plc, ORDER, scenario)


@pytest.mark.parametrize(
    ("text", "encoding", "shown"),
    [
        ("Größe".encode("cp1252"), None, "Größe"),
        ("Größe".encode(), None, None),
        (b"a\x81b", None, None),
        ("Größe".encode(), "utf-8", "Größe"),
        ("Größe".encode("cp1252"), "utf-8", None),
        ("Ä°".encode("cp1252"), "windows-1252", "Ä°"),
    ],
)
def test_text_in_another_encoding_is_not_good(tmp_path, text, encoding, shown):
    plc = MemoryPlc({10: b"\0\x2a" + (bytes([10, len(text)]) + text).ljust(12)})
    name = {"at": "DB10.2.0", "type": "String[10]", **({"encoding": encoding} if encoding else {})}

    async def scenario(site):
        assert (site.tag("name"), site.tag("speed")) == ((shown, "good" if shown else "bad/invalid"), GOOD)
        assert shown or "set `encoding`" in site.reason

    simulate(tmp_path, plc, {**SPEED, "name": name}, scenario)


def test_a_controller_is_not_lost_while_the_first_connection_is_opened(tmp_path):
    plc = MemoryPlc(BLOCKS)
    open_connection = plc.open_connection

    async def open_slowly(*args, **options):
        await sleep(1.5)
        return await open_connection(*args, **options)

    async def scenario(site):
        await sleep(1.5)
        assert site.tag("speed") == GOOD
        assert [device.failures for device in site.link.devices] == [0]

    plc.open_connection = open_slowly
    simulate(tmp_path, plc, SPEED, scenario)


def test_a_slowly_scanned_tag_follows_the_mode_at_once(tmp_path):
    plc = MemoryPlc(BLOCKS)

    async def scenario(site):
        for plc.mode, expected in [(RUN, GOOD), (STOP, FROZEN), (RUN, GOOD)]:
            await sleep(2)
            assert site.tag("slow") == expected

    simulate(tmp_path, plc, SPEED | {"slow": {"at": "DB10.DBW0", "type": "Int", "scan": "slow"}}, scenario)


@pytest.mark.parametrize(("tag", "value"), [("speed", 1), ("table", [1] * 200)])
def test_an_interrupted_write_says_whether_it_may_be_partial(tmp_path, tag, value):
    plc = MemoryPlc({10: bytes(400)})
    table = {"at": "DB10.0.0", "type": "Array[0..199] of Int", "write": {}}

    async def scenario(site):
        plc.is_mute = True
        result = await site.write(tag, value)
        assert result.startswith("unknown ")
        assert result.endswith("a part of the value may have been written") == (tag == "table")

    simulate(tmp_path, plc, SPEED | {"table": table}, scenario)
