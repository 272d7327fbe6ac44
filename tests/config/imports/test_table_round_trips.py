"""Every export can be imported again: it changes nothing, and it gives an empty site the same points."""

import csv
import io
import json
import random
import re
import zipfile

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.address_table import address_table
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.tables.spreadsheet import csv_table, workbook
from tests.api.management.draft_rig import DraftRig
from tests.config.imports.signal_rig import BARE, Station

LINKS = BARE[: BARE.index("devices:")]
SCALES = [1, 0.01, 1.234, -2, 1e-05, 1500]
TEXTS = ["=1+1", "-", "007", "Süd; 1,5", '"a"', "@x"]


def random_site(rng):
    """Return the devices and the `expose` section of a site."""

    def some(**keys):
        return {key: rng.choice(values) for key, values in keys.items() if rng.random() < 0.5}

    def point(link, n, is_switch):
        command = {"write": True} if rng.random() < 0.5 else {}
        keys = some(expr=["not value"] if is_switch else ["-value", "value / 60"])
        scale = {} if is_switch else {"scale": rng.choice(SCALES)}
        if link == "ua":
            return command | keys | ({} if is_switch else {"type": "int32", **scale})
        if link == "hmi":
            coding = some(order=["CDAB"], bad=[{"value": -1}], quality=[f"hr:{4 * n + 2}"])
            at = (
                {"at": f"hr:{4 * n}", "bit": 3}
                if is_switch
                else {"at": 40001 + 4 * n, "type": "int32", **coding}
            )
            return at | command | keys | scale
        command |= some(select=[True], command_only=[True]) if command else {}
        is_shown = "command_only" not in command
        if link == "scada":
            events = some(event_class=[0, 1, 3], events=["last"]) if is_shown else {}
            return {"at": f"{'bo' if is_switch else 'ao'}:{n}"} | command | keys | scale | events
        types = ["single", "M_DP_TB_1", 30] if is_switch else ["scaled", "M_ME_NA_1", 36]
        keys |= some(group=[1, 16], send=["cyclic"]) if is_shown else {}
        keys |= some(command_at=[5000 + n]) if command and is_shown else {}
        types += [] if is_shown else ["C_SC_NA_1" if is_switch else "C_SE_NB_1"] * 3
        return {"at": n + 1, "type": rng.choice(types)} | command | keys | scale

    tags = {
        f"t{n}": (
            {"at": f"co:{n}"} if n % 2 else {"at": f"hr:{2 * n}", "type": "float32", **some(scale=SCALES)}
        )
        | {"write": {}}
        | some(description=TEXTS)
        for n in range(6)
    }
    entries = [
        {"link": "centre", "common_address": 1}, {"link": "centre", "common_address": 1},
        {"link": "centre", "common_address": 2}, {"link": "scada"}, {"link": "scada"},
        {"link": "scada", "outstation": "bay-2"}, {"link": "hmi", "unit": 1}, {"link": "ua"},
    ]  # fmt: skip
    for index, entry in enumerate(entries):
        numbers = rng.sample(range(6), rng.randint(1, 4))
        entry["points"] = {f"bay/t{n}": point(entry["link"], 10 * index + n, n % 2) for n in numbers}
    return {"bay": {"host": "127.0.0.1", "unit": 7, "tags": tags}}, entries


def has_formula(data, form):
    if form == "xlsx":
        return b"<f>" in zipfile.ZipFile(io.BytesIO(data)).read("xl/worksheets/sheet1.xml")
    cells = [cell for row in csv.reader(io.StringIO(data.decode("utf-8-sig"))) for cell in row]
    return any(re.match(r"[=+@]|-(?![0-9]+$)", cell) for cell in cells)


def meaning(file):
    site = load(file, kinds())
    points = [
        (
            rule.model.server,
            rule.model.signal(p.model),
            p.path[-1],
            dict(p.model) | {"event_class": 0, "type": 0},
        )
        for rule in site.expose
        for p in rule.points
    ]
    return sorted(map(repr, points)), {
        name: dict(tag.model) for name, tag in site.devices["bay"].tags.items()
    }


@pytest.mark.slow
@pytest.mark.parametrize(  # seed 3 uses a workbook
    "seed", [pytest.param(n, marks=() if n in {0, 3} else pytest.mark.long) for n in range(60)]
)
def test_every_export_can_be_imported_again(tmp_path, seed):
    devices, expose = random_site(random.Random(seed))
    form, with_tags = ("csv", "xlsx")[seed % 4 == 3], f"{LINKS}devices: {json.dumps(devices)}\n"
    rig = DraftRig(tmp_path, full := f"{with_tags}expose: {json.dumps(expose)}\n")
    try:
        site, expected = load(rig.main, kinds()), meaning(rig.main)
        tables = [address_table(site, name, is_file=True) for name in ("centre", "scada", "hmi", "ua")]
        encode = csv_table if form == "csv" else lambda *table: workbook("Addresses", *table)
        exports = [
            (with_tags, [Station(rig.home, full).export(form)]),
            (with_tags, [encode(table.columns, table.rows) for table in tables]),
            (LINKS, [rig.request("GET tags/export", format=form, template="true")[1]]),
        ]
        for emptied, files in exports:
            assert not any(has_formula(data, form) for data in files)
            for text in full, emptied:
                rig.main.write_text(text)
                for data in files:
                    code, preview = rig.request("POST tags/import", data, save="true", confirm_outputs="true")
                    assert (code, preview["errors"], preview["moves"]) == (200, [], [])
                    assert preview["is_saved"] is (text is emptied), preview
                rig.main.write_text(rig.draft_text() or text)
                rig.request("DELETE draft")
                assert meaning(rig.main) == expected
    finally:
        rig.close()
