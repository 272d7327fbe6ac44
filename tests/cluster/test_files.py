"""Files of several megabytes in the store of three real members, and on a gateway outside the cluster."""

from __future__ import annotations

import hashlib
import random
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.member_rig import TcpProxy, cache_gateway
from tests.cluster.members import Members
from tests.kit.simulate.simulator import gateway as say
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]
KEY = "manual/press.pdf"
MEGABYTES = 24


def content(seed: int, size: int = MEGABYTES << 20) -> bytes:
    return random.Random(seed).randbytes(size)


def cluster_command(
    gateway: Gateway, *arguments: str, within_s: float = 120
) -> subprocess.CompletedProcess[bytes]:
    command = [sys.executable, "-m", "gateway.cli.main", "cluster", *arguments, "--state", str(gateway.state)]
    return subprocess.run(
        command, cwd=ROOT, capture_output=True, timeout=scaled_timeout(within_s), check=False
    )


def peak_kb(gateway: Gateway) -> int:
    text = Path(f"/proc/{gateway.running.pid}/status").read_text()
    return int(text.split("VmHWM:")[1].split()[0])


@pytest.fixture
def members(tmp_path: Path) -> Iterator[Members]:
    members = Members(tmp_path / "members")
    try:
        members.start_all()
        members.await_agreement()
        yield members
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())


def in_process(gateway: Gateway, *arguments: str) -> str:
    """Run a command that must succeed, without the cost of a new interpreter."""
    done = say("cluster", *arguments, "--state", str(gateway.state), columns=400)
    assert not done.returncode, done.stderr
    return done.stdout


def put(gateway: Gateway, file: Path, *arguments: str) -> str:
    return in_process(gateway, "put", KEY, "--file", str(file), *arguments)


def stored_digest(gateway: Gateway) -> str:
    out = gateway.folder / "stored.pdf"
    out.unlink(missing_ok=True)
    in_process(gateway, "get", KEY, "--output", str(out))
    return hashlib.sha256(out.read_bytes()).hexdigest()


@pytest.mark.cold_start
def test_every_member_has_the_complete_old_or_new_file(members: Members, tmp_path: Path) -> None:
    file, gateways = tmp_path / "press.pdf", members.gateways
    first, second = content(1), content(2)
    before = {number: peak_kb(gateway) for number, gateway in gateways.items()}
    file.write_bytes(first)
    assert "put is done, revision" in put(gateways[1], file)
    out = tmp_path / "out.pdf"
    for gateway in gateways.values():
        assert f"{len(first)} bytes" in in_process(gateway, "get", KEY, "--output", str(out))
        assert out.read_bytes() == first
    for number, gateway in gateways.items():
        assert peak_kb(gateway) - before[number] < 12_000, "a file is not held in memory"
    assert "application/pdf" in in_process(gateways[2], "get", "manual/*")

    # Kill a member during the next upload: each member has one complete file, and later the new one.
    file.write_bytes(second)
    command = [sys.executable, "-m", "gateway.cli.main", "cluster", "put", KEY, "--file", str(file)]
    putting = subprocess.Popen(
        [*command, "--state", str(gateways[1].state)], cwd=ROOT, stderr=subprocess.DEVNULL
    )
    folder = gateways[1].state / "cluster-files"
    until(lambda: any(path.suffix for path in folder.iterdir()), "a part is there")
    gateways[1].running.send_signal(signal.SIGKILL)
    assert putting.wait(scaled_timeout(60))
    gateways[1].running.wait()
    members.await_agreement()  # member 1 may have been the leader
    either = {hashlib.sha256(data).hexdigest() for data in (first, second)}
    assert stored_digest(gateways[2]) in either
    members.launch(1)
    gateways[1].await_log("gateway runs")
    members.await_agreement()
    put(gateways[1], file)
    assert {stored_digest(gateway) for gateway in gateways.values()} == {hashlib.sha256(second).hexdigest()}
    assert not list(folder.glob("*.new"))


def test_cache_gateway_writes_and_reads_over_an_interrupted_link(members: Members, tmp_path: Path) -> None:
    lines = {number: TcpProxy(address.host, address.port) for number, address in members.addresses.items()}
    gateway = cache_gateway(members, tmp_path / "outside", lines, write="back", max="100MB", pin=["manual/*"])
    file, data = tmp_path / "press.pdf", content(3, 8 << 20)
    file.write_bytes(data)
    try:
        gateway.start()
        for line in lines.values():
            line.cut()
        assert "queued on disk for the store" in put(gateway, file)
        assert stored_digest(gateway) == hashlib.sha256(data).hexdigest()  # no member has it yet
        gateway.running.send_signal(signal.SIGKILL)
        gateway.running.wait()
        gateway.start()
        passed = sum([line.passed for line in lines.values()])
        for line in lines.values():
            line.bytes_a_second = 4 << 20
            line.restore()

        def transferred() -> int:
            return sum([line.passed for line in lines.values()]) - passed

        until(lambda: transferred() > len(data) // 3, "a part has gone")
        for line in lines.values():
            line.cut()
            line.restore()
        until(
            lambda: cluster_command(members.gateways[3], "get", KEY).stdout == data,
            "members have it",
            within_s=60,
        )
        assert transferred() < 1.5 * len(data), "it went on where it was"

        # the other direction: pinned keys are fetched automatically and retained
        file.write_bytes(data[::-1])
        put(members.gateways[2], file)
        digest = hashlib.sha256(data[::-1]).hexdigest()
        until((gateway.state / "cache-files" / digest).exists, "it is here", within_s=60)
        for line in lines.values():
            line.cut()
        assert stored_digest(gateway) == digest
    finally:
        gateway.kill()
        for line in lines.values():
            line.close()
    no_tracebacks([gateway])
