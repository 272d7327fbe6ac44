"""The result of `gateway import scl` for a small station and its variations."""

import gzip
import re
import tracemalloc

import pytest

from drivers.iec61850.scl import document, importer, templates
from drivers.iec61850.scl.importer import read_scl
from gateway.cli.importing import render_files, validate_files
from gateway.core.errors import ConfigError
from tests.drivers.iec61850.scl.sample import SCD
from tests.support.declared_limits import reaches

BREAKER, TRIP, CURRENT = "LD0.CSWI1.Pos", "LD0.PHPTOC1.Op.general", "LD0.MMXU1.A.phsA"
RELAY = SCD[SCD.index('<IED name="Q01"') : SCD.index("<DataTypeTemplates")]


def edited(*changes):
    text = SCD
    for old, new in changes:
        assert old in text
        text = text.replace(old, new)
    return text.encode()


def imported(*changes, **options):
    """Import the edited sample. The result must pass `check`."""
    draft = read_scl(edited(*changes), "s.scd", **options)
    assert validate_files(render_files(draft, driver="iec61850")) == []
    return draft


def tags_of(draft):
    return {name: tag.keys for name, tag in draft.devices["Q01"].tags.items()}


def remarks_of(draft):
    return "\n".join(map(str, draft.remarks))


def test_members_of_reports_become_tags_and_nothing_is_written_unasked():
    draft = imported()
    assert draft.links == {
        "Q01": {"driver": "iec61850", "host": "127.0.0.31", "remote": {"ap_title": "1.3.9999.23"}}
    }
    assert draft.devices["Q01"].keys == {"link": "Q01", "ied": "Q01"}
    assert tags_of(draft) == {
        BREAKER: {"at": "LD0/CSWI1.Pos.stVal", "type": "double", "description": "Schalter Süd"},
        TRIP: {"at": "LD0/PHPTOC1.Op.general", "type": "bool"},
        CURRENT: {"at": "LD0/MMXU1.A.phsA.cVal.mag.f", "type": "float", "unit": "kA"},
    }
    assert re.search(r"s.scd:14:5: Q01: .* are polled.* --client and one of SCADA, GW", remarks_of(draft))


@pytest.mark.parametrize(
    ("options", "keys"),
    [
        ({"client": "GW"}, {"instance": 2, "reports": ["LD0/LLN0.brcb"]}),
        ({"instance": "3"}, {"reports": [{"at": "LD0/LLN0.brcb", "instance": 3}, "LD0/LLN0.meas"]}),
        ({"instance": "1"}, {"reports": [{"at": "LD0/LLN0.urcb", "instance": 1}, "LD0/LLN0.meas"]}),
        ({"instance": "5"}, {"reports": ["LD0/LLN0.meas"]}),
        ({"instance": "3", "match": "*.Op.*"}, {"instance": 3, "reports": ["LD0/LLN0.brcb"]}),
    ],
)
def test_only_an_existing_instance_of_no_other_client_is_used(options, keys):
    assert imported(**options).devices["Q01"].keys == {"link": "Q01", "ied": "Q01", **keys}


def test_remark_names_the_client_that_has_the_requested_instance():
    draft = imported(('name="urcb" datSet=', 'name="urcb" desc='), instance="1")
    assert "the file assigns instance 1 to SCADA" in remarks_of(draft)
    assert "assigns instance" not in remarks_of(imported(instance="5"))


@pytest.mark.parametrize(
    ("model", "write"),
    [("2", {"within": "10s", "verify": "readback"}), ("sbo-with-enhanced-security", {"within": "10s"})],
)
def test_named_control_becomes_writable(model, write):
    tags = tags_of(imported(("<Val>2<", f"<Val>{model}<"), controls="Q01LD0/CSWI1.Pos"))
    assert {name: keys["write"] for name, keys in tags.items() if "write" in keys} == {BREAKER: write}


@pytest.mark.parametrize(
    ("name", "attribute", "write"),
    [
        ("LEDRs", "", {}),
        ("RsStat", "", {}),
        ("RcdTrg", "", {}),
        ("Ack", 'transient="true"', {}),
        ("SPCSO1", "", {"verify": "readback"}),
        ("RsvOn", "", {"verify": "readback"}),
    ],
)
def test_reset_is_not_read_back(name, attribute, write):
    changes = [
        ('<DO name="Pos"', f'<DO {attribute} name="Pos"'),
        ('"Pos"', f'"{name}"'),
        ("Dbpos", "BOOLEAN"),
    ]
    tags = tags_of(imported(*changes, ('cdc="DPC"', 'cdc="SPC"'), controls=f"LD0/CSWI1.{name}"))
    assert tags[f"LD0.CSWI1.{name}"]["write"] == write


