"""Without `expect`, a data block with a new length gives no good value and takes no write."""

import asyncio
import json

import pytest

from gateway.core.command import Assignment
from gateway.core.pair.shared_state import Replacement
from gateway.features.backup.restore import restore
from gateway.features.backup.save import save
from tests.drivers.s7.memory_plc import HangUp, MemoryPlc, simulate
from tests.runtime import s7_cell

pytestmark = pytest.mark.slow

DOUBTFUL = "uncertain/config-fault"
REASON = "DB1 has changed its length from 16 to 18 bytes"
SPEED = {"speed": {"at": "DB1.DBW2", "type": "uint16", "write": {}}}


class S7300(MemoryPlc):
    reports_lengths = True

    def __init__(self):
        super().__init__({1: bytes(16), 2: bytes(2)})

    def download(self, word=0):
        self.blocks[1][:0] = word.to_bytes(2)


def play(folder, story, reports_lengths=True, **device):
    tags = {
        "level": {"at": "DB1.DBW0", "type": "uint16", "alarm": {"high": 90}},
        "horn": {"at": "DB1.DBX4.0", "write": {"pulse": "5s"}},
        "other": {"at": "DB2.DBW0", "type": "uint16", "write": {}},
        "speed": dict(SPEED["speed"]),
    }
    plc = S7300()
    plc.reports_lengths = reports_lengths
    s7_cell.play(folder, {"devices": {"mixer": {"link": "plc", "tags": tags, **device}}}, story, plc)


async def write(cell, tag="speed", value=7):
    result = await cell.call(lambda: cell.gateway.dispatcher.command("mixer", tag, value, issuer="test"))
    return f"{result.outcome.value} {result.reason}".strip()


async def is_blocked(cell):
    """Return whether the block is in doubt, which its values and its commands must both show."""
    await asyncio.sleep(3)
    state = cell.read("mixer/level")[1], (await write(cell)).split()[0]
    assert state in {(DOUBTFUL, "rejected"), ("good", "sent")}
    return state[0] == DOUBTFUL


async def release(cell, tag="mixer/level"):
    return await cell.request("DELETE", f"/v1/interventions/{tag}?why=checked")


def test_a_download_blocks_only_its_block_until_a_release(tmp_path):
    async def story(cell):
        cell.plc.download(99)
        assert (await write(cell)).startswith(f"rejected {REASON}")
        assert cell.plc.writes == 0
        assert await write(cell, "other") == "sent"
        assert set(await cell.alarms()) == {"link plc:degraded", "mixer/level:high"}
        assert REASON in json.dumps(await cell.get("/v1/alarms"))
        assert (cell.read("mixer/level"), cell.read("mixer/other")) == ((99, DOUBTFUL), (7, "good"))
        listed = (await cell.get("/v1/interventions"))["interventions"]
        assert {item["tag"] for item in listed} == {"mixer/level", "mixer/horn", "mixer/speed"}
        assert (await release(cell)).json() == {"interventions": []}
        assert not await is_blocked(cell)
        assert set(await cell.alarms()) == {"mixer/level:high"}
        audit = "".join(path.read_text() for path in (cell.state / "audit").glob("interventions*"))
        assert REASON in audit
        assert "checked" in audit
        await cell.kill()
        await cell.start()
        assert not await is_blocked(cell)

    play(tmp_path, story)


def test_the_release_of_other_overrides_confirms_nothing(tmp_path):
    async def story(cell):
        cell.plc.download()
        for tag in ("mixer/speed", "*/*"):
            await cell.request("PUT", "/v1/interventions/mixer/speed?do=inhibit")
            assert (await release(cell, tag))[0] == 200
            assert await is_blocked(cell)
        assert f"nothing was released: {REASON}" in json.dumps((await release(cell, "*/*")).json())

    play(tmp_path, story)


def test_a_recipe_writes_nothing_just_after_a_download(tmp_path):
    async def story(cell):
        recipe = [Assignment(device="mixer", tag=tag, value=9) for tag in ("other", "speed")]
        cell.plc.download()
        result = await cell.call(lambda: cell.gateway.dispatcher.command_all(recipe, issuer="test"))
        assert (result.outcome.value, cell.plc.writes) == ("rejected", 0)
        assert result.reason.startswith(f"mixer/speed: {REASON}")

    play(tmp_path, story)


