"""Every record of a whole gateway gets one outcome, and a loss stays visible until it is acknowledged."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import re

import pytest

from gateway.core.health.accounting import DropReason
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support.virtual_time import run
from tests.system.waiting import ROOT

pytestmark = pytest.mark.slow

DEVICE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:8080"}
devices:
  d:
    link: memory
    tags:
      a: {type: float, write: {min: 0, max: 999}, attributes: {hall: north}}
      b: {type: float, write: {min: 0, max: 999}, attributes: {hall: north, other: b}}
links:
  memory: {driver: memory}
"""
UPLINK = """
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883", version: "5", backoff: {max: 2s}}}
publish: [{uplink: cloud, topic: "t/{tag}", where: {hall: north}, buffer: {}}]
"""
SITE = DEVICE + UPLINK
MOVED = SITE.replace("attributes: {hall: north}", "attributes: {hall: south}")
ALARMS = "alarms: {own: true}\n"
TAG_ALARM = "      c: {type: float, write: {min: 0, max: 9}, alarm: {high: 5}}\n"
YEAR_NS = 365 * 86_400 * 10**9  # `keep` is ten years by default
TERMS = ("delivered", "waiting", "set_aside", "dropped")


class AccountsMachine(Machine):
    """A gateway whose broker is unreachable until `connect`."""

    value = 0
    is_rejecting = False

    async def begin(self, text):
        self.configure(text)
        await self.start()
        await self.write(5)

    async def change(self, text):
        self.configure(text)
        assert await self.reload() == ()
        await self.account()

    async def restart(self):
        await asyncio.sleep(3)
        await self.power_cut()
        self.boot()
        await self.start()

    async def write(self, count):
        for _ in range(count):
            self.value += 1
            response = await self.request("POST", f"/v1/writes?tag=d/a&value={self.value}")
            assert response.status < 300, response
            await asyncio.sleep(1)

    async def connect(self):
        async def serve(reader, writer):
            broker = BrokerConnection(writer, lambda topic, _: not (self.is_rejecting and topic == "t/a"))
            with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
                while True:
                    await broker.serve_packet(reader)

        await asyncio.start_server(serve, "127.0.0.1", 1883)
        await asyncio.sleep(10)

    async def get(self, path):
        return (await self.request("GET", path)).json()

    async def account(self):
        """Check that all accounts balance, and return the first."""
        accounts = (await self.get("/v1/status"))["receivers"]
        for account in accounts:
            assert account["accepted"] == sum(account[term] for term in TERMS), account
            assert min(account[term] for term in TERMS) >= 0, account
        return accounts[0]

    async def losses(self):
        return {loss["reason"]: loss["records"] for loss in (await self.get("/v1/losses"))["losses"]}

    async def has_alarm(self):
        await asyncio.sleep(4)
        return b"data lost" in (await self.request("GET", "/v1/alarms")).body

    async def lose_backlog(self, more=""):
        await self.begin(SITE.replace("\nlinks:", f"\n{more}links:"))
        await self.outlast_buffer()

    async def outlast_buffer(self):
        for _year in range(13):
            self.clock.boot_ns -= YEAR_NS
            await asyncio.sleep(2)
        await self.connect()


@pytest.fixture
def play(tmp_path):
    async def main(story):
        site = AccountsMachine(1, tmp_path)
        try:
            await story(site)
        finally:
            await site.stop()

    return lambda story: run(main(story))


@pytest.mark.parametrize("buffer", ["{}", "{durability: spill}"])
def test_a_backlog_is_counted_once_across_reloads_and_restarts(play, buffer):
    text = SITE.replace("buffer: {}", f"buffer: {buffer}") + "journal: {history: {keep: 1d}}\n"

    async def story(site):
        await site.begin(text)
        before = await site.account()
        assert before["waiting"] == before["accepted"] >= 5
        await site.change(text.replace("max: 2s", "max: 3s"))
        assert await site.account() == before
        await site.change(re.sub(r"(?m)^(uplinks|publish).*", "", text))
        assert await site.account() == before
        await site.change(text)
        await site.restart()
        assert (await site.account())["waiting"] >= before["waiting"]
        await site.connect()
        for account in (await site.get("/v1/status"))["receivers"]:
            assert account["delivered"] == account["accepted"] >= 5
        assert account["kind"] == "history"

    play(story)


def test_a_reload_moves_a_tag_of_a_running_link_into_and_out_of_a_rule(play):
    async def story(site):
        await site.begin(MOVED)
        await site.connect()
        for text, published in (SITE, 3), (MOVED, 0):
            await site.change(text)
            await asyncio.sleep(2)
            before = await site.account()
            await site.write(3)
            assert (await site.account())["delivered"] == before["delivered"] + published
        assert not await site.losses()

    play(story)


