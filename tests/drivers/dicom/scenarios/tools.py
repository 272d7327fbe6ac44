"""Scenario for the commissioning commands."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from gateway.features.documents.cli.log import log_lines
from tests.drivers.dicom.peers import PORT, Archive, echo, images, run, site
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until


def tools(folder: Path) -> None:
    """Run a simulated scanner, a gateway and an archive. Probes report wrong AE titles."""
    archive = Archive(folder / "archive")
    gateway = Gateway(folder / "gateway", site(query={"GATEWAY": []}))
    archive.start()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    program = [sys.executable, "-m", "gateway.cli.main"]
    address = f"127.0.0.1:{PORT}"
    output = run(ROOT, *program, "probe", "dicom", address, "GATEWAY")
    assert "accepted the association from GATEWAY to GATEWAY" in output
    assert "images: CR, DX, MG, CT, MR, US, NM, PET, secondary capture, reports\n" in output
    assert "rejected the called AE title OTHER" in run(ROOT, *program, "probe", "dicom", address, "OTHER")
    scanner = ["simulate", "dicom", address, "GATEWAY", "--every", "0.1s", "--images", "3"]
    assert "image 3 accepted" in run(ROOT, *program, *scanner)
    until(lambda: len(archive.objects()) == 3, "the images at the archive")
    until(
        lambda: (
            "1 found" in run(ROOT, *program, "probe", "dicom", address, "GATEWAY", "--find", "PatientID=SIM*")
        ),
        "it",
    )
    results = run(
        ROOT, *program, "probe", "dicom", address, "GATEWAY", "--level", "image", "--find", "PatientID="
    )
    assert "3 found" in results
    assert "expected KEY=VALUE" in run(
        ROOT, *program, "probe", "dicom", address, "GATEWAY", "--find", "Patient=1"
    )
    file_options = [
        "--file",
        str(next(path for path in images() if path.name == "CT_small.dcm")),
        "--images",
        "1",
    ]
    audit = ["--state", str(gateway.state)]
    assert "accepted" in run(ROOT, *program, "simulate", "dicom", address, "GATEWAY", *file_options, *audit)
    into = folder / "fetched"
    into.mkdir()
    fetch = ["dicom", "fetch", address, "GATEWAY", "PatientID=1CT1"]
    until(lambda: "1 sent" in run(ROOT, *program, *fetch, "--into", str(into), *audit), "a copy")
    run(ROOT, *program, *fetch, "--to", "NOBODY", *audit)
    run(ROOT, *program, "probe", "dicom", address, "GATEWAY", "--find", "PatientID=1CT1", *audit)
    lines = log_lines(gateway.state, [], begin=None, end=None, limit=1000, as_json=True)
    results = [record for record in map(json.loads, lines) if address in record.get("destination", "")]
    assert {(record["did"], *record.get("places", [record.get("label")])) for record in results} == {
        ("send", "CT from CT01_OC0"), ("read", "PatientID"), ("send", "PatientID"), ("search", "PatientID"),
    }  # fmt: skip
    assert "1CT1" not in str(results)
    assert gateway.stop()[0] == 0
    archive.stop()
