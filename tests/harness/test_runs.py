"""Whole pytest runs: tiers, skipped peers, hung tests and the connection guard."""

from __future__ import annotations

import os
import re
import subprocess

import pytest

from tests.harness.inner_run import run_pytest

# Long: each case starts pytest.
pytestmark = [pytest.mark.integration, pytest.mark.long]

PEERS = """
import pytest

@pytest.mark.interop
def test_that_runs(): pass

@pytest.mark.interop
@pytest.mark.xfail(strict=True)
def test_of_a_defect(): assert False

@pytest.mark.interop
def test_that_skips(): pytest.skip("no such peer")

@pytest.mark.interop
def test_for_another_processor(): pytest.skip("peer x exists only for x86-64")

def test_of_our_own(): pytest.skip("not counted")
"""


@pytest.mark.parametrize(("ci", "workers", "expected"), [("", 0, 0), ("true", 0, 1), ("true", 2, 1)])
def test_skipped_peer_test_fails_the_session_in_ci(tmp_path, ci, workers, expected):
    code, output = run_pytest(tmp_path, PEERS, "--long", f"-n{workers}", ci=ci)
    assert "peer tests: 2 ran, 2 skipped (1 x no such peer, 1 x peer x exists only for x86-64)" in output
    assert re.findall(r"did not run: .*::(\w+)", output) == ["test_that_skips"] * expected
    assert code == expected, output


SESSION = """
import os

def test_session(): assert os.getsid(0) not in (OUTER, os.getpid())
"""


def test_a_worker_has_its_own_session_without_leading_it(tmp_path):
    code, output = run_pytest(tmp_path, SESSION.replace("OUTER", str(os.getsid(0))), "-n1")
    assert code == 0, output


TIERS = """
import pytest
from tests.support.seeds import seeds

@seeds(1, of=2)
def test_a(seed): pass

@pytest.mark.kills
def test_b(): pass
"""


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ([], "a[0]"),
        (["--tier=integration"], "b"),
        (["tests/test_one.py"], "a[0] b"),
        (["tests/test_one.py::test_a"], "a[0] a[1]"),
        (["--long"], "a[0] a[1] b"),
    ],
)
def test_command_line_selects_tiers(tmp_path, options, expected):
    _, output = run_pytest(tmp_path, TIERS, "--collect-only", *options)
    assert re.findall(r"::test_(\S+)", output) == expected.split(), output


@pytest.mark.parametrize(
    ("marks", "importing", "forgetting"),
    [
        ("pytestmark = getattr(pytest.mark, 'slow')", "basic", "integration"),
        ("pytestmark = pytest.mark.slow if False else []", "integration", "basic"),
    ],
)
def test_a_test_that_neither_tier_would_run_is_an_error(tmp_path, marks, importing, forgetting):
    code, output = run_pytest(tmp_path, f"import pytest\n{marks}\ndef test_a(): pass", f"--tier={importing}")
    assert (code, f"the {forgetting} tier has tests in this file" in output) == (4, True), output


HANGS = """
import os, signal, threading, pytest

def note(word):
    with open("notes", "a") as notes:
        print(word, file=notes)

@pytest.fixture
def process():
    yield
    note("stopped")

@pytest.mark.timeout(0.5)
def test_waits(process): threading.Event().wait()

@pytest.mark.timeout(0.5)
def test_cannot_be_interrupted():
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    note("once")
    threading.Event().wait()

def test_after(): note("after")
"""


def test_hung_tests_fail_by_name_without_a_retry_and_the_rest_runs(tmp_path):
    code, output = run_pytest(tmp_path, HANGS, "-n1", "--failures-now")
    assert (code, "2 failed, 1 passed" in output) == (1, True), output
    assert output.index("::test_waits hangs") < output.index("= FAILURES =")
    assert "::test_cannot_be_interrupted - it hangs" in output
    assert (tmp_path / "notes").read_text().split() == ["stopped", "once", "after"]


CONNECTIONS = """
import asyncio, ctypes, socket, pytest, uvloop

OUTSIDE = "192.0.2.1", 9

async def connect(): await asyncio.open_connection(*OUTSIDE)

@pytest.mark.parametrize("attempt", [
    lambda _: socket.create_connection(OUTSIDE),
    lambda _: asyncio.run(connect()),
    lambda _: uvloop.run(connect()),
    lambda udp: udp.connect_ex(OUTSIDE),
    lambda udp: udp.sendto(b"x", OUTSIDE),
    lambda udp: udp.sendmsg([b"x"], [], 0, OUTSIDE),
])
def test_handles_the_error(attempt):
    with socket.socket(type=socket.SOCK_DGRAM) as udp, pytest.raises(OSError, match="only to loopback"):
        attempt(udp)

def test_asks_no_name_server():
    with pytest.raises(socket.gaierror, match="not known"):
        socket.getaddrinfo("plc.example", 9)

def test_in_its_own_namespace():
    assert ctypes.CDLL(None).unshare(0x40000000) == 0
    with pytest.raises(OSError, match="Network is unreachable"):
        socket.create_connection(OUTSIDE)
"""


def test_connection_outside_loopback_fails_a_test_that_handles_the_error(tmp_path):
    isolated = "unshare", "--map-root-user", "--net"  # nothing can leave, even if the guard is broken
    if subprocess.run([*isolated, "true"], capture_output=True, check=False).returncode:
        pytest.skip("no network namespace can be made here")
    code, output = run_pytest(tmp_path, CONNECTIONS, prefix=isolated)
    assert (code, "8 passed, 6 errors" in output) == (1, True), output
    assert "the test tried to reach 192.0.2.1 port 9" in output
