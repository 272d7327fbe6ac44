"""Commands for commissioning."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from gateway.features.documents.cli.log import log_lines
from tests.drivers.dicom.peers import PORT, Archive, echo, images, run, site
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until


def tools(folder: Path) -> None:
    """A simulated scanner, a gateway and an archive; probes say what is wrong with the titles."""
    archive = Archive(folder / "archive")
    gateway = Gateway(folder / "gateway", site(query={"GATEWAY": []}))
    archive.start()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    program = [sys.executable, "-m", "gateway.cli.main"]
    place = f"127.0.0.1:{PORT}"
    said = run(ROOT, *program, "probe", "dicom", place, "GATEWAY")
    assert "takes the association of GATEWAY with GATEWAY" in said
    assert "images: CR, DX, MG, CT, MR, US, NM, PET, secondary capture, reports\n" in said
    assert "it is not OTHER" in run(ROOT, *program, "probe", "dicom", place, "OTHER")
    scanner = ["simulate", "dicom", place, "GATEWAY", "--every", "0.1s", "--images", "3"]
    assert "image 3 is taken" in run(ROOT, *program, *scanner)
    until(lambda: len(archive.objects()) == 3, "the images at the archive")
    until(
        lambda: (
            "1 found" in run(ROOT, *program, "probe", "dicom", place, "GATEWAY", "--find", "PatientID=SIM*")
        ),
        "it",
    )
    found = run(
        ROOT, *program, "probe", "dicom", place, "GATEWAY", "--level", "image", "--find", "PatientID="
    )
    assert "3 found" in found
    assert "expected KEY=VALUE" in run(
        ROOT, *program, "probe", "dicom", place, "GATEWAY", "--find", "Patient=1"
    )
    own = ["--file", str(next(one for one in images() if one.name == "CT_small.dcm")), "--images", "1"]
    audit = ["--state", str(gateway.state)]
    assert "is taken" in run(ROOT, *program, "simulate", "dicom", place, "GATEWAY", *own, *audit)
    into = folder / "fetched"
    into.mkdir()
    fetch = ["dicom", "fetch", place, "GATEWAY", "PatientID=1CT1"]
    until(lambda: "1 sent" in run(ROOT, *program, *fetch, "--into", str(into), *audit), "a copy")
    run(ROOT, *program, *fetch, "--to", "NOBODY", *audit)
    run(ROOT, *program, "probe", "dicom", place, "GATEWAY", "--find", "PatientID=1CT1", *audit)
    lines = log_lines(gateway.state, [], begin=None, end=None, limit=1000, as_json=True)
    found = [one for one in map(json.loads, lines) if place in one.get("destination", "")]
    assert {(one["did"], *one.get("places", [one.get("label")])) for one in found} == {
        ("send", "CT from CT01_OC0"), ("read", "PatientID"), ("send", "PatientID"), ("search", "PatientID"),
    }  # fmt: skip
    assert "1CT1" not in str(found)
    assert gateway.stop()[0] == 0
    archive.stop()