def test_match_selects_values_outside_reports():
    tags = tags_of(imported(match="*.Beh.*, */PHPTOC1.*"))
    assert list(tags) == ["LD0.LLN0.Beh", TRIP, "LD0.PHPTOC1.Op.neut"]
    assert tags["LD0.LLN0.Beh"]["enum"] == {1: "on", 5: "off"}


def test_relay_without_a_ready_block_gets_its_main_values():
    assert list(tags_of(imported(("datSet=", "was=")))) == [BREAKER, TRIP, CURRENT]


def test_unit_is_omitted_if_its_multiplier_is_unknown():
    assert "unit" not in tags_of(imported(("<Val>k</Val>", "")))[CURRENT]


def test_array_elements_and_own_names_of_logical_devices():
    draft = imported(
        ('<SDO name="phsA"', '<SDO count="2" name="phsA"'),
        ('doName="A.phsA"', 'doName="A.phsA(1)"'),
        ('<LDevice inst="LD0"', '<LDevice ldName="Bay" inst="LD0"'),
    )
    assert "ied" not in draft.devices["Q01"].keys
    assert [keys["at"] for keys in tags_of(draft).values()][2:] == ["Bay/MMXU1.A.phsA(1).cVal.mag.f"]


def test_relays_without_addresses_get_separate_links():
    draft = imported((RELAY, RELAY.replace("Q01", "Q02") + RELAY), ("127.0.0.31", "0.0.0.0"))
    assert [link["host"] for link in draft.links.values()] == ["192.0.2.1", "192.0.2.2"]
    assert list(imported((RELAY, RELAY.replace("Q01", "Q02") + RELAY), ied="*2").devices) == ["Q02"]


@pytest.mark.parametrize(
    ("change", "remark"),
    [
        (('doName="Op"', 'doName="Str"'), "s.scd:11:7: Q01 has no readable LD0/PHPTOC1.Str.general [ST]"),
        (('doName="Pos" fc="ST"', 'doName="Pos" fc="CO"'), "no readable LD0/CSWI1.Pos [CO]"),
        (('id="ACT"', 'id="other"'), "lacks the DOType 'ACT'"),
        (('DataSet name="Values"', 'DataSet name="other"'), "lacks the data set 'Values'"),
        (("FLOAT32", "Octet64"), "unsupported type or name: LD0/MMXU1.A.phsA.cVal.mag.f"),
    ],
)
def test_fault_in_one_member_is_reported_and_affects_only_its_tag(change, remark):
    draft = imported(change)
    assert remark in remarks_of(draft)
    assert draft.tag_count == 2


SAVED = {
    "byte order mark": SCD.encode("utf-8-sig"),
    "Windows lines": SCD.replace("\n", "\r\n").encode(),
    "UTF-16 with the old declaration": SCD.encode("utf-16"),
    "UTF-16 without a mark": SCD.encode("utf-16-be"),
    "UTF-8 declared as UTF-16": edited(("UTF-8", "utf-16")),
    "Windows-1252": SCD.replace("UTF-8", "windows-1252").encode("cp1252"),
    "GB2312": SCD.replace("UTF-8", "GB2312").encode("gb2312"),
    "empty first line": b"\n " + SCD.encode(),
    "namespace prefix": re.sub(r"<(/?)(?=[A-Z])", r"<\1scl:", SCD).encode(),
    "private elements": edited(("<Server>", '<Server><Private><x:LDevice inst="no"/></Private>')),
    "padded address": edited(("127.0.0.31", "\n 127.000.000.031 "), ("1,3,9999,23", '"1 3 9999 23"')),
}


@pytest.mark.parametrize("form", SAVED)
def test_way_of_saving_does_not_change_the_result(form):
    draft, plain = read_scl(SAVED[form], "s.scd"), read_scl(SCD.encode(), "s.scd")
    assert (draft.links, draft.devices) == (plain.links, plain.devices)


