"""A gateway with a DICOMweb source, a plain HTTP client for it, and test objects."""

from __future__ import annotations

import email
import http.client
import io
import json
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from pydicom import dcmread

from gateway.features.demo.ports import free_port
from tests.drivers.dicom.sample_image import IMAGE
from tests.support.planted_patients import NUMBER
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import FAMILY, GIVEN
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until

SCANNER, VIEWER = "scanner-0123456789abcdef", "viewer-0123456789abcdef"
MULTIPART = 'multipart/related; type="application/dicom"; boundary=cut'


def image(study: int = 1, series: int = 1, instance: int = 1, **attributes: Any) -> bytes:
    """Return a CT image of the planted patient, with the UIDs 1.2.STUDY[.SERIES[.INSTANCE]]."""
    data_set = dcmread(IMAGE)
    data_set.PatientName, data_set.PatientID = f"{FAMILY}^{GIVEN}", NUMBER
    data_set.StudyInstanceUID, data_set.SeriesInstanceUID = f"1.2.{study}", f"1.2.{study}.{series}"
    data_set.SOPInstanceUID = data_set.file_meta.MediaStorageSOPInstanceUID = (
        f"1.2.{study}.{series}.{instance}"
    )
    data_set.update(attributes)
    data_set.save_as(out := io.BytesIO())
    return out.getvalue()


def multipart(*objects: bytes) -> bytes:
    parts = (b"--cut\r\nContent-Type: application/dicom\r\n\r\n" + data + b"\r\n" for data in objects)
    return b"".join(parts) + b"--cut--"


class Reply(NamedTuple):
    status: int
    headers: Any
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body or b"[]")

    def parts(self) -> list[tuple[str, bytes]]:
        """Split the body with the standard library's parser, into content types and contents."""
        assert self.status == 200, self.body
        head = f"Content-Type: {self.headers['content-type']}\r\n\r\n".encode()
        message = email.message_from_bytes(head + self.body)
        assert not message.defects
        return [(part["content-type"], part.get_payload(decode=True)) for part in message.get_payload()]


class WebSite:
    """A gateway whose source `web` has the clients scanner and viewer, and whose objects go to a folder."""

    def __init__(self, folder: Path, *, documents: dict[str, Any] | None = None, **source: Any) -> None:
        self.port, self.out = free_port(), folder / "out"
        self.url = f"http{'s' * ('cert' in source)}://{LOOPBACK}:{self.port}/dicom-web"
        self.out.mkdir(parents=True)
        (folder / "scanner").write_text(f"{SCANNER}\n")
        (folder / "viewer").write_bytes(f"\ufeff{VIEWER}\r\n".encode())  # as Notepad saves it
        clients = {
            "scanner": {"token_file": "../../scanner"},
            "viewer": {"token_file": str(folder / "viewer"), "may": ["search", "retrieve"]},
        }
        web = {"driver": "dicomweb", "listen": f"{LOOPBACK}:{self.port}", "clients": clients, **source}
        documents = {
            "destinations": {"out": {"driver": "folder", "path": str(self.out)}},
            **(documents or {}),
        }
        documents["sources"] = {"web": web, **documents.get("sources", {})}
        config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
        self.gateway = Gateway(folder / "gateway", {**config, "documents": documents})

    def start(self) -> None:
        self.gateway.start()
        until(lambda: f"{LOOPBACK}:{self.port}" in self.gateway.log, "the listener")

    @contextmanager
    def running(self) -> Iterator[WebSite]:
        try:
            self.start()
            yield self
            assert self.gateway.stop()[0] == 0
        finally:
            self.gateway.kill()
        no_tracebacks([self.gateway])

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(LOOPBACK, self.port, timeout=scaled_timeout(60))

    def request(self, method: str, path: str, body: Any = None, *, token: str = "", **headers: str) -> Reply:
        fields = {name.replace("_", "-"): value for name, value in headers.items()}
        with closing(self.connect()) as connection:
            login = {"Authorization": f"Bearer {token}"} if token else {}
            connection.request(method, f"/dicom-web{path}", body, login | fields)
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read())

    def store(self, *objects: bytes, path: str = "/studies", token: str = SCANNER, **headers: str) -> Reply:
        return self.request("POST", path, multipart(*objects), token=token, Content_Type=MULTIPART, **headers)

    def get(self, path: str, **headers: str) -> Reply:
        return self.request("GET", path, token=VIEWER, **headers)

    def delivered(self) -> list[bytes]:
        return [path.read_bytes() for path in self.out.iterdir() if not path.name.startswith(".")]

    def queue(self, name: str) -> dict[str, Any]:
        queues = self.gateway.status()["services"]["documents"]["destinations"]
        return next(queue for queue in queues if queue["name"] == name)


def values(results: list[dict[str, Any]], tag: str) -> list[Any]:
    """Return the first value of an attribute in each result."""
    return [result[tag]["Value"][0] for result in results]
