"""The client against OpenIEC61850, which has its own error codes and sends only unbuffered reports."""

import subprocess
import sys
from pathlib import Path

import pytest

from gateway.core.command import Outcome
from gateway.features.demo.ports import free_port
from tests.drivers.iec61850.relay_rig import in_loop, running, until
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = [pytest.mark.interop, pytest.mark.long]

SOURCES = Path(__file__).with_name("openiec61850_peer")
START_MS = 1_772_366_400_000
TAGS = {
    "breaker": {"at": "LD0/CSWI1.Pos.stVal", "type": "double", "write": {}},
    "isolator": {"at": "LD0/CSWI2.Pos.stVal", "type": "double", "write": {}},
    "l1": {"at": "LD0/PTOC1.Str.phsA", "type": "bool"},
    "l2": {"at": "LD0/PTOC1.Str.phsB", "type": "bool"},
    "current": {"at": "LD0/GGIO1.AnIn1.mag.f", "type": "float"},
}
UNBUFFERED = {"tags": TAGS, "reports": ["LD0/LLN0.status", "LD0/LLN0.values"], "instance": 2}


class Relay:
    def __init__(self, process, port):
        self.port, self._process = port, process

    def read_line(self):
        return self._process.stdout.readline().strip()

    def set(self, at, value, after_ms=0):
        print(f"Q1{at}", "MX" if "AnIn" in at else "ST", value, START_MS + after_ms, file=self._process.stdin)
        assert self.read_line() == "done"


@pytest.fixture(scope="module")
def class_path(tmp_path_factory):
    folder = tmp_path_factory.mktemp("openiec61850")
    path = f"{require('openiec61850')}/*:{SOURCES}:{folder}"
    command = ["javac", "-cp", path, "-d", folder, SOURCES / "Server.java"]
    subprocess.run(command, check=True, timeout=scaled_timeout(60))
    return path


@pytest.fixture
def relay(class_path):
    port = free_port()
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        class_path,
        "Server",
        SOURCES / "relay.cid",
        str(port),
    ]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
    ) as java:
        try:
            relay = Relay(java, port)
            assert relay.read_line() == "ready"
            yield relay
        finally:
            java.kill()


def events(site, tag):
    rows = site.store.rows(tag, "EVENT", "HISTORY")
    return [(value, quality, round(time_ns / 10**6) - START_MS) for value, quality, time_ns in rows]


@in_loop
async def test_unbuffered_blocks_report_each_change_once_with_its_time(relay, tmp_path):
    async with running(tmp_path, relay.port, **UNBUFFERED) as site:
        await site.shows("l1", False)
        await site.shows("current", 0)
        relay.set(TAGS["l1"]["at"], True, 10)
        relay.set(TAGS["l2"]["at"], True, 20)
        relay.set(TAGS["l1"]["at"], False, 30)
        relay.set(TAGS["current"]["at"], 41.7, 40)
        relay.set(TAGS["breaker"]["at"], "ON", 50)
        relay.set("LD0/CSWI1.Pos.q", "INVALID", 60)
        await site.shows("breaker", None, "bad/invalid")
        await site.shows("current", 41.7)
        assert events(site, "l1") == [(True, "good", 10), (False, "good", 30)]
        assert events(site, "l2") == [(True, "good", 20)]
        assert events(site, "current") == [(41.7, "good", 40)]
        assert events(site, "breaker") == [(2, "good", 50), (None, "bad/invalid", 60)]
        assert (site.problem(), site.report().losses) == ("", ())


@in_loop
async def test_block_that_stays_enabled_after_a_disconnect_is_polled_and_named(relay, tmp_path):
    """This server never clears RptEna by itself, and has no Owner that would show whose block it is."""
    async with running(tmp_path, relay.port, **UNBUFFERED) as site:
        await site.shows("l1", False)
    async with running(tmp_path, relay.port, **UNBUFFERED) as site:
        assert "status02: it is in use by another client; its tags are polled" in site.problem()
        relay.set(TAGS["l1"]["at"], True, 10)
        await site.shows("l1", True)


@in_loop
async def test_block_of_another_client_is_left_alone(relay, tmp_path):
    async with running(tmp_path, relay.port, **UNBUFFERED) as first:
        await first.shows("l1", False)
        async with running(tmp_path, relay.port, **UNBUFFERED) as second:
            await until(lambda: "in use" in second.problem())
            relay.set(TAGS["l1"]["at"], True, 10)
            await second.shows("l1", True)
        await first.shows("l1", True)
        assert (events(first, "l1"), first.problem()) == ([(True, "good", 10)], "")


@in_loop
async def test_tags_of_a_buffered_block_that_never_reports_are_polled(relay, tmp_path):
    keys = {"tags": TAGS, "reports": ["LD0/LLN0.events"], "instance": 1, "link": {"timeout": "3s"}}
    async with running(tmp_path, relay.port, **keys) as site:
        await site.shows("l1", False)
        relay.set(TAGS["l1"]["at"], True, 10)
        await site.shows("l1", True)
        assert "events01 is enabled but has not answered an interrogation" in site.report().warning


@in_loop
async def test_polling_and_both_controls_with_normal_security(relay, tmp_path):
    tags = TAGS | {"missing": {"at": "LD0/PTOC9.Str.phsA", "type": "bool"}}
    async with running(tmp_path, relay.port, tags=tags) as site:
        await site.shows("missing", None, "bad/no-such-address")
        relay.set(TAGS["current"]["at"], 41.7)
        await site.shows("current", 41.7)
        for tag, node in (("breaker", "CSWI1"), ("isolator", "CSWI2")):
            for position, control_value in ((2, "true"), (1, "false")):
                result = await site.command(tag, position)
                assert result.outcome is Outcome.SENT, result
                assert relay.read_line() == f"Q1LD0/{node}.Pos.Oper.ctlVal {control_value}"


def test_probe_lists_the_blocks(relay):
    command = [
        sys.executable,
        "-m",
        "gateway.cli.main",
        "probe",
        "iec61850",
        "--host",
        f"127.0.0.1:{relay.port}",
    ]
    options = {"capture_output": True, "text": True, "timeout": scaled_timeout(30)}
    listing = subprocess.run([*command, "blocks"], check=True, **options).stdout
    for name in ("status01", "status02", "values01", "values02", "events01"):
        assert f"Q1LD0/LLN0.{name}" in listing
