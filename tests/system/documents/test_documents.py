"""Documents through a real gateway that is killed repeatedly, operated by commands and restored from a
backup.
"""

from __future__ import annotations

import json
import random
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.system.documents.document_rig import PATIENT, command, count_delivered_files, drop, message, site
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until


@pytest.mark.kills
@pytest.mark.never_repeated
@pytest.mark.parametrize("kills", [2, pytest.param(4, marks=pytest.mark.long)])
def test_each_file_arrives_once_at_both_destinations_despite_kills(
    tmp_path: Path, make_gateway: Callable[..., Gateway], kills: int
) -> None:
    gateway = make_gateway(site(tmp_path))
    chance = random.Random(5)
    sent: list[bytes] = []
    for _ in range(kills):
        for number in range(len(sent), len(sent) + 30):
            sent.append(message("ORM^O01", number, 5_000_000 if number % 17 == 3 else chance.randrange(500)))
            drop(tmp_path / "in", f"{number}.hl7", sent[-1])
        target = len(count_delivered_files(tmp_path / "lab")) + chance.randrange(
            1, 25
        )  # fewer than will arrive
        gateway.start()
        until(lambda wanted=target: len(count_delivered_files(tmp_path / "lab")) >= wanted, "some deliveries")
        gateway.kill()
    gateway.start()
    for name in ("lab", "archive"):
        until(lambda name=name: len(count_delivered_files(tmp_path / name)) == len(sent), f"all in {name}")
        assert count_delivered_files(tmp_path / name) == Counter(sent)
    until(lambda: not [path for path in (tmp_path / "in").rglob("*") if path.is_file()], "an empty folder")
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.kills
def test_failed_destination_can_be_skipped_held_and_restored_from_backup(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    gateway = make_gateway(site(tmp_path))
    gateway.start()
    (tmp_path / "lab").rename(tmp_path / "away")
    for number in range(4):
        drop(tmp_path / "in", f"{PATIENT}-{number}.hl7", message("ORM^O01", number))
    drop(tmp_path / "in", "adt.hl7", message("ADT^A01", 9))
    until(lambda: len(count_delivered_files(tmp_path / "archive")) == 5, "all in the archive")

    def queues_now() -> dict[str, Any]:
        return {queue["name"]: queue for queue in gateway.status()["services"]["documents"]["destinations"]}

    until(lambda: queues_now()["archive"]["waiting"] == 0, "the last one to be noted")
    until(lambda: queues_now()["lab"]["reason"], "why the others wait")
    queues = queues_now()
    assert queues["lab"]["reason"] == f"{tmp_path}/lab: No such file or directory"
    assert (queues["lab"]["state"], queues["lab"]["waiting"], queues["archive"]["waiting"]) == (
        "waiting",
        4,
        0,
    )
    assert "No such file or directory" in command(gateway, "status")
    metrics = gateway.get("/metrics").body.decode()
    assert 'gateway_documents_waiting_documents{destination="lab"} 4.0' in metrics
    assert "DOE" not in metrics

    assert "ORM^O01 C0 from WARD was dead-lettered" in command(gateway, "skip", "lab", "--why", "broken")
    command(gateway, "hold", "lab", "--why", "new server")
    (tmp_path / "away").rename(tmp_path / "lab")
    listed = [json.loads(line) for line in command(gateway, "list", "--json").splitlines()]
    assert [(document["label"], document["outcomes"].get("lab", {}).get("state")) for document in listed] == [
        ("ORM^O01 C0 from WARD", "refused"),
        ("ORM^O01 C1 from WARD", "waiting"),
        ("ORM^O01 C2 from WARD", "waiting"),
        ("ORM^O01 C3 from WARD", "waiting"),
        ("ADT^A01 C9 from WARD", None),
    ]
    assert (
        len(command(gateway, "list", "--where", "PID-3=886420133", "--where", "MSH-10=C1").splitlines()) == 2
    )
    assert "no matching documents" in command(gateway, "list", "--where", "PID-3=4712")
    assert "expected a field path such as PID-5.1" in command(gateway, "list", "--where", "PID-x=1", code=1)

    backup = tmp_path / "gw.backup"
    args = ["--config", str(gateway.config_dir), "--state", str(gateway.state)]
    program = [sys.executable, "-m", "gateway.cli.main"]
    (tmp_path / "passphrase").write_text("correct horse\n")
    secret = ["--passphrase-file", str(tmp_path / "passphrase")]
    saving = [*program, "backup", str(backup), *args, *secret]
    subprocess.run(saving, check=True, cwd=ROOT, capture_output=True)
    assert gateway.stop()[0] == 0
    other = make_gateway(name="other")
    args = ["--config", str(other.config_dir), "--state", str(other.state), "--force", *secret]
    subprocess.run([*program, "restore", str(backup), *args], check=True, cwd=ROOT, capture_output=True)
    other.start()
    assert "held" in command(other, "status")
    assert not count_delivered_files(tmp_path / "lab")
    command(other, "release", "lab")
    until(lambda: len(count_delivered_files(tmp_path / "lab")) == 3, "what waited")
    assert "1 document requeued for lab" in command(other, "retry", "lab")
    until(lambda: len(count_delivered_files(tmp_path / "lab")) == 4, "what was put aside")
    assert count_delivered_files(tmp_path / "lab") == Counter(
        message("ORM^O01", number) for number in range(4)
    )
    assert "2 documents requeued for lab" in command(
        other, "replay", "lab", "--from", "-1h", "--where", "MSH-10=C1", "--where", "MSH-10=C2"
    )
    until(lambda: count_delivered_files(tmp_path / "lab")[message("ORM^O01", 2)] == 2, "a replay")

    def last() -> list[tuple[Any, ...]]:
        lines = other.audit("documents")[-2:]
        return [(record["did"], record["outcome"], record.get("documents")) for record in lines]

    until(lambda: last() == [("replay", "asked", None), ("replay", "done", 2)], "both in the audit file")
    assert other.stop()[0] == 0
    assert "DOE" not in gateway.logs() + other.logs() + str(other.audit("documents"))


@pytest.mark.integration
def test_reload_adds_changes_and_removes_document_routing(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    config = site(tmp_path)
    gateway = make_gateway({key: value for key, value in config.items() if key != "documents"})
    gateway.start()
    assert "documents are not available on this gateway" in command(gateway, "status", code=1)
    gateway.configure(config)
    gateway.reload()
    drop(tmp_path / "in", "1.hl7", message("ORM^O01", 1))
    until(lambda: count_delivered_files(tmp_path / "lab"), "a document after the first reload")
    config["documents"]["routes"][1]["where"] = {"MSH-10": "C3"}
    config["documents"]["keep"] = "1d"
    gateway.configure(config)
    gateway.reload()
    drop(tmp_path / "in", "2.hl7", message("ORM^O01", 2))
    drop(tmp_path / "in", "3.hl7", message("ADT^A01", 3))
    until(lambda: len(count_delivered_files(tmp_path / "archive")) == 3, "the archive has all")
    until(lambda: len(count_delivered_files(tmp_path / "lab")) == 2, "the new route")
    assert count_delivered_files(tmp_path / "lab") == Counter([message("ORM^O01", 1), message("ADT^A01", 3)])
    del config["documents"]
    gateway.configure(config)
    gateway.reload()
    assert "documents are not available on this gateway" in command(gateway, "status", code=1)
    assert "services" not in gateway.status()
    assert gateway.stop()[0] == 0
