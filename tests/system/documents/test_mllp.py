"""HL7 messages through a real gateway, between third-party senders and receivers."""

from __future__ import annotations

import random
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Callable

import pytest

from gateway.features.demo.ports import free_port
from tests.support.timeouts import scaled_timeout
from tests.system.documents.mllp_rig import Laboratory, exchange, message, sending, site
from tests.system.process import Gateway
from tests.system.waiting import Background, until


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.parametrize("kills", [2, pytest.param(4, marks=pytest.mark.long)])
@pytest.mark.never_repeated
def test_no_acknowledged_message_is_lost_despite_kills(
    kills: int, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    lab, port, chance = Laboratory(background), free_port(), random.Random(7)
    lab.start()
    gateway = make_gateway(site(port, lab.port))
    number = repeated = 0
    with sending(port) as sender:
        for _ in range(kills):
            gateway.start()
            last = number + chance.randrange(5, 40)
            while number < last:
                data = message(number, size=chance.choice([0, 10, 300_000]))
                response = until(lambda data=data: sender.try_once(data), "an answer")
                assert f"MSA|AA|C{number}".encode() in response
                number += 1
            gateway.kill()
        gateway.start()
        until(lambda: len(set(lab.messages)) == number, "all messages at the laboratory")
    counts = Counter(lab.messages)
    repeated = sum(counts.values()) - number
    assert set(counts) == {f"C{index}" for index in range(number)}
    assert repeated <= kills  # the message in flight may be repeated
    assert list(dict.fromkeys(lab.messages)) == [f"C{index}" for index in range(number)]
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()
    lab.stop()


@pytest.mark.interop
def test_full_queue_withholds_acknowledgements_until_it_drains(
    background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    lab, port = Laboratory(background), free_port()
    gateway = make_gateway(site(port, lab.port, max="1MB"))
    gateway.start()
    with sending(port) as sender:
        until(lambda: sender.try_once(message(0, size=600_000)), "the first answer")
        assert sender.try_once(message(1, size=600_000), within_s=0.5) == b""
        sources = gateway.status()["services"]["documents"]["sources"]
        until(lambda: "are waiting for lab" in str(gateway.status()["services"]["documents"]), str(sources))
        lab.start()
        release = ["documents", "release", "lab", "--state", str(gateway.state)]  # skip the retry delay
        subprocess.run([sys.executable, "-m", "gateway.cli.main", *release], check=True, capture_output=True)
        response = until(lambda: sender.try_once(message(1, size=600_000)), "the second answer")
        assert b"MSA|AA|C1" in response
    until(lambda: lab.messages == ["C0", "C1"], "both at the laboratory, once")
    assert gateway.stop()[0] == 0
    lab.stop()


@pytest.mark.interop
@pytest.mark.kills
def test_batch_interrupted_by_stop_arrives_complete_when_resent(
    background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    lab, port, count = Laboratory(background), free_port(), 300
    lab.start()
    gateway = make_gateway(site(port, lab.port))
    batch = b"\x0bBHS|^~\\&\r" + b"".join(map(message, range(count))) + b"BTS|300\r\x1c\r"
    gateway.start()
    until(lambda: gateway.log.count("listening"), "the source")
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10)) as sock:
        sock.sendall(batch)
        until(lambda: lab.messages, "the first message at the laboratory")
        assert gateway.stop()[0] == 0
    gateway.start()
    until(lambda: gateway.log.count("listening"), "the source")
    responses = exchange(port, batch, answers=count)
    assert responses.count(b"MSA|AA|C") == count
    until(lambda: len(set(lab.messages)) == count, "all messages at the laboratory")
    assert list(dict.fromkeys(lab.messages)) == [f"C{index}" for index in range(count)]
    assert len(lab.messages) <= count + 1  # the message in flight may be repeated
    assert gateway.stop()[0] == 0
    lab.stop()


@pytest.mark.integration
def test_invalid_input_is_rejected_without_affecting_other_connections(
    background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    port = free_port()
    gateway = make_gateway(site(port, free_port()))
    gateway.start()
    good = b"\x0b" + message(1) + b"\x1c\r"
    until(lambda: gateway.log.count("listening"), "the source")
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10)) as other:
        assert b"MSA|AR|" in exchange(port, b"\x0bhello, DOE^JANE\x1c\r")
        assert b"MSH^1^9" in exchange(port, good.replace(b"ORM^O01", b"QBP^Q22"))
        assert exchange(port, b"\x0b" + b"x" * 2_100_000) == b""
        assert exchange(port, b"GET / HTTP/1.1\r\n" * 1000) == b""
        assert b"MSA|AA|C1" in exchange(port, b"noise" + good)
        batch = b"\x0bFHS|^~\\&\rBHS|^~\\&\r" + message(2) + message(3) + b"BTS|2\rFTS|1\r\x1c\r"
        responses = exchange(port, batch, answers=2)
        assert [segment[4:] for segment in responses.split(b"\r") if segment[:3] == b"MSA"] == [
            b"AA|C2",
            b"AA|C3",
        ]
        assert b"MSA|AA|C1" in exchange(port, b"\x0b" + message(1, size=3) + b"\x1c\r")
        other.sendall(good)
        assert b"MSA|AA|C1" in other.recv(65_536)
        for _ in range(2):
            assert b"MSA|AA|" in exchange(port, good.replace(b"|C1|", b"||"))
    (queue,) = gateway.status()["services"]["documents"]["destinations"]
    # the first was sent twice and counts once; without a control ID, duplicates are undetectable
    assert queue["waiting"] == 6
    (source,) = gateway.status()["services"]["documents"]["sources"]
    assert source["refused_total"] == 2
    # a true duplicate is not counted
    assert source["counters"] == {"other messages with a used control id": 1}
    assert gateway.stop()[0] == 0
    assert gateway.log.count("an HL7 message was rejected") == 2
    closed = [line for line in gateway.log.splitlines() if "an incoming HL7 connection was closed" in line]
    assert ["which is the limit" in line or "expected MLLP" in line for line in closed] == [True, True]
