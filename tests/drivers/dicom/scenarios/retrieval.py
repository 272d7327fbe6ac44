"""What came in is searched and fetched."""

from __future__ import annotations

import json
import shutil
import subprocess
import threading
import time
from pathlib import Path
from typing import Any

from gateway.features.documents.cli.log import log_lines
from tests.drivers.dicom.peers import (
    ARCHIVE,
    PORT,
    Archive,
    behind_header,
    documents,
    echo,
    images,
    instance_of,
    run,
    send_unchanged,
    site,
)
from tests.drivers.dicom.scenarios.commitment import without_an_archive_nothing_is_committed
from tests.drivers.dicom.scenarios.storage import objects_of_one_study
from tests.patience import patience
from tests.system.process import Gateway
from tests.system.waiting import until


def search_and_fetch(folder: Path) -> None:
    """What came in is found by the keys of each level, and goes back as it came; strangers see nothing."""
    archive = Archive(folder / "archive")
    archive.start()
    query = {"FINDSCU": [], "MOVESCU": ["127.0.0.0/8"], "GETSCU": [], "ELSEWHERE": ["10.0.0.1"]}
    places = {"ARCHIVE": f"127.0.0.1:{ARCHIVE}", "READING": f"127.0.0.1:{ARCHIVE + 1}"}
    config = site(query=query, move_to=places)
    del config["documents"]["destinations"]
    gateway = Gateway(folder / "gateway", config)
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    files = {one.name: one for one in images()}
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
    one = files["CT_small.dcm"]
    without_an_archive_nothing_is_committed(one)
    until(lambda: archive.objects() == {instance_of(one): behind_header(one.read_bytes())}, "the study there")
    move[move.index("ARCHIVE")] = "STRANGER"
    assert "MoveDestinationUnknown" in run(folder, *move, *options("STUDY", keys))

    fetched = folder / "fetched"
    fetched.mkdir()
    get = ["getscu", "-v", "-S", "+B", "-od", str(fetched), "-aec", "GATEWAY", "127.0.0.1", str(PORT)]
    run(folder, *get, *options("STUDY", keys))

    def audit() -> list[dict[str, Any]]:
        lines = log_lines(gateway.state, [], begin=None, end=None, limit=10_000, as_json=True)
        return [json.loads(line) for line in lines]

    def who(did: str) -> list[str]:
        return [one["by"] for one in audit() if one["did"] == did]

    until(lambda: len(who("read")) == 2, "lines about who got it")
    assert who("read") == ["ARCHIVE, asked by MOVESCU at 127.0.0.1", "GETSCU at 127.0.0.1"]
    assert set(who("search")) == {"FINDSCU at 127.0.0.1"}
    assert ["PatientID"] in [one.get("places") for one in audit()]
    senders = [one["sender"] for one in audit() if one["did"] == "received"]
    assert len(senders) == accepted
    assert all(one.endswith(" at 127.0.0.1") for one in senders)
    assert "1CT1" not in str(audit()), "of whom it is, and what was searched for"
    assert [behind_header(each.read_bytes()) for each in fetched.iterdir()] == [
        behind_header(one.read_bytes())
    ]
    cancelled_by_who_asked(folder)
    assert gateway.stop()[0] == 0
    archive.stop()


def cancelled_by_who_asked(folder: Path) -> None:
    """movescu breaks off after the first of 50 images: the others stay here."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import CTImageStorage

    send_unchanged(objects_of_one_study(folder, 100))
    until(
        lambda: len(find(folder, "IMAGE", {"SOPInstanceUID": "", "StudyInstanceUID": "1.2.3"})) == 100, "all"
    )
    arrived, cancelled = [], threading.Event()

    def take(event: evt.Event) -> int:
        if arrived:  # the first one is reported now, and leads to the cancel
            cancelled.wait(patience(30))
            time.sleep(0.02)
        arrived.append(event.request.AffectedSOPInstanceUID)
        return 0

    reading = AE(ae_title="READING")
    reading.add_supported_context(CTImageStorage)
    handlers = [(evt.EVT_C_STORE, take)]
    server = reading.start_server(("127.0.0.1", ARCHIVE + 1), block=False, evt_handlers=handlers)
    command = ["movescu", "-d", "-S", "--cancel", "1", "-aec", "GATEWAY", "-aem", "READING", "127.0.0.1"]
    command += [str(PORT), *options("STUDY", {"StudyInstanceUID": "1.2.3"})]
    said = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as asking:
        for line in asking.stdout:
            said.append(line)
            if "ancel" in line:
                cancelled.set()
    server.shutdown()
    assert "0xfe00" in "".join(said).lower(), said[-30:]  # PS3.4, C.4.2.1.5: ended by a cancel
    assert 0 < len(arrived) < 50


def options(level: str, keys: dict[str, str]) -> list[str]:
    return [
        word
        for key, value in {"QueryRetrieveLevel": level, **keys}.items()
        for word in ("-k", f"{key}={value}")
    ]


def find(folder: Path, level: str, keys: dict[str, str]) -> list[tuple[str, ...]]:
    """The values that findscu gets for the keys, for each match."""
    from pydicom.filereader import dcmread

    answers = folder / "answers"
    shutil.rmtree(answers, ignore_errors=True)
    answers.mkdir()
    root = "-P" if level == "PATIENT" else "-S"
    command = ["findscu", root, "-X", "-od", str(answers), "-aec", "GATEWAY", "127.0.0.1", str(PORT)]
    run(folder, *command, *options(level, keys))
    found = [dcmread(path, force=True) for path in sorted(answers.iterdir())]
    return [tuple(str(one[key].value) for key in keys) for one in found]


def find_output(folder: Path, level: str, keys: dict[str, str], *more: str) -> str:
    return run(
        folder, "findscu", "-v", "-S", *more, "-aec", "GATEWAY", "127.0.0.1", str(PORT), *options(level, keys)
    )