def test_a_loss_is_logged_once_and_warns_until_it_is_acknowledged(play):
    async def story(site):
        await site.lose_backlog()
        losses = await site.losses()
        assert losses == (await site.account())["dropped_by"]
        assert losses["too_old"] >= 5
        assert sum(record.msg == "records dropped" for record in site.logs) == 1
        assert b'reason="too_old"' in (await site.request("GET", "/metrics")).body
        await site.restart()
        assert await site.losses() == losses
        health = await site.get("/healthz")
        assert health["ok"]
        assert "gateway losses acknowledge" in health["warnings"][0]
        assert (await site.request("POST", "/v1/losses/acknowledge?unknown=1")).status == 400
        assert (await site.request("POST", "/v1/losses/acknowledge?why=seen")).json()["losses"]
        await site.restart()
        assert not await site.losses()
        assert not (await site.get("/healthz")).get("warnings")

    play(story)


def test_a_full_disk_delays_saving_a_loss(play):
    async def story(site):
        await site.begin(SITE)
        await asyncio.sleep(2)
        site.disk.fill()
        await site.outlast_buffer()
        losses = await site.losses()
        site.disk.free()
        await site.restart()
        assert await site.losses() == losses != {}

    play(story)


@pytest.mark.parametrize("is_freed", [True, False])
def test_an_acknowledgement_on_a_full_disk_lasts_once_it_is_audited(play, tmp_path, is_freed):
    async def story(site):
        await site.lose_backlog(ALARMS)
        site.disk.fill()
        assert (await site.request("POST", "/v1/losses/acknowledge?why=noted")).status == 200
        await asyncio.sleep(5)
        assert not await site.losses()
        if is_freed:
            site.disk.free()
            assert not await site.has_alarm()
        await site.restart()
        assert bool(await site.losses()) == await site.has_alarm() != is_freed
        assert sum(path.read_text().count("noted") for path in tmp_path.rglob("uplinks-*.jsonl")) == is_freed
        site.disk.free()

    play(story)


def test_a_loss_that_was_never_saved_raises_the_alarm_until_it_is_acknowledged(play):
    async def story(site):
        await site.begin(SITE)
        await asyncio.sleep(2)
        site.disk.fill()
        await site.outlast_buffer()
        await site.restart()
        site.disk.free()
        await site.restart()
        assert await site.has_alarm()
        assert (await site.request("POST", "/v1/losses/acknowledge")).status == 200
        await site.restart()
        assert not await site.has_alarm()

    play(story)


def test_the_alarm_can_be_disabled(play):
    async def story(site):
        await site.lose_backlog("alarms: {own: false}\n")
        assert await site.losses()
        assert not await site.has_alarm()

    play(story)


def test_without_an_alarm_list_only_an_acknowledgement_of_the_current_loss_counts(play):
    async def story(site):
        await site.lose_backlog()
        [alarm] = (await site.get("/v1/alarms"))["alarms"]
        acknowledge = "do=acknowledge&name=g&sequence="
        for query in "do=out-of-service&name=*", "do=acknowledge&name=d", f"{acknowledge}1":
            assert (await site.request("PUT", f"/v1/alarms?{query}")).status == 409
        assert (await site.request("PUT", f"/v1/alarms?{acknowledge}{alarm['sequence']}")).status == 200
        assert (await site.request("GET", "/v1/alarms")).status == 404

    play(story)


@pytest.mark.diagonal
@pytest.mark.parametrize("more", ["", ALARMS, TAG_ALARM], ids=["defaults", "system alarms", "tag alarm"])
@pytest.mark.parametrize(
    "request_line", ["POST /v1/losses/acknowledge", "PUT /v1/alarms?name=g:data%20lost&do=acknowledge"]
)
def test_one_acknowledgement_ends_the_alarm_and_the_warning(play, request_line, more):
    async def story(site):
        await site.lose_backlog(more)
        await site.restart()
        await asyncio.sleep(70)
        assert await site.has_alarm()
        response = await site.request(*request_line.split())
        assert response.status == 200, response
        assert not await site.has_alarm()
        assert not await site.losses()

    play(story)


def test_a_failed_disk_drops_records_for_the_history_and_an_unreachable_receiver(play):
    async def story(site):
        plc = '  plc: {host: "127.0.0.1:502", unit: 1, tags: {c: {at: "hr:0", type: int16}}}\n'
        text = SITE.replace("devices:\n", "devices:\n" + plc).replace(
            "where: {hall: north}", "report: {heartbeat: 2s}"
        )
        await site.begin(text + "journal: {history: {keep: 1d}, on_failure: live_only}\n")
        site.disk.sync_error = errno.EIO
        await asyncio.sleep(20)
        await site.connect()
        assert (await site.account())["waiting"] <= 2
        losses = (await site.get("/v1/losses"))["losses"]
        assert {(loss["kind"], loss["reason"]) for loss in losses} == {
            ("rule", "unstored"),
            ("history", "unstored"),
        }

    play(story)


