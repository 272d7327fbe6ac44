"""Scenario for an archive that receives de-identified objects."""

from __future__ import annotations

from pathlib import Path

from tests.drivers.dicom.peers import (
    ARCHIVE,
    Archive,
    data_set_bytes,
    documents,
    echo,
    images,
    instance_uid,
    run,
    send_unchanged,
    site,
)
from tests.system.process import Gateway
from tests.system.waiting import until


def deidentification(folder: Path) -> None:
    """One archive gets the original objects, the other de-identified ones.

    Uncleanable objects are dead-lettered.
    """
    from pydicom.filereader import dcmread

    research, clinical = Archive(folder / "research"), Archive(folder / "plain")
    config = site()
    config["documents"]["destinations"]["research"] = {
        "driver": "dicom", "host": f"127.0.0.1:{ARCHIVE + 1}", "title": "ARCHIVE", "deidentify": True,
    }  # fmt: skip
    gateway = Gateway(folder / "gateway", config)
    research.start(port=ARCHIVE + 1)
    clinical.start()
    gateway.start()
    until(lambda: echo() == "", "an answer to C-ECHO")
    files = {file.name: file for file in images()}
    sent = [files[name] for name in ("CT_small.dcm", "693_J2KI.dcm", "examples_palette.dcm")]
    send_unchanged(sent)
    originals = {instance_uid(file): data_set_bytes(file.read_bytes()) for file in sent}
    until(lambda: clinical.objects() == originals, "the unchanged objects", within_s=60)
    until(
        lambda: (
            [documents(gateway)["destinations"][1][key] for key in ("delivered_total", "refused")] == [2, 1]
        ),
        "two objects delivered, and the ultrasound image dead-lettered",
        within_s=60,
    )
    before = dcmread(files["CT_small.dcm"])
    texts = [run(folder, "dcmdump", str(path)) for path in research.folder.iterdir()]
    assert all("PatientIdentityRemoved" in text and "E: " not in text for text in texts)
    # "[2004" matches the start of a date. The digits alone could occur in a new UID.
    for trace in ("CompressedSamples", "1CT1", "[2004", "JFK IMAGING", str(before.StudyInstanceUID)):
        assert trace in run(folder, "dcmdump", str(files["CT_small.dcm"]))
        assert [text for text in texts if trace in text] == []
    assert before.PixelData in [dcmread(path).PixelData for path in research.folder.iterdir()]
    assert not [path for path in (gateway.state / "dicom").iterdir() if path.suffix in {".clean", ".out"}]

    instances = research.objects().keys()
    gateway.stop()
    for path in research.folder.iterdir():
        path.unlink()
    gateway.start()  # an object resent after a restart must get the same new UID
    until(lambda: echo() == "", "an answer to C-ECHO")
    changed = folder / "changed.dcm"
    before.SeriesDescription = "again"
    before.save_as(changed)
    send_unchanged([changed])
    until(lambda: documents(gateway)["destinations"][1]["waiting"] == 0, "an empty queue", within_s=60)
    until(lambda: research.objects() != {}, "the object again")
    assert research.objects().keys() <= instances  # earlier objects may be resent too
    assert gateway.stop()[0] == 0
    research.stop()
    clinical.stop()
