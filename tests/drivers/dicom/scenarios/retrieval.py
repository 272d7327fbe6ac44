"""Scenarios for querying and retrieving received objects."""

from __future__ import annotations

import json
import shutil
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from drivers.dicom.index_updater import READER
from gateway.features.documents.cli.log import log_lines
from tests.drivers.dicom.peers import (
    ARCHIVE,
    PORT,
    Archive,
    data_set_bytes,
    documents,
    echo,
    images,
    instance_uid,
    run,
    send_unchanged,
    site,
)
from tests.drivers.dicom.scenarios.commitment import without_an_archive_nothing_is_committed
from tests.drivers.dicom.scenarios.storage import write_study_images
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import until


def search_and_fetch(folder: Path) -> None:
    """Received objects are found at each query level and returned unchanged.

    Unauthorised callers are rejected.
    """
    archive = Archive(folder / "archive")
    archive.start()
    query = {"FINDSCU": [], "MOVESCU": ["127.0.0.0/8"], "GETSCU": [], "ELSEWHERE": ["10.0.0.1"]}
    addresses = {"ARCHIVE": f"127.0.0.1:{ARCHIVE}", "READING": f"127.0.0.1:{ARCHIVE + 1}"}
    config = site(query=query, move_to=addresses)
    del config["documents"]["destinations"]
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    files = {path.name: path for path in images()}
    send_unchanged(list(files.values()))
    accepted = documents(gateway)["sources"][0]["accepted_total"]
    ct = ("1CT1", "CompressedSamples^CT1")
    fields = {"PatientID": "", "PatientName": ""}
    until(lambda: len(find(folder, "IMAGE", {"SOPInstanceUID": ""})) == accepted, "all objects in the index")
    assert find(folder, "PATIENT", fields | {"PatientID": "1CT1"}) == [ct]
    assert find(folder, "PATIENT", fields | {"PatientName": "compressed*^ct?"}) == [ct]
    assert find(folder, "PATIENT", fields | {"PatientID": "1CT"}) == []
    assert find(folder, "PATIENT", fields | {"PatientID": "1CT1' OR '1'='1"}) == []
    study = {"StudyDate": "20040101-20040131", "PatientID": "", "ModalitiesInStudy": ""}
    assert ("20040119", "1CT1", "CT") in find(folder, "STUDY", study)
    assert find(folder, "STUDY", study | {"StudyDate": "-19000101"}) == []
    series = {"PatientID": "1CT1", "Modality": "", "SeriesNumber": "", "NumberOfSeriesRelatedInstances": ""}
    assert find(folder, "SERIES", series) == [("1CT1", "CT", "1", "1")]
    assert "Unknown Status: 0x124" in find_output(
        folder, "STUDY", study, "-aet", "ELSEWHERE"
    )  # PS3.7, annex C

    keys = {"StudyInstanceUID": find(folder, "STUDY", {"StudyInstanceUID": "", "PatientID": "1CT1"})[0][0]}
    move = ["movescu", "-v", "-S", "-aec", "GATEWAY", "-aem", "ARCHIVE", "127.0.0.1", str(PORT)]
    assert "Success" in run(folder, *move, *options("STUDY", keys))
    ct_file = files["CT_small.dcm"]
    without_an_archive_nothing_is_committed(ct_file)
    until(
        lambda: archive.objects() == {instance_uid(ct_file): data_set_bytes(ct_file.read_bytes())},
        "the study there",
    )
    move[move.index("ARCHIVE")] = "STRANGER"
    assert "MoveDestinationUnknown" in run(folder, *move, *options("STUDY", keys))

    fetched = folder / "fetched"
    fetched.mkdir()
    get = ["getscu", "-v", "-S", "+B", "-od", str(fetched), "-aec", "GATEWAY", "127.0.0.1", str(PORT)]
    run(folder, *get, *options("STUDY", keys))

    def audit() -> list[dict[str, Any]]:
        lines = log_lines(gateway.state, [], begin=None, end=None, limit=10_000, as_json=True)
        return [json.loads(line) for line in lines]

    def actors(action: str) -> list[str]:
        """Return who did something, except the index, which reads samples without a series again."""
        return [record["by"] for record in audit() if record["did"] == action and record["by"] != READER]

    until(lambda: len(actors("read")) == 2, "lines about who got it")
    assert actors("read") == ["ARCHIVE, requested by MOVESCU at 127.0.0.1", "GETSCU at 127.0.0.1"]
    assert set(actors("search")) == {"FINDSCU at 127.0.0.1"}
    assert ["PatientID"] in [record.get("places") for record in audit()]
    senders = [record["sender"] for record in audit() if record["did"] == "received"]
    assert len(senders) == accepted
    assert all(sender.endswith(" at 127.0.0.1") for sender in senders)
    assert "1CT1" not in str(audit()), "the audit log omits patient IDs and search values"
    assert [data_set_bytes(path.read_bytes()) for path in fetched.iterdir()] == [
        data_set_bytes(ct_file.read_bytes())
    ]
    check_move_cancelled_by_caller(folder)
    assert gateway.stop()[0] == 0
    archive.stop()