def test_an_outage_of_a_year_loses_nothing_by_default(play):
    async def story(site):
        await site.begin(SITE)
        for _month in range(12):
            site.clock.boot_ns -= YEAR_NS // 12
            await asyncio.sleep(2)
        await site.connect()
        account = await site.account()
        assert account["delivered"] == account["accepted"] >= 5

    play(story)


@pytest.mark.parametrize("is_changed", [False, True])
def test_expiry_under_the_default_limit_is_a_loss(play, is_changed):
    async def story(site):
        await site.begin(SITE)
        if is_changed:
            await site.change(SITE.replace("where: {hall: north}", "match: d/b"))
            await site.restart()
        for _year in range(13):
            site.clock.boot_ns -= YEAR_NS
            await asyncio.sleep(2)
        await site.account()
        assert (await site.get("/v1/losses"))["losses"][0]["reason"] == "too_old"
        assert "expired" not in str((await site.get("/v1/status"))["receivers"])

    play(story)


def test_a_configured_expiry_is_counted_without_an_alarm(play):
    async def story(site):
        await site.begin(SITE.replace("buffer: {}", "buffer: {keep: 10s}"))
        await asyncio.sleep(150)
        account = await site.account()
        assert account["dropped_by"] == {"expired": account["accepted"]}
        assert not await site.losses()

    play(story)


@pytest.mark.parametrize(("action", "outcome"), [("resend", "delivered"), ("discard", "dropped")])
def test_rejected_records_stay_set_aside_until_they_have_an_outcome(play, action, outcome):
    async def story(site):
        site.is_rejecting = True
        await site.begin(SITE)
        await site.connect()
        assert (await site.account())["set_aside"] >= 5
        await site.restart()
        await asyncio.sleep(5)
        before = await site.account()
        assert before["set_aside"] >= 5
        site.is_rejecting = action == "discard"
        assert (await site.request("PUT", f"/v1/uplinks/refused?do={action}&uplink=cloud")).status == 200
        await asyncio.sleep(10)
        after = await site.account()
        assert (after["set_aside"], after[outcome]) == (0, before[outcome] + before["set_aside"])
        assert await site.losses() == after["dropped_by"]

    play(story)


@pytest.mark.parametrize(
    ("link", "point"),
    [
        ("driver: iec104, role: server", "1001, common_address: 1, type: float"),
        ("driver: dnp3, role: outstation, local: 10, masters: {main: 1}", "ai:0"),
    ],
)
def test_events_that_a_server_no_longer_exposes_are_set_aside(play, link, point):
    address, _, keys = point.partition(",")
    text = f"""{DEVICE}  s: {{{link}, listen: "127.0.0.1:2404"}}
bridge: [{{from: d/a, to: {{point: "s/{address}", {keys}}}}}]
"""

    async def story(site):
        await site.begin(text)
        await site.change(text.replace("from: d/a", "from: d/b"))
        _, writer = await asyncio.open_connection("127.0.0.1", 2404)
        writer.write(bytes.fromhex("680407000000") if "iec104" in link else b"")  # STARTDT
        await asyncio.sleep(5)
        writer.close()
        assert (await site.account())["kind"] == "server"
        assert sum(account["set_aside"] for account in (await site.get("/v1/status"))["receivers"]) >= 5
        assert not await site.losses()

    play(story)


def test_the_manual_lists_every_drop_reason():
    manual = (ROOT / "docs/operate/accounting.md").read_text()
    for reason in DropReason:
        assert (
            f"| `{reason.value}` | {reason.description} | {'no' if reason.is_configured else 'yes'} |"
            in manual
        )


def test_no_shipped_code_finishes_an_entry_without_an_outcome():
    call = re.compile(r"(?<!message)\.acknowledge\(\)|outbox\.acknowledge\(")
    texts = {
        path: path.read_text() for name in ("gateway", "drivers") for path in (ROOT / name).rglob("*.py")
    }
    users = [path.name for path, text in texts.items() if ".acknowledge(" in text and call.search(text)]
    assert sorted(users) == ["outbox_entry.py", "spool.py"]  # `Entry` itself, and the spool's own records


def test_a_record_that_expires_in_memory_is_counted_once_after_a_power_cut(play):
    link = 'driver: dnp3, role: outstation, local: 10, masters: {main: 1}, listen: "127.0.0.1:2404"'
    text = f'{DEVICE}  s: {{{link}}}\nbridge: [{{from: d/a, to: {{point: "s/ai:0"}}}}]\n'

    async def story(site):
        await site.begin(text)
        for _year in range(13):
            site.clock.boot_ns -= YEAR_NS
            await asyncio.sleep(2)
        for _ in range(2):
            await site.restart()
            await site.account()
            assert await site.losses() == {"too_old": site.value}

    play(story)
