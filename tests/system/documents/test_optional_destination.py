"""A real gateway keeps supplying one destination while an optional one is dead, and catches up later."""

from __future__ import annotations

import json
import random
import subprocess
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import (
    command,
    count_delivered_files,
    drop,
    message,
    printed_by_process,
    site,
)
from tests.system.waiting import until


def optional_site(folder: Path) -> dict:
    """Return a site that sends everything to `lab` and to `archive`, whose folder does not exist."""
    config = site(folder)
    (folder / "archive").rmdir()
    del config["documents"]["routes"]
    config["documents"]["destinations"]["archive"] |= {"optional": True, "max": "1MB"}
    return config


def queue(gateway, name: str = "archive") -> dict:
    queues = json.loads(gateway.get("/v1/documents").body)["destinations"]
    return next((entry for entry in queues if entry["name"] == name), {})


def health(gateway) -> str:
    return next(entry["state"] for entry in gateway.status()["components"] if entry["name"] == "archive")


def listed(gateway, outcome: str, name: str = "archive") -> list[dict]:
    lines = command(gateway, "list", "--for", name, "--outcome", outcome, "--json").splitlines()
    return [json.loads(line) for line in lines if line.startswith("{")]


def send(gateway, folder: Path, *contents: bytes) -> None:
    """Send documents one by one, and wait until `lab` has each."""
    for content in contents:
        count = queue(gateway, "lab")["delivered_total"]
        drop(folder / "in", f"{count}.hl7", content)
        until(lambda count=count: queue(gateway, "lab")["delivered_total"] > count, "delivery to lab")


def result(number: int, order: int, status: str = "F", size: int = 400_000) -> bytes:
    return (
        message("ORU^R01", number, size) + f"OBR|1||F{order}|K\rOBX|1|NM|K||{number}||||||{status}\r".encode()
    )


@pytest.mark.kills
@pytest.mark.never_repeated
def test_misses_survive_a_kill_a_restore_and_a_rename(tmp_path: Path, make_gateway) -> None:
    config = optional_site(tmp_path)
    gateway = make_gateway(config)
    gateway.start()
    results, correction = [result(number, number) for number in range(7)], result(9, 2, "C", size=0)
    send(gateway, tmp_path, *results, correction)
    gateway.kill()
    gateway.start()
    missed = listed(gateway, "missed")
    assert [entry["label"].split()[1] for entry in missed] == ["C2", "C3", "C4", "C5", "C6"]
    assert "missed" in command(gateway, "log", missed[-1]["id"])
    assert "5 more must wait" in command(gateway, "catch-up", "archive", code=1)
    assert "Nothing was dismissed" in command(gateway, "dismiss", "archive", missed[0]["id"], "1/1", code=1)
    command(gateway, "dismiss", "archive", missed[-1]["id"])

    (tmp_path / "passphrase").write_text("correct horse\n")
    restored, backup = (
        make_gateway(name="restored"),
        [tmp_path / "backup", "--passphrase-file", tmp_path / "passphrase"],
    )
    printed_by_process("backup", *backup, "--config", gateway.config_dir, "--state", gateway.state)
    gateway.kill()
    printed_by_process(
        "restore", *backup, "--config", restored.config_dir, "--state", restored.state, "--force"
    )
    (tmp_path / "archive").mkdir()
    restored.start()
    until(lambda: queue(restored).get("state") == "held", "the hold of the restored queue")
    command(restored, "release", "archive")
    until(lambda: not queue(restored)["waiting"], "the queued documents")
    assert "4 missed by archive" in command(restored, "status")
    until(lambda: health(restored) == "degraded", "the state that raises the alarm")
    assert [entry["id"] for entry in listed(restored, "deleted")] == [missed[-1]["id"]]

    config["documents"]["destinations"]["vna"] = config["documents"]["destinations"].pop("archive")
    restored.configure(config)
    restored.reload()
    assert "--missed-by archive" in command(restored, "catch-up", "archive", code=1)
    assert "still configured" in command(restored, "catch-up", "vna", "--missed-by", "lab", code=1)
    outcome = command(restored, "catch-up", "vna", "--missed-by", "archive")
    assert "1 held back because of a later version" in outcome
    assert outcome.count("may have a later version") == 3, "the backup cannot know of later versions"
    for entry in missed[1:4]:
        command(restored, "retry", "vna", entry["id"])
        until(lambda: not queue(restored, "vna")["waiting"], "the missed documents")
    expected = [*results[:2], *results[3:6], correction]
    assert count_delivered_files(tmp_path / "archive") == dict.fromkeys(expected, 1)
    assert [entry["id"] for entry in listed(restored, "refused", "vna")] == [missed[0]["id"]]
    assert not queue(restored)
    assert restored.stop()[0] == 0


@pytest.mark.kills
def test_a_dead_optional_destination_does_not_fill_the_disk(tmp_path: Path, make_gateway) -> None:
    config = optional_site(tmp_path)
    config["documents"]["max"] = "10MB"
    del config["documents"]["sources"]["ward"]["type"]
    gateway = make_gateway(config)
    gateway.start()
    send(gateway, tmp_path, b"first", b"second")
    ids = [entry["id"] for entry in listed(gateway, "waiting")]
    send(gateway, tmp_path, *(random.Random(seed).randbytes(4_500_000) for seed in range(4)))
    until(lambda: json.loads(gateway.get("/v1/documents").body)["size_bytes"] <= 10_000_000, "retention")
    assert gateway.stop()[0] == 0
    gateway.start()
    counts = queue(gateway)
    assert counts["missed"] + counts["missed_expired"] == 4
    assert counts["missed_expired"] >= 2
    assert [entry["id"] for entry in listed(gateway, "waiting")] == ids
    (tmp_path / "archive").mkdir()
    command(gateway, "release", "archive")
    until(lambda: not queue(gateway)["waiting"], "the queued documents")
    assert count_delivered_files(tmp_path / "archive") == {b"first": 1, b"second": 1}
    command(gateway, "dismiss", "archive", "--expired")
    gateway.kill()
    gateway.start()
    assert (queue(gateway)["missed"], queue(gateway)["missed_expired"]) == (counts["missed"], 0)
    assert gateway.stop()[0] == 0


