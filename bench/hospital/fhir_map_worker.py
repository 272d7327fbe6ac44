"""Translates an ordinary feed with the maps in the working directory, once for each line of input.

The arguments are the number of patients, and the maps to use. With `--complete`, each transaction is also
completed for an empty server. It prints the CPU time per message in µs. The packages are those of the version
under test, so this file imports nothing from `bench`.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from pathlib import Path
from typing import Any, Final

from drivers.fhir.updates.completion import complete
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.plan.documents import document_translator

_PATIENT: Final = (
    "PID|||{n}^^^CLINIC^MR||DOE^JANE||19700131|F|||1 MAIN ST^^TOWN^^1234",
    "PV1||I|W1^1^2||||5^SMITH^ANN" + "|" * 12 + "V{n}" + "|" * 25 + "20260130080000",
)
_REQUEST: Final = "OBR|1|P{n}|F{n}|E^Electrolytes^L|||20260131070000" + "|" * 18
_RESULTS: Final = [f"OBX|{n}|NM|A{n}^Analyte^L||4.{n}|mmol/L^^UCUM|3-5|H|||F" for n in range(1, 9)]
FEED: Final = {
    "adt-to-fhir": ("ADT^A01", *_PATIENT),
    "orm-to-fhir": ("ORM^O01", *_PATIENT, "ORC|NW|P{n}|||||^^^20260131070000", _REQUEST),
    "oru-to-fhir": (
        "ORU^R01",
        *_PATIENT,
        "ORC|RE|P{n}|F{n}||CM",
        f"{_REQUEST}F",
        "NTE|1||Fasting",
        *_RESULTS,
    ),
}


class _EmptyServer:
    async def search(self, _type: str, _query: str, /) -> list[Any]:
        return []

    matching = search

    async def read(self, _type: str, _id: str, /) -> None:
        return None


async def _main(count: int, names: list[str], *, completes: bool) -> None:
    maps = Path("translation_maps/documents/hl7")
    translators = {
        name: document_translator(load_document_map(maps / f"{name}.yaml"), gateway="gw", site="site")
        for name in names
    }
    server: Any = _EmptyServer()
    for turn, _ in enumerate(sys.stdin):
        started_s = time.process_time()
        for number in range(turn * count, (turn + 1) * count):
            for name in names:
                type_, *segments = FEED[name]
                header = f"MSH|^~\\&|HIS|CLINIC|||20260131080000+0100||{type_}|{number}|P|2.5"
                data = "\r".join([header, *segments]).format(n=number + 1).encode()
                (written,) = translators[name].forward(Document.of("hl7v2", data))
                if completes:
                    await complete(json.loads(written.document.data or b""), server, now_s=time.time())
        print((time.process_time() - started_s) * 1e6 / count / len(names), flush=True)


if __name__ == "__main__":
    asyncio.run(
        _main(
            int(sys.argv[1]), [name for name in FEED if name in sys.argv], completes="--complete" in sys.argv
        )
    )
