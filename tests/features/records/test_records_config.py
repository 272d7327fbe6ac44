"""What `gateway check`, `points`, `plan` and the forms do with the `records` section."""

from __future__ import annotations

import json

import msgspec
import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import check
from gateway.features.records.config import RECORDS_MAX, TAGS_MAX
from tests.config.editing.edit_rig import edit, operation
from tests.config.kinds import kinds
from tests.config.loading import written
from tests.features.records.record_rig import checked, compiled_site, site
from tests.support.declared_limits import reaches


@pytest.mark.parametrize(
    ("record", "message"),
    [
        ({"name": "press"}, "found press, which is the name of a device, expected a name of its own"),
        ({"trigger": "press/don"}, "found no tag 'press/don', expected"),
        ({"trigger": "pres/done"}, "found no device 'pres', expected"),
        ({"trigger": "done"}, "expected one tag as device/tag"),
        ({"match": ["press/force", "oven/x*"]}, "found 'oven/x*', which no tag matches"),
        ({"match": ["press/force", "!press/f*"]}, "found patterns that exclude every tag"),
        ({"match": "force"}, "expected device/tag"),
        ({"match": "oven/mean"}, "cannot be read on demand, expected this tag under latest:"),
        ({"latest": "oven/force"}, "both named force in the record, expected rename: {oven/force: NAME}"),
        ({"rename": {"press/count": "n"}}, "found 'press/count', which is not in the record"),
        ({"acknowledge": "press/count"}, "found press/count, which is read-only, expected a tag with write:"),
        ({"failure": "press/failed"}, "found failure without acknowledge"),
        ({"acknowledge": "press/ack", "failure": "press/ack"}, "which is part of the handshake"),
        ({"acknowledge": "press/ack", "failure": "press/count"}, "found press/count, which is read-only"),
        ({"acknowledge": "press/done"}, "found the trigger as its own acknowledgement"),
        ({"on": "change", "acknowledge": "press/echo"}, "which is int, expected bool, because it receives"),
        ({"trigger": "oven/force", "on": "change", "acknowledge": "press/echo"}, "which is float"),
        ({"trigger": "oven/text"}, "which is string, expected a boolean or a number, or on: change"),
    ],
)
def test_check_names_the_mistake_and_no_consequence(tmp_path, record, message):
    config = site(**record)
    config["devices"]["oven"] = {
        "tags": {
            "force": {"expr": "press/force"},
            "mean": {"expr": "mean(press/force)", "every": "1m"},
            "text": {"expr": "'a' if press/done else 'b'", "result": "string"},
        }
    }
    errors = checked(tmp_path, config).errors
    assert message in errors[0]
    assert not any("cycle/*" in error for error in errors)


def test_an_error_in_a_device_causes_no_warnings_about_its_record(tmp_path):
    config = site(acknowledge="press/ack")
    del config["devices"]["press"]["unit"]
    result = checked(tmp_path, config)
    (error,) = result.errors
    assert "found no 'unit'" in error
    assert not result.warnings


def test_a_record_of_a_skipped_device_is_skipped_with_one_warning(tmp_path):
    without_modbus = msgspec.structs.replace(kinds(), drivers={}, unusable={"modbus": "not installed"})
    result = check(written(tmp_path, json.dumps(site(acknowledge="press/ack"))), without_modbus)
    assert not result.errors
    (warning,) = [text for text in result.warnings if "record cycle" in text]
    assert "found no device 'press', expected a tag of a device that is not skipped" in warning


def test_records_share_neither_a_name_nor_an_acknowledgement(tmp_path):
    config = site(acknowledge="press/ack")
    config["records"] += [{**config["records"][0], "name": name} for name in ("cycle", "other")]
    first, second = checked(tmp_path, config).errors
    assert "a second record cycle" in first
    assert "which also acknowledges the record cycle" in second


@pytest.mark.parametrize("change", [{"buffer": {"durability": "spill"}}, {"match": "cycle/serial"}])
def test_an_acknowledgement_needs_a_rule_that_stores_the_whole_record(tmp_path, change):
    config = site(acknowledge="press/ack")
    config["publish"][0].update(change)
    (error,) = checked(tmp_path, config).errors
    assert "an acknowledgement, but no publish rule writes cycle/" in error


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"match": "press/*"}, "which no publish rule sends"),
        ({"topic": "{device}/{tag}"}, "separate messages"),
    ],
)
def test_check_warns_about_a_record_that_does_not_arrive_as_one(tmp_path, change, message):
    config = site()
    assert checked(tmp_path, config).warnings == ()
    config["publish"][0].update(change)
    (warning,) = checked(tmp_path, config).warnings
    assert message in warning


@reaches("gateway.features.records.config.TAGS_MAX", "gateway.features.records.config.RECORDS_MAX")
def test_limits(tmp_path):
    config = site(match="press/t*")
    tags = {f"t{number}": {"at": f"co:{number + 2}"} for number in range(TAGS_MAX + 1)}
    config["devices"]["press"]["tags"].update(tags)
    (error,) = checked(tmp_path, config).errors
    assert f"found {TAGS_MAX + 1} tags in one record, expected at most {TAGS_MAX}" in error
    (error,) = checked(tmp_path, {**site(), "records": [{}] * (RECORDS_MAX + 1)}).errors
    assert f"found {RECORDS_MAX + 1} records" in error


def test_a_record_is_one_layout_with_the_units_and_attributes_of_its_sources(tmp_path):
    config = site(rename={"press/force": "peak"})
    config["devices"]["press"]["attributes"] = {"area": "hall"}
    config["devices"]["totals"] = {"tags": {"newtons": {"expr": "cycle/peak * 1000"}}}
    (layout,) = compiled_site(tmp_path, config).supplied
    assert [(point.name, point.unit) for point in layout.points] == [
        ("cycle/serial", ""),
        ("cycle/peak", "kN"),
    ]
    assert layout.attributes == {"area": "hall"}


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (["points"], "acknowledges cycle"),
        (["plan"], "plant/{device}"),
        (["explain", "press/done", "--value", "true"], "triggers cycle when it rises"),
        (["explain", "press/force", "--value", "3"], "→ cycle/force when press/done rises"),
    ],
)
def test_commands_describe_records(tmp_path, command, text):
    written(tmp_path, json.dumps(site(acknowledge="press/ack")))
    result = CliRunner().invoke(cli, [*command, str(tmp_path)])
    assert (result.exit_code, text in result.output) == (0, True), result.output


def test_a_record_follows_the_renaming_of_its_tags():
    text = (
        "devices: {press: {tags: {done: {at: 1}}}}\n"
        "records:\n"
        "  - {trigger: press/done, match: [press/a], latest: [press/b], acknowledge: press/ack}\n"
        "  - {match: [press/done], rename: {press/done: finished}}\n"
    )
    renames = operation("rename", "devices.press", "p1"), operation("rename", "devices.p1.tags.done", "end")
    renamed = text.replace("press", "p1").replace("done", "end")
    assert edit(text, *renames) == renamed.replace("{tags", "{uid: press, tags").replace(
        "at: 1", "at: 1, uid: done"
    )
