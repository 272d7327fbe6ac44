"""Benchmark: the memory that an image of 1 GB needs on its way through a route with an edit."""

from __future__ import annotations

import shutil
import struct
import sys
import time
from pathlib import Path
from typing import Final

from pydicom.filereader import dcmread
from pydicom.uid import ExplicitVRLittleEndian, generate_uid
from pynetdicom import _config
from pynetdicom.presentation import build_context

from bench.harness.rig import RigError, running, wait_for
from bench.harness.rows import Figures
from bench.hospital.dicom import run_gateway
from bench.hospital.dicom_peer import TITLE
from drivers.dicom.child.waiting import WaitingAE, uploading
from drivers.dicom.tools.simulation import CT, scan
from gateway.features.demo.ports import free_port

IMAGE_BYTES: Final = 1 << 30
TIMEOUT_S: Final = 600.0
SITE: Final = f"""
version: 1
gateway: {{name: bench}}
http: {{listen: "127.0.0.1:0"}}
documents:
  sources:
    ct: {{driver: dicom, listen: "127.0.0.1:SOURCE", title: {TITLE}}}
  destinations:
    pacs: {{driver: dicom, host: "127.0.0.1:ARCHIVE", title: {TITLE}}}
  routes:
    - to: pacs
      edit: [{{set: {{InstitutionName: Edited}}}}, {{copy: {{StudyID: PatientID}}}}, {{remove: private}}]
"""


def measure_large_edit(folder: Path) -> Figures:
    """Send the image through a gateway to an archive, and record the peak memory of each gateway process."""
    shutil.rmtree(folder, ignore_errors=True)
    figures = Figures(row="dicom edit")
    (stored := folder / "stored").mkdir(parents=True)
    image, port, site = _write_image(folder / "large.dcm"), free_port(), folder / "gateway.yaml"
    archive_command: list[str | Path] = [
        sys.executable,
        "-m",
        "bench.hospital.dicom_peer",
        "store-large",
        stored,
    ]
    with running("archive", archive_command, folder=folder) as archive:
        wait_for("the archive", lambda: archive.last_line.strip().isdigit(), archive)
        site.write_text(SITE.replace("SOURCE", str(port)).replace("ARCHIVE", str(int(archive.last_line))))
        with run_gateway(site, folder, port) as subject:
            began_s = _send(image, port)
            image.unlink()
            wait_for("the edited image", (stored / "large.dcm").exists, subject, archive, within_s=TIMEOUT_S)
            elapsed_s = time.monotonic() - began_s
            peaks_mb = [usage.peak_mb for usage in subject.usage_with_children()]
    result = stored / "large.dcm"
    is_edited = dcmread(result, stop_before_pixels=True).InstitutionName == "Edited"
    figures.wrong += not is_edited or result.stat().st_size < IMAGE_BYTES
    shutil.rmtree(folder)
    figures.extra["edit MB"] = sum(peaks_mb)
    figures.lines.append(
        f"an image of 1 GB with an edit: {elapsed_s:.0f} s from modality to archive; peak memory of the "
        f"gateway and its DICOM process {' + '.join(f'{peak:.0f}' for peak in peaks_mb)} MB"
    )
    return figures


def _write_image(path: Path) -> Path:
    image = scan("BENCH", generate_uid(), generate_uid(), 1)
    frame = image.PixelData
    image.NumberOfFrames = IMAGE_BYTES // len(frame)
    del image.PixelData
    image.save_as(path, enforce_file_format=True)
    with path.open("ab") as file:
        file.write(struct.pack("<HH2sxxI", 0x7FE0, 0x0010, b"OW", IMAGE_BYTES))
        file.truncate(file.tell() + IMAGE_BYTES)
    return path


def _send(image: Path, port: int) -> float:
    """Send the image. Return the monotonic time at which sending began."""
    _config.STORE_SEND_CHUNKED_DATASET = True
    caller, contexts = WaitingAE(), [build_context(CT, ExplicitVRLittleEndian)]
    caller.dimse_timeout = caller.network_timeout = TIMEOUT_S
    association = caller.associate("127.0.0.1", port, contexts=contexts, ae_title=TITLE)
    began_s = time.monotonic()
    with uploading(association, TIMEOUT_S):
        status = association.send_c_store(image).get("Status")
    association.release()
    if status != 0:
        raise RigError(f"the gateway responded to the large image with {status}")
    return began_s
