"""Telegrams of real meters give the values that libmbus decodes, except where it contradicts EN 13757-3."""

from xml.etree import ElementTree as ET

import pytest

from drivers.mbus.models import MbusTag
from drivers.mbus.readout import Readout
from drivers.mbus.wire.codes import NAME, kind_and_unit
from drivers.mbus.wire.frames import find_response
from drivers.mbus.wire.telegram import TelegramError, parse_telegram
from gateway.core import quality as q
from tests.drivers.mbus.mbus_rig import CORPUS, corpus_frame

pytestmark = [pytest.mark.integration, pytest.mark.outside_data(CORPUS)]

FACTORS = {  # from our unit to that of libmbus
    ("kWh", "Wh"): 1000, ("GJ", "J"): 1e9, ("kW", "W"): 1000, ("h", "s"): 3600, ("m³", "m^3"): 1,
    ("m³/h", "m^3/h"): 1, ("m³", "l"): 1000, ("", "-"): 1, ("", "Units for H.C.A."): 1, ("", "Reserved"): 1,
}  # fmt: skip
FUNCTIONS = {"Maximum value": "-max", "Minimum value": "-min"}
NO_RECORDS = {"Manufacturer specific", "More records follow"}
DEVIATIONS = {
    # The day 0 of the month 0 is no date, and neither is the year 127, which means "every year".
    ("ACW_Itron-BM-plus-m", "date-storage-1"): None,
    ("siemens_water", "date-error"): None,
    ("landis+gyr_ultraheat_t230", "time-storage-510"): None,
    # The VIFE 6F makes these the times of the maxima. libmbus shows them as powers and temperatures.
    ("landis+gyr_ultraheat_t230", "power-last-end-max-tariff-1"): None,
    ("landis+gyr_ultraheat_t230", "volume-flow-last-end-max-tariff-1"): None,
    ("landis+gyr_ultraheat_t230", "flow-temperature-last-end-max-tariff-1"): "2011-08-26T20:50:00",
    ("landis+gyr_ultraheat_t230", "return-temperature-last-end-max-tariff-1"): "2011-08-09T11:43:00",
}


def frames_in(folder):
    return pytest.mark.parametrize(
        "path", sorted((CORPUS / folder).glob("*.hex")), ids=lambda path: path.stem
    )


def difference(stem, record, expected):
    """Return how a record differs from an element of libmbus, or None."""
    name, value, quality, _ = record
    parts, text, function = NAME.fullmatch(name), expected.findtext("Value"), expected.findtext("Function")
    if text is None:  # libmbus does not know the code either
        return None if name.startswith("code-") and not q.is_good(quality) else "unknown"
    for key, element in {"storage": "StorageNumber", "tariff": "Tariff", "subunit": "Device"}.items():
        if int(parts[key] or 0) != int(expected.findtext(element) or 0):
            return key
    if function == "Value during error state":
        if parts["function"] != "-error":
            return None if (value, quality) == (None, q.BAD | q.DEVICE_FAILURE) else "error state"
    elif parts["function"] != FUNCTIONS.get(function):
        return "function"
    if (stem, name) in DEVIATIONS:
        return None if value == DEVIATIONS[stem, name] else "deviation"
    if q.is_good(quality) == ("vendor" in name or "code-" in name) or value is None:
        return "quality"
    if isinstance(value, str):
        is_same = value == text.strip().removesuffix("Z") or (value.isdecimal() and int(value) == float(text))
        return None if is_same else "text"
    units = kind_and_unit(name)[1], expected.findtext("Unit")
    factor = 1 if units[0] == units[1] else FACTORS.get(units, 0)
    return None if value * factor == pytest.approx(float(text), rel=2e-7, abs=1e-6) and factor else "value"


@frames_in("test-frames")
def test_every_record_has_the_expected_value(path):
    telegram = parse_telegram(find_response(corpus_frame(path)))
    document = ET.fromstring(path.with_suffix(".norm.xml").read_text("utf-8"))  # whatever it declares
    assert telegram.number.lstrip("0") == document.findtext("SlaveInformation/Id").lstrip("0")
    assert telegram.manufacturer == (document.findtext("SlaveInformation/Manufacturer") or "").strip("@")
    elements = document.findall("DataRecord")
    assert telegram.has_more == (elements[-1].findtext("Function") == "More records follow")
    expected = [element for element in elements if element.findtext("Function") not in NO_RECORDS]
    differences = [
        (cause, record.name, record.value, element.findtext("Value"), element.findtext("Unit"))
        for record, element in zip(telegram.records, expected, strict=True)
        if (cause := difference(path.stem, record, element))
    ]
    assert not differences, str(differences)


@frames_in("test-frames")
def test_every_record_can_be_a_tag_and_each_flow_is_billed_once(path):
    readout = Readout([parse_telegram(find_response(corpus_frame(path)))])
    tags = [MbusTag.model_validate(keys) for keys in readout.tags(readout.records).values()]
    assert [problem for tag in tags for problem in tag.problems()] == []
    billed = [tag for tag in tags if tag.meter and not tag.meter.overlaps]
    flows = [(tag.meter.medium, tag.meter.direction, NAME.fullmatch(tag.at)["tariff"]) for tag in billed]
    assert len(flows) == len(set(flows))
    assert not [tag.at for tag in tags if tag.meter and "storage" in tag.at]


@frames_in("error-frames")
def test_errors_and_malformed_frames_give_no_value(path):
    is_reported = path.with_suffix(".xml").exists()
    with pytest.raises(TelegramError) as raised:
        parse_telegram(find_response(corpus_frame(path)))
    assert raised.value.quality == q.BAD | (q.DEVICE_FAILURE if is_reported else q.INVALID)


@frames_in("unsupported-frames")
def test_requests_and_unsupported_frames_give_no_value(path):
    body = find_response(corpus_frame(path))
    assert body is None or parse_telegram(body).records == []
