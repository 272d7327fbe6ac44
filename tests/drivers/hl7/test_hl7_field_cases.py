"""Text and segments that other products lost or corrupted, as reported by their users."""

from __future__ import annotations

import msgspec
import pytest

from drivers.hl7.documents import KIND
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.plan.documents import document_translator
from tests.pipeline.maps.shipped import MAPS

HEAD = "MSH|^~\\&|LAB||GW||20260131080000||ORU^R01|1|P|2.5.1\r"


@pytest.mark.parametrize(
    ("sent", "meant", "back"),
    [
        (r"Johnson \T\ Johnson", "Johnson & Johnson", r"Johnson \T\ Johnson"),
        (r"first\X0D0A\second", "first\nsecond", r"first\.br\second"),
        (r"4\5 re.", r"4\5 re.", r"4\E\5 re."),
    ],
)
def test_text_is_unescaped_in_json_and_fhir_and_escaped_in_hl7(sent: str, meant: str, back: str) -> None:
    to_fhir, to_hl7 = (
        document_translator(load_document_map(MAPS / "hl7" / f"{name}.yaml"), gateway="gw", site="s")
        for name in ("oru-r01-to-observation", "observation-to-oru-r01")
    )
    message = f"{HEAD}OBX|1|TX|a||{sent}||||||F\rOBX|2|TX|b||behind it||||||F\r"
    json, fhir, *others = to_fhir.forward(Document.of("hl7v2", message.encode()))
    assert msgspec.json.decode(json.document.data)["text"] == meant
    assert msgspec.json.decode(fhir.document.data)["valueString"] == meant
    assert msgspec.json.decode(others[0].document.data)["text"] == "behind it"
    (returned,) = to_hl7.forward(fhir.document)
    assert f"|{back}|" in returned.document.data.decode()
    assert returned.document.data.count(b"\r") == 3  # MSH, OBR, OBX


def test_segment_after_attachment_is_intact() -> None:
    message = f"{HEAD}OBX|1|ED|PDF||^IM^PDF^Base64^{'J' * 10_000_000}\rOBX|2|ST|b||behind it\r".encode()
    (part,) = KIND.parts(message, "")
    assert len(KIND.select("OBX[1]-5.5")(part)) == 10_000_000
    assert KIND.select("OBX[2]-5")(part) == "behind it"


def test_z_segments_may_appear_anywhere() -> None:
    message = f"{HEAD}ZMH|a\rPID|||1\rZPI|b|c^d\rOBR|1\rZOB|e\rOBX|1|ST|x||y\rZOB|f\r".encode()
    (part,) = KIND.parts(message, "")
    assert [segment[0] for segment in part.message.segments] == "MSH ZMH PID ZPI OBR ZOB OBX ZOB".split()
    values = [KIND.select(path)(part) for path in ("ZMH-1", "ZPI-2.2", "ZOB-1", "ZOB[2]-1")]
    assert values == ["a", "d", "e", "f"]
