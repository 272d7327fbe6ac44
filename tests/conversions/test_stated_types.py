"""A good value has the type that `native` names, and a scaled write fits the device's type."""

import json
import math

import pytest

from drivers.opcua.client.datatypes.encodable import encodable
from drivers.opcua.wire.values import BuiltInType
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.command import Command
from gateway.core.point import Layout
from gateway.core.values.raw_conversion import INCOMPLETE, element_quality
from gateway.kit.messages.values import to_structure, with_quality
from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget
from gateway.pipeline.plan.calculated.expressions import compile_expressions
from gateway.pipeline.plan.kinds import kinds

OFFSET, UTC, NO_ZONE = "2026-03-01T12:30:00.25+01:00", "2026-03-01T11:30:00.250Z", "2026-03-01T12:30:00"


def read(folder, raw, **keys):
    """Return the text of the value, and the quality, that a tag has for a driver's value."""
    configuration = {
        "version": 1,
        "gateway": {"name": "gw"},
        "links": {"m": {"driver": "mqtt", "url": "mqtt://127.0.0.1"}},
        "devices": {"d": {"link": "m", "topic": "d", "tags": {"t": keys}}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(configuration))
    site = load(folder, kinds())
    layout = Layout(device="d", scan="normal", points=[site.devices["d"].tags["t"].point])
    batch = Batch(layout=layout, values=(raw,), quality=q.GOOD, received_ns=0)
    for block in compile_expressions(site, [layout]).blocks.values():
        block.apply(batch)
    return repr(batch.values[0]), batch.quality_column()[0]


def conversion_of(driver, **keys):
    return kinds().drivers[driver].tag.model_validate(keys).raw_conversion()


@pytest.mark.parametrize("has_expression", [False, True])
@pytest.mark.parametrize(
    ("raw", "value"), [(OFFSET, UTC), (NO_ZONE, None), ("now", None), (2**64 - 1, 2**64 - 1), (-1, None)]
)
def test_a_value_has_the_stated_type_or_is_bad(tmp_path, raw, value, has_expression):
    kind, native = ("string", "datetime") if isinstance(raw, str) else ("int", "uint64")
    keys = {"expr": "value", "result": kind} if has_expression else {}
    quality = q.BAD | q.INVALID if value is None else q.GOOD
    assert read(tmp_path, raw, type=kind, native=native, **keys) == (repr(value), quality)


@pytest.mark.parametrize(
    ("element", "raw", "value"),
    [
        ("datetime", [OFFSET, NO_ZONE], [UTC, None]),
        ("int", [-1, 2.0, 1.5, 1e18, "1"], [-1, 2, None, None, None]),
        ("uint64", [2**64 - 1, -1], [2**64 - 1, None]),
        ("float", [1, 0.5, 2**53 + 1, {}], [1.0, 0.5, None, None]),
        ("bool", [True, 0, 2], [True, False, None]),
        ("string", ["", 1], ["", None]),
    ],
)
def test_an_element_has_the_stated_type_or_is_null(tmp_path, element, raw, value):
    assert read(tmp_path, raw, type="structure", native=f"{element}-array") == (repr(value), INCOMPLETE)


def test_a_written_date_needs_a_zone():
    conversion = conversion_of("mqtt", type="string", native="datetime")
    assert conversion.write(OFFSET) == OFFSET
    with pytest.raises(ValueError, match="expected a date such as"):
        conversion.write(NO_ZONE)


def test_nan_in_a_message_makes_a_structure_uncertain():
    assert to_structure({"a": [None]}) == {"a": [None]}
    assert to_structure({"a": [math.nan]}) == ({"a": [None]}, INCOMPLETE, "")
    doubted = with_quality(to_structure([1.0, math.inf]), q.UNCERTAIN)
    assert element_quality(doubted.value, doubted.quality) == q.UNCERTAIN


@pytest.mark.parametrize(("size", "raw"), [("int16", 216), ("int32", 216), ("float32", 215.7)])
def test_a_scaled_write_is_rounded_for_an_integer_output(size, raw):
    assert conversion_of("dnp3", at="ao:0", scale=0.1, write={"size": size}).write(21.57) == raw


def test_a_fraction_for_an_integer_node_names_the_remedy():
    with pytest.raises(ValueError, match="type: int"):
        encodable(BuiltInType.INT16, 215.7)


@pytest.mark.parametrize(("value", "is_rejected"), [(-99.9999, True), (-99.99, False)])
def test_a_write_that_the_driver_rounds_to_an_invalid_value_is_rejected(value, is_rejected):
    class Normalizing:
        def written_value(self, device, tag, raw):
            return round(raw * 32768) / 32768

    conversion = conversion_of("iec104", at=1, type="normalized", scale=100, invalid=[-1])
    target = ScaledTarget(Normalizing(), {}, {}, {"d/t": conversion})
    command = Command(
        id="1", device="d", tag="t", value=value, issuer="test", received_ns=0, deadline_monotonic_ns=0
    )
    assert ("`invalid`" in target.validate_command(command)) == is_rejected
