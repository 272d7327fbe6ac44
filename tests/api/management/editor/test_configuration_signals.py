"""A signal list imported into a draft."""

import pytest

from gateway.core.role import Role
from tests.api.management.draft_rig import DraftRig
from tests.config.imports.signal_rig import BARE, SITE, Station


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path, SITE)
    yield rig
    rig.close()


def upload(rig, data, **query):
    code, body = rig.request("POST signals/import", data.encode() if isinstance(data, str) else data, **query)
    assert code == 200, body
    return body


@pytest.mark.parametrize("form", ["csv", "xlsx"])
def test_an_export_is_recognised_and_changes_nothing(rig, form):
    data = Station(rig.home, SITE).export(form)
    assert rig.request("POST tags/inspect", data)[1]["is_signal_list"]
    preview = upload(rig, data, save="true")
    assert (preview["change_count"], preview["unchanged"], preview["errors"], preview["notes"]) == (
        0,
        11,
        [],
        [],
    )
    assert rig.draft_text() is None


def test_other_tables_are_not_signal_lists(rig):
    for data in (rig.request("GET tags/export")[1], b"Name,Modbus address\nVoltage L1/L2,1\nCurrent,2\n"):
        assert not rig.request("POST tags/inspect", data)[1]["is_signal_list"]


def test_moves_and_commands_are_saved_only_with_both_answers(rig):
    table = "tag,centre address,centre command address\nbay/u2,150,\nbay/breaker,200,900\n"
    preview = upload(rig, table)
    assert [line.split()[0] for line in preview["moves"]] == ["bay/u2:centre", "bay/breaker:centre"]
    assert [line.split()[0] for line in preview["outputs"]] == ["bay/breaker:centre"]
    for answers in ({}, {"moves": "accept"}, {"confirm_outputs": "true"}, {"moves": "keep"}):
        assert not upload(rig, table, save="true", **answers)["is_saved"]
    assert not upload(rig, table, moves="accept", confirm_outputs="true")["is_saved"]
    assert rig.draft_text() is None
    assert upload(rig, table, save="true", moves="accept", confirm_outputs="true")["is_saved"]
    assert "select: true, command_at: 900}  # Q0" in rig.draft_text()
    assert "bay/u3: {at: 102, type: float, group: 2}" in rig.draft_text()
    assert rig.main.read_text() == SITE
    assert upload(rig, table)["unchanged"] == 2  # compared with the draft


@pytest.mark.parametrize("row", ["bay/nothing,ai:7", "bay/u3,ai:6", "bay/name,ai:7"])
def test_an_error_has_its_row_and_saves_nothing(rig, row):
    preview = upload(rig, f"tag,scada address\nbay/u2,ai:6\n{row}\n", save="true")
    assert [error["row"] for error in preview["errors"]] == [3]
    assert rig.draft_text() is None


def test_a_draft_with_a_new_secret_accepts_a_list(rig):
    uplink = {
        "kind": "mqtt",
        "url": "mqtt://127.0.0.1",
        "username": "gw",
        "password_file": "credential:broker",
    }
    code, body = rig.edit(
        {"op": "add", "path": ["uplinks", "cloud"], "value": uplink}, secrets={"broker": "x"}
    )
    assert code == 200, body
    assert upload(rig, "tag,scada address\nbay/u2,ai:6\n", save="true")["is_saved"]


@pytest.mark.parametrize("count", [349, pytest.param(3490, marks=pytest.mark.long)])
def test_a_station_s_whole_list(rig, count):
    rig.main.write_text(BARE + "".join(f'      s{n}: {{at: "di:{n}"}}\n' for n in range(count)))
    table = "tag,centre common address,centre address,centre type,scada address,hmi unit,hmi address\n"
    table += "".join(f"bay/s{n},1,{n + 1},single,bi:{n},1,di:{n}\n" for n in range(count))
    assert upload(rig, table, save="true")["added"]["count"] == 3 * count
    assert upload(rig, table)["unchanged"] == 3 * count


def test_rejected_requests(rig):
    table = b"tag,scada address\nbay/u2,ai:6\n"
    assert rig.request("POST signals/import", table, role=Role.OPERATOR)[0] == 403
    assert rig.request("POST signals/import", b"a,b\n")[0] == 400
    rig.main.write_text(SITE.replace("unit: 7", "unit: 700"))
    assert rig.request("POST signals/import", table)[0] == 409
