"""QIDO-RS: searches the stored objects for studies, series or instances (PS3.18, 8.3.4 and 10.6)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_queries import MIXED_STUDY
from drivers.dicom.matching import INDEXED, KEYS, LISTED_WITH_STUDY, OF_SERIES, OF_STUDY, STUDY_LISTS
from drivers.dicom.wire.attributes import ATTRIBUTES, Attribute
from drivers.dicom.wire.json_model import json_attribute
from drivers.dicomweb.identity import resource_url
from drivers.dicomweb.scratch import Scratch, file_chunks
from drivers.dicomweb.server.exchange import Exchange, warning_field
from drivers.dicomweb.server.holdings import Holdings
from drivers.dicomweb.wire import media
from gateway.aio.http.server_session import RequestError

# Limit (DICOMweb): Results of one search.
# Beyond: A Warning field says that there are more. The client requests them with `offset`.
RESULTS_MAX: Final = 20_000
_STUDY_TOTALS: Final = (*STUDY_LISTS, "NumberOfStudyRelatedSeries", "NumberOfStudyRelatedInstances")
_TOTALS: Final = (*_STUDY_TOTALS, "NumberOfSeriesRelatedInstances")
_LEVELS: Final = {  # the index's level, and the attributes of this level and those above
    "studies": ("STUDY", (*LISTED_WITH_STUDY, *_STUDY_TOTALS)),
    "series": ("SERIES", (*OF_STUDY, *OF_SERIES, *_TOTALS)),
    "instances": ("IMAGE", (*INDEXED, *_TOTALS)),
}
_ATTRIBUTES: Final = {
    **{name: ATTRIBUTES[name] for name in KEYS},
    "TransferSyntaxUID": Attribute(0x0008_3002, "UI"),  # returned as AvailableTransferSyntaxUID
    "SpecificCharacterSet": Attribute(0x0008_0005, "CS"),
    "InstanceAvailability": Attribute(0x0008_0056, "CS"),
    "RetrieveURL": Attribute(0x0008_1190, "UR"),
    "NumberOfStudyRelatedSeries": Attribute(0x0020_1206, "IS"),
    "NumberOfStudyRelatedInstances": Attribute(0x0020_1208, "IS"),
    "NumberOfSeriesRelatedInstances": Attribute(0x0020_1209, "IS"),
}
_KEYWORDS: Final = {text.upper(): name for name in KEYS for text in (name, f"{ATTRIBUTES[name].tag:08X}")}
_IGNORED: Final = frozenset({"includefield", "fuzzymatching", "accept", "charset", "limit", "offset", "_"})
_FORMATS: Final = {"DA": r"[0-9]{8}", "TM": r"[0-9]{2}(?:[0-9]{2}(?:[0-9]{2}(?:\.[0-9]{1,6})?)?)?"}
_UIDS: Final = ("StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID")
_MORE: Final = "There are additional results that can be requested"
_LITERAL: Final = "The fuzzymatching parameter is not supported. Only literal matching has been performed."


class _Query(NamedTuple):
    level: str
    keys: Mapping[str, str]
    offset: int
    limit: int
    base_url: str


async def search(exchange: Exchange, level: str, holdings: Holdings, scratch: Scratch) -> None:
    """Respond with the matching entities. `level` is the last segment of the path."""
    if not media.accepts_json(exchange.accept):
        raise RequestError(406, f"found another Accept, expected {media.JSON}")
    options = dict(exchange.parameters)
    limit = min(RESULTS_MAX, _count(options, "limit") or RESULTS_MAX)
    query = _Query(level, _keys(exchange), _count(options, "offset"), limit, exchange.base_url)
    await holdings.audit.record_access("search", by=exchange.by, places=list(query.keys) or [level])
    fields = [warning_field(_LITERAL)] if options.get("fuzzymatching", "").lower() == "true" else []
    with scratch.path() as path:
        count, is_mixed = await holdings.query(partial(_write_results, query, path))
        fields += [warning_field(MIXED_STUDY)] if is_mixed else []
        if not count:
            await exchange.stream.respond(204, fields)
            return
        fields += [warning_field(_MORE)] if count > limit else []
        length = "Content-Length", str(path.stat().st_size)
        await exchange.stream.start_response(200, [("Content-Type", media.JSON), length, *fields])
        await exchange.send(scratch.read(file_chunks(path)))
    await exchange.stream.end_response()


def _count(options: Mapping[str, str], name: str) -> int:
    text = options.get(name) or "0"
    if not re.fullmatch(r"[0-9]{1,15}", text):
        raise RequestError(400, f"found another value for {name}, expected a whole number")
    return int(text)


def _keys(exchange: Exchange) -> dict[str, str]:
    """Return the matching keys. An unsupported one is an error: ignoring it would return other patients."""
    keys: dict[str, str] = {}
    for parameter, value in exchange.parameters:
        if parameter in _IGNORED or not value.strip("*"):
            continue
        if (name := _KEYWORDS.get(parameter.upper())) is None:
            raise RequestError(
                400, f"found an unsupported query parameter, expected one of {', '.join(KEYS)}"
            )
        is_list = name.endswith("UID") or name in STUDY_LISTS
        if name in exchange.uids or (name in keys and not is_list):
            raise RequestError(400, f"found {name} twice, expected it once")
        single = _FORMATS.get(ATTRIBUTES[name].vr)
        if single and not re.fullmatch(f"{single}|(?:{single})?-(?:{single})?", value):
            example = "20260131" if ATTRIBUTES[name].vr == "DA" else "0830"
            raise RequestError(400, f"found another value for {name}, expected {example} or a range with `-`")
        text = value.replace(",", "\\") if is_list else value
        keys[name] = f"{keys[name]}\\{text}" if name in keys else text
    return {**keys, **exchange.uids}


def _write_results(query: _Query, path: Path, index: ObjectIndex) -> tuple[int, bool]:
    """Write a JSON array of up to `limit` results. Blocks.

    Return their number, plus 1 if there are more, and whether one of their studies mixes patients.
    """
    count, studies = 0, set[str]()
    with path.open("wb") as file:
        for count, (study, result) in enumerate(_results(query, index), 1):
            if count > query.limit:
                break
            studies.add(study)
            file.write((b"[" if count == 1 else b",") + msgspec.json.encode(result))
        file.write(b"]")
    return count, any(index.queries.mixes_patients(study) for study in studies if study)


def _results(query: _Query, index: ObjectIndex) -> Iterator[tuple[str, Mapping[str, object]]]:
    """Yield each result with the UID of its study."""
    level, names = _LEVELS[query.level]
    uids = [name for name in _UIDS if name in names]
    for entry in islice(index.queries.find(level, query.keys), query.offset, None):
        texts = {name: entry[name] for name in names} | {
            "SpecificCharacterSet": "ISO_IR 192",
            "InstanceAvailability": "ONLINE",
            "RetrieveURL": resource_url(query.base_url, *(entry[name] for name in uids)),
        }
        attributes = sorted((*_ATTRIBUTES[name], text) for name, text in texts.items())
        yield (
            entry[_UIDS[0]],
            {f"{tag:08X}": json_attribute(vr, text.split("\\")) for tag, vr, text in attributes},
        )
