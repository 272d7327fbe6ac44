"""A site that forwards images loads and buffers only what it needs, and loses no function by that."""

import asyncio
import struct
import subprocess
import sys
from types import SimpleNamespace

import pytest

from drivers.dicom.documents import KIND
from drivers.dicom.receiver import _FileChunks
from drivers.dicom.versions import Identity, read_identity
from gateway.aio.clock import SystemClock
from gateway.features.documents.delivery.router import DocumentService

SITE = """
version: 1
gateway: {name: test}
documents:
  sources:
    ct: {driver: dicom, listen: "127.0.0.1:0"}
"""
LOAD_SITE = """
import sys
from pathlib import Path
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
load(Path(sys.argv[1]), kinds())
print(*sorted(name for name in sys.modules if name.startswith("drivers.") and name.count(".") > 1))
"""
USE_LIBRARIES = """
import runpy, sys
from drivers.dicom.child.libraries import configure_libraries
configure_libraries()
import drivers.dicom.child.endpoint
assert not {"asyncio", "urllib.request", "pydicom._private_dict"} & sys.modules.keys()

from pydicom.datadict import private_dictionary_VR
assert private_dictionary_VR(0x00091001, "GEMS_IDEN_01") == "LO"
from urllib.request import urlopen

import pynetdicom
original = runpy.run_path(pynetdicom.status.__file__)
tables = {name: table for name, table in original.items() if name.endswith("_STATUS")}
assert tables == {name: getattr(pynetdicom.status, name) for name in tables}
compacted = pynetdicom.status.QR_FIND_SERVICE_CLASS_STATUS
assert compacted[0xC001] is compacted[0xC002]
"""


def run_python(*arguments):
    done = subprocess.run([sys.executable, "-c", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


@pytest.mark.integration
def test_configuration_imports_the_types_of_its_sources_and_no_other_driver(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    modules = run_python(LOAD_SITE, tmp_path)
    assert "drivers.dicom.documents" in modules
    assert [name for name in modules if ".dicom." not in name and not name.endswith(".plugin")] == []


@pytest.mark.integration
def test_libraries_work_with_deferred_and_compacted_tables():
    run_python(USE_LIBRARIES)


@pytest.mark.parametrize(("private_bytes", "chunks_max"), [(0, 1), (900_000, 16)])
def test_identity_is_read_from_as_few_chunks_as_possible(private_bytes, chunks_max):
    data = KIND.example({"SOPInstanceUID": "1.2"})
    data += struct.pack("<HH2sxxI", 0x0009, 0x1001, b"OB", private_bytes) + bytes(private_bytes)
    data += struct.pack("<HH2sH", 0x0020, 0x000E, b"UI", 4) + b"1.34"
    data += struct.pack("<HH2sxxI", 0x7FE0, 0x0010, b"OB", 2 << 20) + bytes(2 << 20)
    starts = iter(range(0, len(data), 1 << 16))
    document = SimpleNamespace(chunks=lambda: (data[start : start + (1 << 16)] for start in starts))
    assert read_identity(document) == Identity("1.2", "1.34")
    assert next(starts) >> 16 <= chunks_max


@pytest.mark.parametrize(("size", "is_spooled"), [(4 << 20, False), ((4 << 20) + 1, True)])
def test_a_large_file_is_spooled_from_its_first_chunk(tmp_path, size, is_spooled):
    path = tmp_path / "image"
    path.write_bytes(bytes(size))
    spooling = []

    async def receive():
        service = DocumentService(tmp_path / "journal", clock=SystemClock())
        await service.start([], [])
        spool = service.require_open()[0].spool

        class Observed(_FileChunks):
            def __iter__(self):
                for chunk in super().__iter__():
                    spooling.append(any(spool.directory.iterdir()))
                    yield chunk

        try:
            document = await service.receive("dicom", Observed(path), thread=service._spooler)
            assert spool.read(document) == bytes(size)
        finally:
            await service.stop()

    asyncio.run(receive())
    assert set(spooling[1:]) == {is_spooled}