def check_move_cancelled_by_caller(folder: Path) -> None:
    """movescu cancels after the first image, and most of the 100 images are never sent."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import CTImageStorage

    send_unchanged(write_study_images(folder, 100))
    until(
        lambda: len(find(folder, "IMAGE", {"SOPInstanceUID": "", "StudyInstanceUID": "1.2.3"})) == 100, "all"
    )
    arrived, cancelled = [], threading.Event()

    def on_store(event: evt.Event) -> int:
        if arrived:  # the first image is reported now, which triggers the cancel
            cancelled.wait(scaled_timeout(30))
            time.sleep(0.02)
        arrived.append(event.request.AffectedSOPInstanceUID)
        return 0

    reading = AE(ae_title="READING")
    reading.add_supported_context(CTImageStorage)
    handlers = [(evt.EVT_C_STORE, on_store)]
    server = reading.start_server(("127.0.0.1", ARCHIVE + 1), block=False, evt_handlers=handlers)
    command = ["movescu", "-d", "-S", "--cancel", "1", "-aec", "GATEWAY", "-aem", "READING", "127.0.0.1"]
    command += [str(PORT), *options("STUDY", {"StudyInstanceUID": "1.2.3"})]
    output = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout:
            output.append(line)
            if "ancel" in line:
                cancelled.set()
    server.shutdown()
    assert "0xfe00" in "".join(output).lower(), output[-30:]  # PS3.4, C.4.2.1.5: terminated by cancel
    assert 0 < len(arrived) < 50


def options(level: str, keys: dict[str, str]) -> list[str]:
    return [
        arg
        for key, value in {"QueryRetrieveLevel": level, **keys}.items()
        for arg in ("-k", f"{key}={value}")
    ]


def find(folder: Path, level: str, keys: dict[str, str]) -> list[tuple[str, ...]]:
    """Run findscu and return the values of `keys` for each match."""
    from pydicom.filereader import dcmread

    response_dir = folder / "answers"
    shutil.rmtree(response_dir, ignore_errors=True)
    response_dir.mkdir()
    root = "-P" if level == "PATIENT" else "-S"
    command = ["findscu", root, "-X", "-od", str(response_dir), "-aec", "GATEWAY", "127.0.0.1", str(PORT)]
    run(folder, *command, *options(level, keys))
    responses = [dcmread(path, force=True) for path in sorted(response_dir.iterdir())]
    return [tuple(str(response[key].value) for key in keys) for response in responses]


def find_output(folder: Path, level: str, keys: dict[str, str], *more: str) -> str:
    return run(
        folder, "findscu", "-v", "-S", *more, "-aec", "GATEWAY", "127.0.0.1", str(PORT), *options(level, keys)
    )
