"""HAPI HL7v2, which most Java systems use, sends through the gateway to another HAPI."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.hl7.peer_programs import peer_program
from tests.support.timeouts import scaled_timeout
from tests.system.documents.mllp_peer_rig import bad_lines_and_kills, exchange
from tests.system.documents.mllp_rig import site
from tests.system.process import Gateway
from tests.system.waiting import Background, until

PEER = Path(__file__).parents[2] / "drivers" / "hl7" / "hapi_peer"
SENDERS = ("hapi", "hapi-enhanced")
RECEIVERS = ("hapi",)
pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def classes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with HAPI and the program that uses it."""
    if shutil.which("mvn") is None or shutil.which("javac") is None:
        pytest.skip("Maven or a JDK is missing")
    folder = tmp_path_factory.mktemp("hapi")
    fetch = ["mvn", "-q", "-B", "-f", PEER, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/lib"]
    subprocess.run(fetch, check=True, timeout=scaled_timeout(120))
    compiler = ["javac", "-cp", f"{folder}/lib/*", "-d", folder, PEER / "HapiPeer.java"]
    subprocess.run(compiler, check=True, timeout=scaled_timeout(60))
    return folder


def test_hapi_is_acknowledged_in_both_modes_and_receives_everything(
    classes: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    exchange(classes, background, make_gateway, sending=SENDERS, receiving=RECEIVERS)


@pytest.mark.kills
@pytest.mark.never_repeated
def test_hapi_loses_nothing_despite_network_faults_and_kills(
    classes: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    disturb = bad_lines_and_kills(background)
    exchange(classes, background, make_gateway, disturb, sending=SENDERS, receiving=RECEIVERS)


@pytest.mark.kills
@pytest.mark.parametrize("has_faults", [False, True])
def test_hapi_over_http_at_both_ends(
    classes: Path, background: Background, make_gateway: Callable[..., Gateway], has_faults: bool
) -> None:
    disturb, peers = bad_lines_and_kills(background) if has_faults else None, ("hapi-http-a", "hapi-http-b")
    exchange(classes, background, make_gateway, disturb, sending=peers, receiving=peers, protocol="http")


@pytest.mark.parametrize(
    ("asked", "source_mode", "code", "receiver", "keys", "refused"),
    [
        ("NE|NE", "original", "AA", "hapi", {"ack_mode": "original"}, 0),
        ("NE|NE", "original", "AA", "hapi-late", {"ack_mode": "original"}, 1),
        ("NE|ER", "original", "AA", "hapi-late", {}, 1),
        ("AL|AL", "commit", "CA", "hapi-commit", {"ack_mode": "commit"}, 0),
        ("NE|NE||UNICODE UTF-8", "commit", "CA", "hapi", {"ack_mode": "none"}, 0),
        ("|", "auto", "AA", "hapi-anonymous", {"empty_msa_2": "accept"}, 0),
    ],
)
def test_acknowledgement_modes_with_hapi_at_both_ends(
    classes: Path,
    make_gateway: Callable[..., Gateway],
    *,
    asked: str,
    source_mode: str,
    code: str,
    receiver: str,
    keys: dict[str, Any],
    refused: int,
) -> None:
    port, lab_port, ids = free_port(), free_port(), ["M0", "M1", "M2"]
    config = site(port, lab_port, timeout="1h", **keys)  # no result may depend on the timeout
    config["documents"]["sources"]["his"]["ack_mode"] = source_mode
    gateway = make_gateway(config)

    def outcomes() -> tuple[int, int]:
        (lab,) = gateway.status()["services"]["documents"]["destinations"]
        return lab["delivered_total"], lab["refused"]

    with peer_program(classes, "receive", receiver, lab_port) as lab:
        gateway.start()
        until(lambda: "READY" in lab.lines, "HAPI listens")
        with peer_program(
            classes, "send", "hapi", port, "M", "3", "ADT^A01^ADT_A01", f"|||{asked}"
        ) as sender:
            until(lambda: len(sender.lines) == len(ids), "an answer to each message", within_s=30)
            assert sender.lines == [f"{control_id} {code}" for control_id in ids]
        until(lambda: outcomes() == (len(ids) - refused, refused), "all outcomes", within_s=30)
        until(lambda: sorted(lab.lines) == [*ids, "READY"], "each message at HAPI, once")
    assert gateway.stop()[0] == 0


def test_hapi_query_is_rejected(classes: Path, make_gateway: Callable[..., Gateway]) -> None:
    port = free_port()
    gateway = make_gateway(site(port, free_port()))
    gateway.start()
    with peer_program(classes, "send", "hapi", port, "Q", "1", "QBP^Q22^QBP_Q21", "|||NE|NE") as sender:
        assert until(lambda: sender.lines, "the answer", within_s=30) == ["Q0 AR"]
    assert gateway.stop()[0] == 0