@pytest.mark.integration
def test_documents_without_a_route_stay_listed_and_do_not_block_the_rest(
    tmp_path: Path, make_gateway
) -> None:
    config = optional_site(tmp_path)
    gateway = make_gateway(config)
    gateway.start()
    results = [result(number, number, size=600_000) for number in range(4)]
    send(gateway, tmp_path, *results)
    (tmp_path / "archive").mkdir()
    config["documents"]["routes"] = [{"to": "lab"}, {"to": "archive", "where": {"MSH-10": "!C1"}}]
    config["documents"]["destinations"]["archive"]["optional"] = False
    gateway.configure(config)
    gateway.reload()
    until(lambda: not queue(gateway)["waiting"], "the queued document")
    assert "1 omitted without a route" in command(gateway, "catch-up", "archive")
    until(lambda: not queue(gateway)["waiting"], "the missed documents")
    assert count_delivered_files(tmp_path / "archive") == dict.fromkeys([results[0], *results[2:]], 1)
    assert queue(gateway)["missed"] == 1
    command(gateway, "dismiss", "archive", "--all")
    until(lambda: health(gateway) == "ok", "recovery")
    assert gateway.stop()[0] == 0


@pytest.mark.interop
def test_a_modality_continues_but_gets_no_commitment_until_the_archive_has_caught_up(
    tmp_path: Path, make_gateway
) -> None:
    require("dcmtk")
    pynetdicom = pytest.importorskip("pynetdicom")
    from pydicom import dcmread
    from pydicom.data import get_testdata_file
    from pynetdicom.sop_class import StorageCommitmentPushModel as Commitment

    from tests.drivers.dicom.scenarios.commitment import parse_report, release, request_for

    image, uids = (
        dcmread(get_testdata_file("CT_small.dcm", download=False)),
        ["1.2.3.1", "1.2.3.2", "1.2.3.3"],
    )
    image.Rows, image.Columns, image.PixelData = 600, 500, bytes(600_000)
    files = [tmp_path / uid for uid in uids]
    for file in files:
        image.SOPInstanceUID = image.file_meta.MediaStorageSOPInstanceUID = file.name
        image.save_as(file)
    config, port, archive_port = optional_site(tmp_path), free_port(), free_port()
    archive = {
        "driver": "dicom",
        "host": f"127.0.0.1:{archive_port}",
        "title": "VNA",
        "commit": True,
        "max": "1MB",
    }
    config["documents"]["destinations"]["archive"] = archive
    config["documents"]["sources"] = {
        "ct": {"driver": "dicom", "listen": f"127.0.0.1:{port}", "commit_within": "1s"}
    }
    gateway = make_gateway(config)
    evt, instance, requests = pynetdicom.evt, "1.2.840.10008.1.20.1.1", []

    def store(*paths: Path) -> bool:
        sender = ["storescu", "-aet", "CT1", "127.0.0.1", str(port), *paths]
        return not subprocess.run(sender, check=False, timeout=scaled_timeout(30)).returncode

    def committed() -> list[str]:
        modality, reports = pynetdicom.AE(ae_title="CT1"), []
        modality.add_requested_context(Commitment)
        handlers = [(evt.EVT_N_EVENT_REPORT, lambda event: reports.append(parse_report(event)) or (0, None))]
        association = modality.associate("127.0.0.1", port, evt_handlers=handlers)
        association.send_n_action(request_for(files, "1.2.9"), 1, Commitment, instance)
        until(lambda: reports, "a report")
        release(association)
        return reports[0][1]

    def commit_next() -> None:
        until(lambda: requests, "a commitment request")
        reporter = pynetdicom.AE(ae_title="VNA")
        reporter.add_requested_context(Commitment)
        association = reporter.associate(
            "127.0.0.1", port, ext_neg=[pynetdicom.build_role(Commitment, scp_role=True)]
        )
        association.send_n_event_report(requests.pop(), 1, Commitment, instance)
        association.release()
        until(lambda: not queue(gateway)["waiting"], "the commitment")

    gateway.start()
    until(lambda: store(files[0]), "C-STORE")
    assert not store(files[1])
    archive["optional"] = True
    gateway.configure(config)
    gateway.reload()
    assert store(*files[1:])
    until(lambda: len(count_delivered_files(tmp_path / "lab")) == 3, "the images")
    receiver = pynetdicom.AE(ae_title="VNA")
    receiver.add_supported_context(image.SOPClassUID)
    receiver.add_supported_context(Commitment)
    handlers = [
        (evt.EVT_C_STORE, lambda _event: 0),
        (evt.EVT_N_ACTION, lambda event: requests.append(event.action_information) or (0, None)),
    ]
    receiver.start_server(("127.0.0.1", archive_port), block=False, evt_handlers=handlers)
    try:
        command(gateway, "release", "archive")
        commit_next()
        assert committed() == uids[:1]
        command(gateway, "dismiss", "archive", listed(gateway, "missed")[1]["id"])
        assert "1 document requeued" in command(gateway, "catch-up", "archive")
        commit_next()
        assert committed() == uids[:2]
        assert gateway.stop()[0] == 0
    finally:
        receiver.shutdown()