def test_wrongly_declared_encoding_loses_only_special_characters():
    draft = read_scl(SCD.encode("cp1252"), "s.scd")
    assert draft.tag_count == 3
    assert "declared encoding" in remarks_of(draft)


@pytest.mark.parametrize(
    ("data", "options", "message"),
    [
        (b"", {}, "s.scd:1:1: found an empty file"),
        (SCD[:700].encode(), {}, "found an incomplete file"),
        (gzip.compress(SCD.encode(), mtime=0), {}, "unpack it first"),
        (b"<html/>", {}, "found <html> instead of <SCL>"),
        (b'<!DOCTYPE SCL [<!ENTITY a "b">]><SCL/>', {}, "found a DOCTYPE"),
        (edited(("UTF-8", "zlib")), {}, "found the encoding zlib"),
        (edited(("</LN0>", "</LN>")), {}, r"s.scd:20:5: found invalid XML \(mismatched tag\)"),
        (edited(('type="Analogue"', 'type="Vector"')), {}, "the DAType 'Vector', which contains itself"),
        (SCD.encode(), {"ied": "Q1"}, "--ied: found 'Q1', expected an IED of s.scd: GW, Q01"),
        (SCD.encode(), {"client": "gw"}, "--client: found 'gw', expected .*: SCADA, GW"),
        (SCD.encode(), {"instance": "0"}, "--instance: found '0'"),
        (SCD.encode(), {"controls": "*.Pos,*.Op"}, r"--controls: found '\*.Op', which matches nothing"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
@reaches("drivers.iec61850.scl.templates.NESTING_MAX")
def test_wrong_input_gets_a_clear_error(data, options, message):
    with pytest.raises(ConfigError, match=message):
        read_scl(data, "s.scd", **options)


@reaches(
    "drivers.iec61850.scl.document.DEPTH_MAX",
    "drivers.iec61850.scl.document.MARKUP_BYTES_MAX",
    "drivers.iec61850.scl.document.NAMES_MAX",
)
@pytest.mark.own_process
def test_oversized_markup_is_rejected_in_bounded_memory():
    for content, message in (
        ("<a>" * document.DEPTH_MAX, "nested elements"),
        (f'<a b="{"c" * 5 * document.MARKUP_BYTES_MAX}"/>', "a tag or comment of more than 4 MB"),
        ("".join(f"<a{n}/>" for n in range(20 * document.NAMES_MAX)), "different XML names"),
    ):
        data = f"<SCL>{content}</SCL>".encode()
        tracemalloc.start()
        try:
            with pytest.raises(ConfigError, match=message):
                read_scl(data, "s.scd")
            assert tracemalloc.get_traced_memory()[1] < 16_000_000, message
        finally:
            tracemalloc.stop()


@reaches("drivers.iec61850.scl.document.ELEMENTS_MAX")
@pytest.mark.slow
def test_too_many_elements_are_rejected_unless_their_ied_is_skipped():
    data = edited(('<IED name="GW">', '<IED name="GW">' + "<AccessPoint/>" * document.ELEMENTS_MAX))
    with pytest.raises(ConfigError, match=r"more than 500,000 elements.*--ied"):
        read_scl(data, "s.scd")
    assert read_scl(data, "s.scd", ied="Q01").tag_count == 3


@pytest.mark.parametrize(
    ("count", "message"), [(templates.VISITS_MAX, "objects and attributes"), (importer.TAGS_MAX, "values")]
)
@reaches("drivers.iec61850.scl.templates.VISITS_MAX", "drivers.iec61850.scl.importer.TAGS_MAX")
@pytest.mark.slow
def test_small_file_that_expands_too_far_is_rejected(count, message):
    with pytest.raises(ConfigError, match=f"found more than .* {message}"):
        read_scl(edited(('<BDA name="f"', f'<BDA count="{count}" name="f"')), "s.scd")


def test_taking_the_only_instance_of_a_block_is_remarked():
    assert "reserve the only instance of LD0/LLN0.meas; remove" in remarks_of(imported(instance="3"))
    assert "only instance" not in remarks_of(imported(client="GW"))
    clients = '<ClientLN iedName="SCADA"/><ClientLN iedName="GW"/>'
    draft = imported((clients, ""), ('buffered="true"', 'buffered="true" indexed="false"'), instance="3")
    assert "LD0/LLN0.brcb, LD0/LLN0.meas, which leaves no buffered" in remarks_of(draft)
