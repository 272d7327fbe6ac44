"""Field names match those of hl7apy, which is generated from the standard's tables."""

from __future__ import annotations

import re

import pytest

from drivers.hl7.wire.definitions import FIELD_TYPES
from drivers.hl7.wire.field_names import FIELDS, SEGMENTS
from tests.support.peers import require

pytestmark = pytest.mark.interop


def normalise_words(text: str) -> set[str]:
    """Return normalised words, so that `MOTHER_S_IDENTIFIER` matches `Mother's identifier`."""
    return set(re.findall(r"[A-Z0-9]{2,}", text.upper().replace("'S", "")))


def test_field_names_match_the_standard() -> None:
    require("hl7apy")
    from hl7apy.v2_5_1.fields import FIELDS as THEIRS

    others = {
        f"{segment}-{number}": (name, reference)
        for segment, names in FIELDS.items()
        for number, name in enumerate(names, 1)
        if (reference := THEIRS[f"{segment}_{number}"][3])
        and len(normalise_words(name) & normalise_words(reference))
        < min(len(normalise_words(name)), len(normalise_words(reference))) / 2
    }
    assert others == {}
    assert SEGMENTS.keys() >= {"MSH", "PID", "OBX"}
    assert FIELD_TYPES.keys() & FIELDS.keys()
