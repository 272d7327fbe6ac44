"""Maps a monitor's messages and delivers them to a FHIR server, once for each line of input.

It prints the CPU time per message in µs. The packages are those of the version under test, so this file
imports nothing from `bench`.
"""

from __future__ import annotations

import asyncio
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from drivers.fhir.config import FhirDestination as DestinationModel
from drivers.fhir.rest.destination import FhirDestination
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.pipeline.plan.documents import document_translator

_START: Final = datetime(2026, 1, 31, tzinfo=UTC)
_BEATS, _PERCENT = "264864^MDC_DIM_BEAT_PER_MIN", "262688^MDC_DIM_PERCENT"
_PRESSURE, _CELSIUS = "266016^MDC_DIM_MMHG", "268192^MDC_DIM_DEGC"
VALUES: Final = (
    ("147842^MDC_ECG_HEART_RATE", _BEATS),
    ("149530^MDC_PULS_OXIM_PULS_RATE", _BEATS),
    ("148066^MDC_ECG_V_P_C_RATE", _BEATS),
    ("150456^MDC_PULS_OXIM_SAT_O2", _PERCENT),
    ("150488^MDC_BLD_PERF_INDEX", _PERCENT),
    ("151562^MDC_RESP_RATE", "264928^MDC_DIM_RESP_PER_MIN"),
    ("150021^MDC_PRESS_BLD_NONINV_SYS", _PRESSURE),
    ("150022^MDC_PRESS_BLD_NONINV_DIA", _PRESSURE),
    ("150023^MDC_PRESS_BLD_NONINV_MEAN", _PRESSURE),
    ("150037^MDC_PRESS_BLD_ART_ABP_SYS", _PRESSURE),
    ("150038^MDC_PRESS_BLD_ART_ABP_DIA", _PRESSURE),
    ("150039^MDC_PRESS_BLD_ART_ABP_MEAN", _PRESSURE),
    ("150087^MDC_PRESS_BLD_VEN_CENT_MEAN", _PRESSURE),
    ("150364^MDC_TEMP_BODY", _CELSIUS),
    ("150388^MDC_TEMP_SKIN", _CELSIUS),
)


def message(number: int) -> bytes:
    """Return the message of one minute, as in IHE's PCD-01."""
    at = (_START + timedelta(minutes=number)).strftime("%Y%m%d%H%M%S%z")
    segments = [
        f"MSH|^~\\&|MONITOR|ICU|||{at}||ORU^R01^ORU_R01|{number}|P|2.6",
        "PID|||4711^^^CLINIC^MR||DOE^JANE||19700131|F",
        "PV1||I|ICU^1^2" + "|" * 16 + "V1^^^CLINIC",
        f"OBR|1|{number}^MONITOR|{number}^MONITOR|182777000^monitoring of patient^SCT|||{at}",
        *(
            f"OBX|{row}|NM|{code}^MDC|1.1.1.{row}|{60 + (number + row) % 30}|{unit}^MDC|||||R|||{at}||||M7"
            for row, (code, unit) in enumerate(VALUES, 1)
        ),
    ]
    return "\r".join(segments).encode()


async def _main(count: int, url: str) -> None:
    spec = load_document_map(Path("translation_maps/documents/hl7/hl7-to-fhir.yaml"))
    translator = document_translator(spec, gateway="gw", site="site")
    destination = FhirDestination(DestinationModel.model_validate({"driver": "fhir", "url": url}))

    async def deliver(number: int) -> None:
        (written,) = translator.forward(Document.of("hl7v2", message(number)))
        outgoing = OutgoingDocument(
            id=f"1-{number}",
            origin=f"1/{number}",
            document=written.document,
            label="",
            file_name="",
            may_be_repeated=False,
            chunks=lambda: iter([written.document.data or b""]),
        )
        await destination.order_keys(outgoing)
        if rejection := await destination.send(outgoing):
            sys.exit(rejection)

    for turn, _ in enumerate(sys.stdin):
        started_s = time.process_time()
        for number in range(turn * count, (turn + 1) * count):
            await deliver(number)
        print((time.process_time() - started_s) * 1e6 / count, flush=True)
    destination.close()


if __name__ == "__main__":
    asyncio.run(_main(int(sys.argv[1]), sys.argv[2]))
