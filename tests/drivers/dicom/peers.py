"""Helpers that run DICOM senders and archives, with a gateway between them."""

from __future__ import annotations

import json
import ssl
import subprocess
from pathlib import Path
from typing import Any

from pydicom.filereader import read_file_meta_info

from tests.support.search_path import prefer_system_programs
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway

PORT, ARCHIVE = 11112, 11113

prefer_system_programs()  # campaigns and benchmarks use these peers without pytest


def site(**source: Any) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {
                "ct": {"driver": "dicom", "listen": f"127.0.0.1:{PORT}", "title": "GATEWAY", **source}
            },
            "destinations": {"pacs": {"driver": "dicom", "host": f"127.0.0.1:{ARCHIVE}", "title": "ARCHIVE"}},
        },
    }


class Archive:
    """dcmtk's storescp, which stores objects exactly as received."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.folder = folder
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *more: str, port: int = ARCHIVE) -> None:
        self.process = subprocess.Popen(
            ["storescp", "+xa", "+B", "+uf", *more, "-aet", "ARCHIVE", str(port)],
            cwd=self.folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def objects(self) -> dict[str, bytes]:
        """Return the data set of each stored object, keyed by SOP instance UID."""
        return {instance_uid(path): data_set_bytes(path.read_bytes()) for path in self._complete_files()}

    def objects_by_syntax(self) -> dict[tuple[str, str], bytes]:
        """Return the data set of each stored object, keyed by SOP instance UID and transfer syntax."""
        return {uid_and_syntax(path): data_set_bytes(path.read_bytes()) for path in self._complete_files()}

    def _complete_files(self) -> list[Path]:
        # smaller ones are incomplete
        return [path for path in self.folder.iterdir() if path.stat().st_size > 200]


def start_orthanc(folder: Path, **modalities: list[object]) -> subprocess.Popen[bytes]:
    """Start an Orthanc archive that has the gateway registered as a modality."""
    settings = {
        "Name": "archive", "StorageDirectory": str(folder / "orthanc"), "DicomAet": "ARCHIVE",
        "DicomPort": ARCHIVE, "HttpPort": 8042, "DicomCheckCalledAet": True,
        "DicomModalities": {"gateway": ["GATEWAY", "127.0.0.1", PORT], **modalities},
    }  # fmt: skip
    (folder / "orthanc.json").write_text(json.dumps(settings))
    with (folder / "orthanc.log").open("wb") as log:
        return subprocess.Popen(["Orthanc", str(folder / "orthanc.json")], stdout=log, stderr=log)


def instance_uid(path: Path) -> str:
    """Return the SOP instance UID of a file."""
    return str(read_file_meta_info(path).MediaStorageSOPInstanceUID)


def uid_and_syntax(path: Path) -> tuple[str, str]:
    """Return the SOP instance UID and the transfer syntax of a file."""
    meta = read_file_meta_info(path)
    return str(meta.MediaStorageSOPInstanceUID), str(meta.TransferSyntaxUID)


def data_set_bytes(data: bytes) -> bytes:
    """Return the data set that follows the file meta group (group 2), whose first element
    gives its length.
    """
    assert data[132:136] == b"\x02\0\0\0"
    return data[144 + int.from_bytes(data[140:144], "little") :]


def images() -> list[Path]:
    """Return pydicom's sample files that are complete and have meta information, one per object."""
    paths: dict[str, Path] = {}
    for path in images_in_each_syntax():
        paths.setdefault(instance_uid(path), path)
    return list(paths.values())


def images_in_each_syntax() -> list[Path]:
    """Like `images`, but return one file per object and transfer syntax."""
    import pydicom.data
    from pydicom.errors import InvalidDicomError
    from pydicom.filereader import dcmread

    folder, paths = Path(pydicom.data.__file__).parent / "test_files", {}
    for path in sorted(folder.glob("*.dcm")):
        try:
            dataset = dcmread(path, stop_before_pixels=True)
            key = dataset.file_meta.MediaStorageSOPInstanceUID, dataset.file_meta.TransferSyntaxUID
        except (InvalidDicomError, AttributeError):
            continue
        has_meta = path.read_bytes()[132:136] == b"\x02\0\0\0"
        is_known = str(dataset.get("SOPClassUID")).startswith("1.2.840.10008.")  # dcmtk requires this
        if has_meta and is_known and dataset.get("SOPInstanceUID") == key[0] and "truncated" not in path.name:
            paths.setdefault(key, path)
    return list(paths.values())


def send(*files: Path, title: str = "GATEWAY", port: int = PORT) -> subprocess.CompletedProcess[str]:
    """Send files with dcmsend, each in its own transfer syntax."""
    command = ["dcmsend", "-v", "--decompress-never", "-aec", title, "127.0.0.1", str(port)]
    return subprocess.run(
        [*command, *map(str, files)], capture_output=True, text=True, check=False, timeout=scaled_timeout(60)
    )


def send_unchanged(
    files: list[Path], *, title: str = "GATEWAY", port: int = PORT, tls: ssl.SSLContext | None = None
) -> None:
    """Send files byte for byte with pynetdicom. dcmtk would rewrite lengths and padding."""
    from pynetdicom import _config
    from pynetdicom.presentation import build_context

    from drivers.dicom.child.waiting import WaitingAE  # pynetdicom's AE occasionally loses a response

    _config.STORE_SEND_CHUNKED_DATASET = True
    kinds = {
        (meta.MediaStorageSOPClassUID, meta.TransferSyntaxUID) for meta in map(read_file_meta_info, files)
    }
    association = WaitingAE().associate(
        "127.0.0.1",
        port,
        contexts=[build_context(*kind) for kind in sorted(kinds)],
        ae_title=title,
        tls_args=None if tls is None else (tls, "127.0.0.1"),
    )
    for file in files:
        assert association.send_c_store(file).Status == 0, file.name
    association.release()


def echo(title: str = "GATEWAY", *more: str, port: int = PORT) -> str:
    done = subprocess.run(
        ["echoscu", *more, "-aec", title, "127.0.0.1", str(port)],
        capture_output=True, text=True, check=False, timeout=scaled_timeout(60),
    )  # fmt: skip
    return "" if done.returncode == 0 else done.stdout + done.stderr


def documents(gateway: Gateway) -> dict[str, Any]:
    return gateway.status()["services"]["documents"]


def children_of(parent: int) -> list[int]:
    """Return the PIDs of a process's children."""
    return [int(pid) for pid in Path(f"/proc/{parent}/task/{parent}/children").read_text().split()]


def run(folder: Path, *command: str) -> str:
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, cwd=folder, timeout=scaled_timeout(60)
    )  # fmt: skip
    return done.stdout + done.stderr


def enlarge(source: Path, target: Path, size: int, *, instance: str = "1.2.3.4") -> None:
    """Write a copy of an image with about `size` bytes of pixel data, without holding them in memory."""
    from pydicom.filereader import dcmread

    image = dcmread(source)
    image.SOPInstanceUID = image.file_meta.MediaStorageSOPInstanceUID = instance
    rows = image.Rows * image.Columns * 2
    image.NumberOfFrames = size // rows
    for tag in (0x7FE00010, 0xFFFCFFFC):
        del image[tag]
    image.save_as(target)
    with target.open("ab") as file:
        file.write(b"\xe0\x7f\x10\x00OW\0\0" + (size // rows * rows).to_bytes(4, "little"))
        file.truncate(file.tell() + size // rows * rows)
