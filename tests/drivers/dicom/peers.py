"""Programs that send and keep DICOM objects, and a gateway between them."""

from __future__ import annotations

import json
import ssl
import subprocess
from pathlib import Path
from typing import Any

from pydicom.filereader import read_file_meta_info

from tests.patience import patience
from tests.system.process import Gateway

PORT, ARCHIVE = 11112, 11113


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
    """storescp of dcmtk: it keeps objects as they come, bit by bit."""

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
        """By instance: what stands behind the header."""
        return {instance_of(path): behind_header(path.read_bytes()) for path in self._whole()}

    def objects_by_syntax(self) -> dict[tuple[str, str], bytes]:
        """By instance and transfer syntax: what stands behind the header."""
        return {name_of(path): behind_header(path.read_bytes()) for path in self._whole()}

    def _whole(self) -> list[Path]:
        return [path for path in self.folder.iterdir() if path.stat().st_size > 200]  # others are only begun


def start_orthanc(folder: Path) -> subprocess.Popen[bytes]:
    """An archive that knows the gateway."""
    settings = {
        "Name": "archive", "StorageDirectory": str(folder / "orthanc"), "DicomAet": "ARCHIVE",
        "DicomPort": ARCHIVE, "HttpPort": 8042, "DicomCheckCalledAet": True,
        "DicomModalities": {"gateway": ["GATEWAY", "127.0.0.1", PORT]},
    }  # fmt: skip
    (folder / "orthanc.json").write_text(json.dumps(settings))
    with (folder / "orthanc.log").open("wb") as log:
        return subprocess.Popen(["Orthanc", str(folder / "orthanc.json")], stdout=log, stderr=log)


def instance_of(path: Path) -> str:
    """The identifier of the object in a file."""
    return str(read_file_meta_info(path).MediaStorageSOPInstanceUID)


def name_of(path: Path) -> tuple[str, str]:
    """The identifier of the object in a file, and its transfer syntax."""
    meta = read_file_meta_info(path)
    return str(meta.MediaStorageSOPInstanceUID), str(meta.TransferSyntaxUID)


def behind_header(data: bytes) -> bytes:
    """The data set of a file: behind the group 2, whose length stands in its first element."""
    assert data[132:136] == b"\x02\0\0\0"
    return data[144 + int.from_bytes(data[140:144], "little") :]


def images() -> list[Path]:
    """What pydicom ships, as far as it is whole files with their meta information: each object once."""
    found: dict[str, Path] = {}
    for path in images_in_each_syntax():
        found.setdefault(instance_of(path), path)
    return list(found.values())


def images_in_each_syntax() -> list[Path]:
    """As `images`, but each object once in every transfer syntax in which it is there."""
    import pydicom.data
    from pydicom.errors import InvalidDicomError
    from pydicom.filereader import dcmread

    folder, found = Path(pydicom.data.__file__).parent / "test_files", {}
    for path in sorted(folder.glob("*.dcm")):
        try:
            dataset = dcmread(path, stop_before_pixels=True)
            key = dataset.file_meta.MediaStorageSOPInstanceUID, dataset.file_meta.TransferSyntaxUID
        except (InvalidDicomError, AttributeError):
            continue
        whole = path.read_bytes()[132:136] == b"\x02\0\0\0"
        is_known = str(dataset.get("SOPClassUID")).startswith("1.2.840.10008.")  # dcmtk takes no others
        if whole and is_known and dataset.get("SOPInstanceUID") == key[0] and "truncated" not in path.name:
            found.setdefault(key, path)
    return list(found.values())


def send(*files: Path, title: str = "GATEWAY", port: int = PORT) -> subprocess.CompletedProcess[str]:
    """With dcmsend, each in its own transfer syntax."""
    command = ["dcmsend", "-v", "--decompress-never", "-aec", title, "127.0.0.1", str(port)]
    return subprocess.run(
        [*command, *map(str, files)], capture_output=True, text=True, check=False, timeout=patience(60)
    )


def send_unchanged(
    files: list[Path], *, title: str = "GATEWAY", port: int = PORT, tls: ssl.SSLContext | None = None
) -> None:
    """With pynetdicom, which sends what stands in the files; dcmtk writes lengths and padding its own way."""
    from pynetdicom import _config
    from pynetdicom.presentation import build_context

    from drivers.dicom.child.waiting import WaitingAE  # the library's own loses an answer now and then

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
        capture_output=True, text=True, check=False, timeout=patience(60),
    )  # fmt: skip
    return "" if done.returncode == 0 else done.stdout + done.stderr


def documents(gateway: Gateway) -> dict[str, Any]:
    return gateway.status()["services"]["documents"]


def children_of(parent: int) -> list[int]:
    """Processes that it has started."""
    return [int(word) for word in Path(f"/proc/{parent}/task/{parent}/children").read_text().split()]


def run(folder: Path, *command: str) -> str:
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, cwd=folder, timeout=patience(60)
    )  # fmt: skip
    return done.stdout + done.stderr


def enlarge(source: Path, target: Path, size: int, *, instance: str = "1.2.3.4") -> None:
    """An image with that many bytes of pixels, written without having them in memory."""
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
