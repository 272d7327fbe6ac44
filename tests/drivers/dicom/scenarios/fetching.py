"""The gateway has an archive send studies."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pydicom.filereader import dcmread

from gateway.features.documents.cli.log import log_lines
from tests.drivers.dicom.peers import (
    ARCHIVE,
    documents,
    echo,
    images,
    instance_of,
    run,
    send_unchanged,
    site,
    start_orthanc,
)  # fmt: skip
from tests.drivers.dicom.scenarios.worklist import Site, order
from tests.patience import patience
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

FETCH = [sys.executable, "-m", "gateway.cli.main", "dicom", "fetch", f"127.0.0.1:{ARCHIVE}", "ARCHIVE"]


def fetched_by_hand(folder: Path) -> None:
    """From Orthanc, into a folder and to a running gateway."""
    files = {one.name: one for one in images()}
    ct, compressed = files["CT_small.dcm"], files["693_J2KI.dcm"]
    archive = start_orthanc(folder)
    until(lambda: echo("ARCHIVE", port=ARCHIVE) == "", "an archive")
    send_unchanged([ct, compressed], title="ARCHIVE", port=ARCHIVE)
    into = folder / "fetched"
    into.mkdir()
    assert "1 sent" in run(ROOT, *FETCH, "PatientID=1CT1", "--into", str(into))
    study = f"StudyInstanceUID={dcmread(compressed).StudyInstanceUID}"
    assert "1 sent" in run(ROOT, *FETCH, study, "--into", str(into))
    for file in (ct, compressed):
        got, sent = (dcmread(one) for one in (into / f"{instance_of(file)}.dcm", file))
        assert got.file_meta.TransferSyntaxUID == sent.file_meta.TransferSyntaxUID
        assert got.PixelData == sent.PixelData
    assert len(list(into.iterdir())) == 2
    assert "0 found" in run(ROOT, *FETCH, "PatientID=nobody", "--into", str(into))
    assert "expected one of them" in run(ROOT, *FETCH, "PatientID=1CT1")

    gateway = Gateway(folder / "gateway", site())
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    assert "1 sent" in run(ROOT, *FETCH, "PatientID=1CT1", "--to", "GATEWAY")
    assert documents(gateway)["sources"][0]["accepted_total"] == 1
    assert "see whether it knows STRANGER" in run(ROOT, *FETCH, "PatientID=1CT1", "--to", "STRANGER")
    assert gateway.stop()[0] == 0
    archive.terminate()
    archive.wait()


def earlier_studies_for_an_order(folder: Path) -> None:
    """They come to the gateway itself, or to whom the archive sends them; those of others stay there."""
    files = [one for one in images() if one.name in {"CT_small.dcm", "MR_small.dcm", "693_J2KI.dcm"}]
    archive = start_orthanc(folder)
    until(lambda: echo("ARCHIVE", port=ARCHIVE) == "", "an archive")
    send_unchanged(files, title="ARCHIVE", port=ARCHIVE)
    requests = folder / "requests"
    requests.mkdir()
    site = Site(folder)
    sections = site.config["documents"]
    place = {"driver": "dicom", "host": f"127.0.0.1:{ARCHIVE}", "title": "ARCHIVE"}
    sections["sources"]["requests"] = {"driver": "folder", "path": str(requests), "type": "json"}
    sections["destinations"] = {
        "got": {**place, "fetch": {}},
        "moved": {**place, "fetch": {"move_to": "GATEWAY", "modalities": ["MR"]}},
    }
    sections["routes"] = [{"to": "got", "from": "ris"}, {"to": "moved", "from": "requests"}]
    site.gateway.configure(site.config)
    site.start()

    def senders() -> set[str]:
        """Who brought images."""
        lines = log_lines(site.gateway.state, [], begin=None, end=None, limit=1000, as_json=True)
        found = [json.loads(line) for line in lines]
        return {one["sender"] for one in found if "ARCHIVE" in one.get("sender", "")}

    ct = order(1).replace("PID|||1^^^CLINIC", "PID|||1CT1^^^CLINIC").replace("19700101", "")
    assert site.send(ct)["refused"] == 0
    until(lambda: senders() == {"ARCHIVE at 127.0.0.1, on request"}, "the image on request")
    (requests / "1.json").write_text('{"PatientID": "4MR1"}')
    (requests / "2.json").write_text('{"PatientID": "CQ500-CT-310"}')  # another modality
    until(lambda: queue(site, "moved")["delivered_total"] == 2, "both requests answered")
    assert queue(site, "moved")["refused"] == 0
    (requests / "3.json").write_text('{"PatientID": "*"}')
    until(lambda: queue(site, "moved")["refused"] == 1, "a request for everything refused")
    assert senders() == {"ARCHIVE at 127.0.0.1, on request", "ARCHIVE at 127.0.0.1"}
    assert (
        sum(
            one["accepted_total"] for one in documents(site.gateway)["sources"] if one["name"] == "modalities"
        )
        == 2
    )
    assert site.gateway.stop()[0] == 0
    archive.terminate()
    archive.wait()


def queue(site: Site, name: str) -> dict[str, Any]:
    return next(one for one in documents(site.gateway)["destinations"] if one["name"] == name)


def cancelled(folder: Path) -> None:
    """Ctrl-C ends the archive's work too."""
    from pynetdicom import AE, evt
    from pynetdicom.sop_class import CTImageStorage, StudyRootQueryRetrieveInformationModelGet

    image = dcmread(next(one for one in images() if one.name == "CT_small.dcm"))
    cancels = []

    def give(event: evt.Event) -> Iterator[Any]:
        yield 1000
        for number in range(1000):
            if event.is_cancelled:
                cancels.append(number)
                yield 0xFE00, None
                return
            image.SOPInstanceUID = image.file_meta.MediaStorageSOPInstanceUID = f"1.2.3.{number}"
            yield 0xFF00, image
            time.sleep(0.02)

    archive = AE(ae_title="ARCHIVE")
    archive.add_supported_context(StudyRootQueryRetrieveInformationModelGet)
    archive.add_supported_context("1.2.840.10008.5.1.4.1.2.2.1")
    archive.add_supported_context(CTImageStorage, scu_role=True, scp_role=True)
    handlers = [(evt.EVT_C_GET, give), (evt.EVT_C_FIND, lambda _event: iter([(0, None)]))]
    server = archive.start_server(("127.0.0.1", ARCHIVE), block=False, evt_handlers=handlers)
    into = folder / "fetched"
    into.mkdir()
    command = [*FETCH, f"StudyInstanceUID={image.StudyInstanceUID}", "--into", str(into)]
    asking = subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    until(lambda: list(into.glob("*.dcm")), "the first image")
    asking.send_signal(signal.SIGINT)
    said, _ = asking.communicate(timeout=patience(30))
    assert asking.returncode == 1
    assert " left out" in said
    assert len(cancels) == 1
    assert len(list(into.iterdir())) < 1000
    server.shutdown()
