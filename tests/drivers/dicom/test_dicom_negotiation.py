"""Archives that accept only some classes and transfer syntaxes."""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

import pydicom.data
import pytest
from pydicom.filereader import dcmread
from pynetdicom import AE, evt
from pynetdicom.sop_class import CTImageStorage, MRImageStorage, SecondaryCaptureImageStorage, Verification

from drivers.dicom.child.negotiation import EXPLICIT
from drivers.dicom.child.sending import Sending
from drivers.dicom.wire.parser import BIG_ENDIAN, IMPLICIT
from tests.drivers.dicom.peers import data_set_bytes
from tests.support.timeouts import scaled_timeout

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
FILES = Path(pydicom.data.__file__).with_name("test_files")
STORED = {"status": 0, "responses": ["C-STORE-RSP\nStatus: 0000"]}


class Peer:
    """An archive on loopback, and the gateway's sender."""

    def __init__(self, folder, classes, syntaxes):
        self.folder, self.received, self.ae = folder, [], AE()
        for sop_class in classes:
            self.ae.add_supported_context(sop_class, syntaxes)
        handlers = [(evt.EVT_C_STORE, self._store)]
        self.port = self.ae.start_server(("127.0.0.1", 0), block=False, evt_handlers=handlers).server_address[
            1
        ]
        settings = {"host": "127.0.0.1", "port": self.port, "called": "ARCHIVE", "calling": "GW", "tls": None}
        settings |= {"timeout_s": scaled_timeout(30), "idle_s": 1, "commit": False, "deidentify": False}
        self.sending = Sending(settings, lambda _: None)

    def _store(self, event):
        self.received.append((event.context.transfer_syntax, event.request.DataSet.getvalue(), event.dataset))
        return 0

    def send(self, name, folder=FILES):
        path = shutil.copy(folder / f"{name}.dcm", self.folder / "1.out")
        return self.sending.send({"path": str(path), "transaction": ""})

    def close(self):
        self.sending._release()
        self.ae.shutdown()


@pytest.fixture
def archive(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda *accepted: stack.enter_context(contextlib.closing(Peer(tmp_path, *accepted)))


@pytest.mark.parametrize("more", [[], [Verification]])
def test_unsupported_class_is_rejected_even_as_the_first_object(archive, more):
    peer = archive([CTImageStorage, *more], [EXPLICIT, IMPLICIT])
    assert "does not accept MR Image Storage" in peer.send("MR_small")["refused"]
    assert peer.send("CT_small") == STORED


@pytest.mark.parametrize("syntax", [IMPLICIT, EXPLICIT])
def test_uncompressed_objects_are_converted(archive, tmp_path, syntax):
    peer = archive([MRImageStorage, SecondaryCaptureImageStorage], [syntax])
    assert "does not accept" in peer.send("MR_small_RLE")["refused"]
    for name in ("MR_small", "MR_small_implicit", "MR_small_bigendian", "image_dfl"):
        assert peer.send(name) == STORED
    pixels = [dcmread(FILES / f"{name}.dcm").PixelData for name in (*["MR_small"] * 3, "image_dfl")]
    assert [(used, dataset.PixelData) for used, _, dataset in peer.received] == [
        (syntax, data) for data in pixels
    ]
    assert [path.name for path in tmp_path.iterdir()] == ["1.out"]


def test_an_accepted_syntax_is_not_converted(archive):
    peer = archive([MRImageStorage], [IMPLICIT, EXPLICIT, BIG_ENDIAN])
    for name in ("MR_small_bigendian", "MR_small_implicit", "MR_small"):
        assert peer.send(name) == STORED
        assert peer.received[-1][1] == data_set_bytes((FILES / f"{name}.dcm").read_bytes())


def test_malformed_object_is_rejected(archive):
    assert "truncated in the middle" in archive([MRImageStorage], [IMPLICIT]).send("MR_truncated")["refused"]


def test_invalid_uid_is_rejected(archive, tmp_path):
    image = dcmread(FILES / "MR_small.dcm")
    image.SOPClassUID = image.file_meta.MediaStorageSOPClassUID = "1." * 40 + "1"
    image.save_as(tmp_path / "long.dcm")
    peer = archive([MRImageStorage], [IMPLICIT])
    assert "not a UID" in peer.send("long", tmp_path)["refused"]
    assert peer.send("MR_small") == STORED