def test_an_edit_confirms_only_the_tags_that_it_moves(tmp_path):
    async def story(cell):
        mixer = cell.site["devices"]["mixer"]
        tags = mixer["tags"]

        async def doubtful():
            await cell.apply()
            listed = {item["tag"] for item in (await cell.get("/v1/interventions"))["interventions"]}
            names = {name for name in tags if cell.read(f"mixer/{name}")[1] == DOUBTFUL}
            assert listed == {f"mixer/{name}" for name in names}
            assert (await write(cell)).startswith("rejected" if "speed" in names else "sent")
            return names

        cell.plc.download()
        cell.site["links"] = {"line": cell.site["links"]["plc"]}
        mixer["link"], tags["siren"], tags["other"]["at"] = "line", tags.pop("horn"), "DB3.DBW0"
        assert await doubtful() == {"level", "siren", "speed"}
        tags.update({f"spare{bit}": {"at": f"DB1.DBX{12 + bit // 8}.{bit % 8}"} for bit in range(30)})
        siren = tags.pop("siren")
        assert await doubtful() == {"level", "speed"}
        tags["siren"], tags["level"]["at"], tags["speed"]["at"] = siren, "DB1.DBW2", "DB1.DBW6"
        assert await doubtful() == {"siren"}
        tags["level"]["at"], tags["speed"]["at"] = "DB1.DBW0", "DB1.DBW2"
        assert await doubtful() == {"level", "siren", "speed"}
        del cell.plc.blocks[1][:2]
        assert await doubtful() == {f"spare{bit}" for bit in range(30)}

    play(tmp_path, story)


def test_a_confirmation_outlasts_an_edit_but_not_a_download(tmp_path):
    async def story(cell):
        cell.plc.download()
        assert await is_blocked(cell)
        await release(cell)
        cell.site["devices"]["mixer"]["tags"]["spare"] = {"at": "DB1.DBW12", "type": "uint16"}
        await cell.apply()
        assert not await is_blocked(cell)
        del cell.plc.blocks[1][:2]
        assert await is_blocked(cell)

    play(tmp_path, story)


@pytest.mark.parametrize("is_noticed", [False, True])
def test_a_bridge_resumes_after_the_release(tmp_path, is_noticed):
    async def story(cell):
        cell.site["bridge"] = [{"from": "mixer/other", "to": "mixer/speed"}]
        cell.site["devices"]["mixer"]["tags"]["other"]["scan"] = "fast"
        cell.site["scan"] = {"fast": "50ms"}
        await cell.apply()
        cell.plc.download()
        await asyncio.sleep(3 * is_noticed)
        cell.plc.blocks[2][1] = 55
        await asyncio.sleep(30)
        assert cell.plc.blocks[1][3] == 0
        audit = "".join(path.read_text() for path in (cell.state / "audit").rglob("*") if path.is_file())
        assert 0 < audit.count(REASON) <= 2
        await release(cell)
        await asyncio.sleep(3)
        assert cell.plc.blocks[1][3] == 55

    play(tmp_path, story)


def test_a_bridge_resumes_when_expect_matches_again(tmp_path):
    async def story(cell):
        cell.site["bridge"] = [{"from": "mixer/other", "to": "mixer/speed"}]
        await cell.apply()
        cell.plc.blocks[1][15], cell.plc.blocks[2][1] = 1, 55
        await asyncio.sleep(30)
        audit = "".join(path.read_text() for path in (cell.state / "audit").rglob("*") if path.is_file())
        assert (cell.plc.blocks[1][3], audit.count("does not fit") in {1, 2}) == (0, True)
        cell.plc.blocks[1][15] = 0
        await asyncio.sleep(3)
        assert cell.plc.blocks[1][3] == 55

    play(tmp_path, story, expect={"layout": {"at": "DB1.DBW14", "values": [0], "covers": "DB1"}})


