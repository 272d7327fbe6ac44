"""After any sequence of versions, the FHIR server has what the sender last said. See `report_model.py`."""

from __future__ import annotations

from typing import Any

import pytest

from tests.drivers.fhir.results.result_messages import Records
from tests.drivers.fhir.validation.map_rig import bundle
from tests.support.seeds import seeds
from tests.system.hospital.events import timestamp
from tests.system.hospital.report_model import Declared, Sender, read_content

pytestmark = pytest.mark.slow

STEPS = 7


def translate(lines: list[str], declared: Declared) -> Any:
    name = "hl7/orm-to-fhir" if "ORM^O01" in lines[0] else "hl7/oru-to-fhir"
    return bundle(name, *lines, declared=("whole_reports",) * (declared is Declared.WHOLE_REPORTS))


@pytest.mark.parametrize("seed", [26, 42], ids=["an omitted number without a value", "an omitted blank line"])
def test_a_whole_text_keeps_the_comment_only_for_omitted_results(seed: int) -> None:
    test_the_server_has_the_content_of_the_sender(Declared.WHOLE_TEXTS, seed)


@seeds(2, of=60)
@pytest.mark.parametrize("declared", Declared)
def test_the_server_has_the_content_of_the_sender(declared: Declared, seed: int) -> None:
    sender, records, sent = Sender(seed, declared), Records(), list[list[str]]()
    for lines in sender.messages(STEPS):
        sent.append(lines)
        history = "\n".join(line for message in sent for line in message)
        assert records.send(translate(lines, declared)) == [None], history
        assert read_content(records.resources) == sender.content(), history
    unique = [
        identifier["value"]
        for result in records.resources_of_type("Observation")
        for identifier in result["identifier"]
        if identifier.get("system") == "urn:ietf:rfc:3986"
    ]
    assert len(set(unique)) == len(unique), history
    assert records.send(*(translate(lines, declared) for lines in sent)) == [None] * len(sent), history
    assert read_content(records.resources) == sender.content(), f"after a second pass of\n{history}"
    for minute, (header, *lines) in enumerate(sent[1:-1], 900):
        resent = header.replace(header.split("|")[6], timestamp(minute))
        (reason,) = records.send(translate([resent, *lines], declared))
        assert reason is None or "older OBR-22" in reason, history
        assert read_content(records.resources) == sender.content(), f"after {header} again, of\n{history}"
