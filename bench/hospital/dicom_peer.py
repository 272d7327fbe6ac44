"""A DICOM image sender, and a storage server written as pynetdicom's documentation recommends.

`python -m bench.hospital.dicom_peer send PORT FOLDER COUNT` prints the monotonic times in ns at which the
first image was sent and the last was accepted. `python -m bench.hospital.dicom_peer store FOLDER` prints its
port, as does `store-large`.
"""

from __future__ import annotations

import os
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Final

from pydicom.uid import ExplicitVRLittleEndian, generate_uid
from pynetdicom import AE, _config, evt
from pynetdicom.presentation import build_context

from drivers.dicom.tools.simulation import CT, scan

TITLE: Final = "BENCH"


def send_images(port: int, folder: Path, count: int) -> tuple[int, int]:
    """Send `count` distinct images sequentially over one association. Return the start and end times."""
    _config.STORE_SEND_CHUNKED_DATASET = True
    files = []
    study, series = generate_uid(), generate_uid()
    for number in range(count):
        path = folder / f"{number}.dcm"
        scan("BENCH", study, series, number).save_as(path, enforce_file_format=True)
        files.append(path)
    association = AE().associate(
        "127.0.0.1", port, contexts=[build_context(CT, ExplicitVRLittleEndian)], ae_title=TITLE
    )
    began_ns = time.monotonic_ns()
    for path in files:
        status = association.send_c_store(path)
        if status.get("Status") != 0:
            raise SystemExit(f"{path.name}: {status}")
    ended_ns = time.monotonic_ns()
    association.release()
    for path in files:
        path.unlink()
    return began_ns, ended_ns


def run_storage_server(folder: Path, *, is_large: bool = False) -> None:
    """Store and sync received images in `folder` until terminated. A large image is stored as large.dcm."""
    if is_large:
        _config.STORE_RECV_CHUNKED_DATASET = True
        tempfile.tempdir = str(folder)

    def write_image(event: evt.Event) -> int:
        if is_large:
            (folder / "large.dcm").hardlink_to(event.dataset_path)
            return 0
        path = folder / f"{event.request.AffectedSOPInstanceUID}.dcm"
        with path.open("wb") as file:
            file.write(event.encoded_dataset())
            file.flush()
            os.fdatasync(file.fileno())
        return 0

    ae = AE(ae_title=TITLE)
    ae.add_supported_context(CT, ExplicitVRLittleEndian)
    server = ae.start_server(("127.0.0.1", 0), block=False, evt_handlers=[(evt.EVT_C_STORE, write_image)])
    assert server is not None
    print(server.socket.getsockname()[1], flush=True)
    threading.Event().wait()


if __name__ == "__main__":
    if sys.argv[1] == "send":
        print(*send_images(int(sys.argv[2]), Path(sys.argv[3]), int(sys.argv[4])), flush=True)
    else:
        run_storage_server(Path(sys.argv[2]), is_large=sys.argv[1] == "store-large")