def test_a_fast_scan_passes_on_no_moved_value(tmp_path):
    async def story(cell):
        cell.site["bridge"] = [{"from": "mixer/level", "to": "mixer/other"}]
        cell.site["devices"]["mixer"]["tags"]["level"]["scan"] = "fast"
        cell.site["scan"], cell.plc.delay_s = {"fast": "200ms"}, 0.002
        await cell.apply()
        await asyncio.sleep(0.35)
        cell.plc.download(222)
        await asyncio.sleep(3)
        assert (cell.read("mixer/level"), cell.plc.blocks[2]) == ((222, DOUBTFUL), bytes(2))

    play(tmp_path, story)


def test_no_message_suggests_the_release_of_a_fitters_inhibit(tmp_path):
    async def story(cell):
        await cell.request("PUT", "/v1/interventions/mixer/speed?do=inhibit")
        cell.plc.download()
        await cell.alarms()
        alarms = json.dumps(await cell.get("/v1/alarms"))
        assert (REASON in alarms, "release mixer/" in alarms) == (True, False)
        listed = (await cell.get("/v1/interventions"))["interventions"]
        confirming = {item["tag"] for item in listed if "confirms" in item.get("why", "")}
        assert confirming == {"mixer/level", "mixer/horn"}

    play(tmp_path, story)


def test_a_matching_expect_confirms_the_tags(tmp_path):
    async def story(cell):
        cell.plc.blocks[1] += bytes(2)
        assert not await is_blocked(cell)
        cell.plc.blocks[2] += bytes(2)
        assert (await write(cell, "other")).startswith("rejected DB2 has changed its length")

    play(tmp_path, story, expect={"layout": {"at": "DB1.DBW14", "values": [0], "covers": "DB1"}})


def test_an_added_expect_ends_a_doubt_only_if_it_matches(tmp_path):
    async def story(cell):
        cell.plc.blocks[1] += (4711).to_bytes(2)
        assert await is_blocked(cell)
        entry = {"at": "DB1.DBW16", "values": [4712], "covers": "DB1"}
        cell.site["devices"]["mixer"]["expect"] = {"layout": entry}
        await cell.apply()
        assert (await write(cell)).startswith("rejected")
        entry["values"] = [4711]
        await cell.apply()
        assert not await is_blocked(cell)

    play(tmp_path, story)


@pytest.mark.parametrize("reports_again", [True, False])
def test_a_doubt_survives_a_kill(tmp_path, reports_again):
    async def story(cell):
        cell.plc.download()
        assert await is_blocked(cell)
        await cell.kill()
        cell.plc.reports_lengths = reports_again
        await cell.start()
        assert await is_blocked(cell)
        await release(cell)
        assert not await is_blocked(cell)

    play(tmp_path, story)


def test_a_gateway_without_a_stored_length_accepts_the_first(tmp_path):
    """As after an upgrade."""

    async def story(cell):
        await cell.stop()
        cell.plc.download()
        cell.plc.reports_lengths = True
        await cell.start()
        assert not await is_blocked(cell)
        cell.plc.download()
        assert await is_blocked(cell)

    play(tmp_path, story, reports_lengths=False)


def test_a_download_in_the_order_of_the_manual_blocks_no_corrected_tag(tmp_path):
    async def story(cell):
        mixer = cell.site["devices"]["mixer"]
        mixer["enabled"] = False
        await cell.apply()
        cell.plc.download()
        mixer["tags"]["speed"]["at"] = "DB1.DBW6"
        await cell.apply()
        del mixer["enabled"]
        await cell.apply()
        assert (await write(cell), cell.read("mixer/level")[1]) == ("sent", DOUBTFUL)
        await release(cell)
        assert not await is_blocked(cell)

    play(tmp_path, story)


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_download_while_the_gateway_is_stopped(tmp_path, is_restored):
    async def story(cell):
        await cell.stop()
        if is_restored:
            save(tmp_path / "backup", config=cell.config, state=cell.state, with_secrets=True, version="1")
            cell.state.rename(tmp_path / "old")
            restore(tmp_path / "backup", config=cell.config, state=cell.state, force=True)
        cell.plc.download()
        await cell.start()
        assert await is_blocked(cell)

    play(tmp_path, story)


def test_a_pair_shares_a_confirmation_but_not_the_first_length(tmp_path):
    shared = {}

    async def confirming(cell):
        positions = cell.gateway.links.resume_positions()
        cell.plc.download()
        assert await is_blocked(cell)
        assert not (await cell.call(positions.shared_entries))[0]
        await release(cell)
        await asyncio.sleep(3)
        shared.update((await cell.call(positions.shared_entries))[0])

    async def partner(cell):
        cell.plc.download()
        assert await is_blocked(cell)
        changes = {key: Replacement(old=None, new=value) for key, value in shared.items()}
        await cell.call(lambda: cell.gateway.links.resume_positions().merge_entries(changes))
        assert not await is_blocked(cell)

    play(tmp_path / "1", confirming)
    play(tmp_path / "2", partner)


def test_the_end_of_a_pulse_is_not_held(tmp_path):
    async def story(cell):
        pulse = asyncio.create_task(write(cell, "horn", value=True))
        await asyncio.sleep(1)
        assert cell.plc.blocks[1][4] == 1
        cell.plc.blocks[1] += bytes(2)
        await asyncio.sleep(5)
        assert cell.read("mixer/horn") == (False, DOUBTFUL)
        await pulse

    play(tmp_path, story)


def test_the_end_of_an_interrupted_pulse_is_not_held(tmp_path):
    async def story(cell):
        pulse = asyncio.create_task(write(cell, "horn", value=True))
        await asyncio.sleep(1)
        pulse.cancel()
        await cell.kill()
        assert cell.plc.blocks[1][4] == 1
        cell.plc.blocks[1] += bytes(2)
        await cell.start()
        await asyncio.sleep(10)
        assert cell.read("mixer/horn") == (False, DOUBTFUL)

    play(tmp_path, story)


def test_a_handshake_writes_nothing_and_stores_no_good_record(tmp_path):
    async def story(cell):
        await asyncio.sleep(0.3)
        cell.plc.download(5)
        await asyncio.sleep(30)
        assert cell.plc.writes == 0
        assert cell.read("cycle/force")[1] != "good"

    s7_cell.play(
        tmp_path, s7_cell.handshake_site() | {"scan": {"fast": "50ms", "slow": "1h"}}, story, S7300()
    )


class Disconnecting(MemoryPlc):
    def info_response(self, reference, number):
        raise HangUp


class Silent(MemoryPlc):
    def info_response(self, reference, number):
        return None


class Logo(Disconnecting):
    def mode_response(self, reference):
        return self.mode_error_response(reference)


@pytest.mark.parametrize(
    ("kind", "requests", "connections"),
    [(MemoryPlc, 1, 1), (Logo, 0, 1), (Disconnecting, 1, 2), (Silent, 1, 2)],
)
def test_a_cpu_that_reports_no_length_works_as_before(tmp_path, kind, requests, connections):
    plc = kind({1: bytes(4)})

    async def scenario(site):
        await asyncio.sleep(3)
        plc.blocks[1] += bytes(2)
        assert await site.write("speed", 7) == "sent"
        await asyncio.sleep(120)
        assert (site.tag("speed"), site.link.losses, site.link.connects) == ((7, "good"), (), 1)
        assert (plc.info_requests, plc.connections) == (requests, connections)

    simulate(tmp_path, plc, SPEED, scenario)


def test_a_block_that_was_missing_is_checked_before_the_next_write(tmp_path):
    plc = S7300()

    async def scenario(site):
        del plc.blocks[1]
        await asyncio.sleep(5)
        assert site.link.losses == ()
        plc.blocks[1] = bytearray(18)
        assert (await site.write("speed", 7)).startswith(f"rejected {REASON}")

    simulate(tmp_path, plc, SPEED, scenario)


def test_the_checks_of_many_blocks_take_a_small_share_of_the_line(tmp_path):
    plc = S7300()
    plc.blocks, plc.delay_s = {number: bytearray(2) for number in range(1, 41)}, 0.01
    tags = {f"t{number}": {"at": f"DB{number}.DBW0", "type": "uint16"} for number in plc.blocks}

    async def scenario(_site):
        plc.info_requests = 0
        await asyncio.sleep(60)
        assert 0 < plc.info_requests * plc.delay_s <= 0.05 * 60

    simulate(tmp_path, plc, tags, scenario)
