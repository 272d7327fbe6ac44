"""Random histories of import, edit and import again, compared with a model that knows each variable."""

import itertools
import json
import random
import re
from dataclasses import dataclass

import pytest
import yaml

from tests.config.imports.import_rig import ImportSite
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow


@dataclass
class Variable:
    source: dict | None  # its keys in the source, in the last import and in the site
    imported: dict | None = None
    site: dict | None = None
    name: str = ""
    comment: str = ""


class History:
    def __init__(self, site, seed):
        self.site, self.random, self.numbers = site, random.Random(seed), itertools.count(10)
        self.is_map = seed % 2
        self.file = "maps/imported.yaml" if self.is_map else "gateway.yaml"
        self.variables = {}
        for _ in range(8):
            self.add()
        site.create("csv a.csv", self.table(), has_record=seed % 3)
        self.expect(accepts=False)
        site.merge("csv a.csv", self.table())

    def add(self):
        name = f"v{next(self.numbers)}"
        self.variables[name] = Variable(
            {"at": f"hr:{next(self.numbers)}", "type": "int16", "unit": "V"}, name=name
        )

    def table(self):
        head, tail = ("", "") if self.is_map else (";device;host;slave", ";d;127.0.0.1;1")
        rows = [
            f"{name};{40001 + int(keys['at'][3:])};int16;{keys['unit']}{tail}"
            for name, variable in self.variables.items()
            if (keys := variable.source)
        ]
        self.random.shuffle(rows)
        return "\n".join([f"name;address;type;unit{head}", *rows])

    def change_source(self):
        first, second = self.random.sample([item for item in self.variables.values() if item.source], 2)
        match self.random.choice(["replace", "move", "swap", "unit", "all units"]):
            case "all units":
                for item in self.variables.values():
                    if item.source:
                        item.source["unit"] = self.random.choice(["kW", "mA"])
            case "replace":
                first.source = None
                self.add()
            case "move":
                first.source["at"] = f"hr:{next(self.numbers)}"
            case "swap" if first.imported and second.imported:
                first.source["at"], second.source["at"] = second.source["at"], first.source["at"]
            case "unit":
                first.source["unit"] = self.random.choice(["A", "W", "Hz"])

    def edit(self):
        present = [(name, item) for name, item in self.variables.items() if item.site]
        identity, variable = self.random.choice(present)
        line = re.search(rf"(?m)^( +){variable.name}:.*\n", self.site.text(self.file))
        match self.random.choice(["rename", "unit", "scale", "write", "write", "comment", "move", "delete"]):
            case "scale":
                variable.site["scale"] = 0.001
            case "rename":
                variable.name, variable.site["uid"] = f"own{next(self.numbers)}", identity
            case "unit":
                variable.site["unit"] = "bar"
            case "write":
                variable.site["write"] = {"max": 5}
            case "comment":
                variable.comment = f"  # note {next(self.numbers)}"
            case "move":
                variable.site["at"] = f"hr:{next(self.numbers)}"
            case "delete" if len(present) > 5:
                variable.site = None
        text = f"{line[1]}{variable.name}: {json.dumps(variable.site)}{variable.comment}\n"
        self.site.edit(line[0], text if variable.site else "", self.file)

    def expect(self, *, accepts):
        """Apply an import to the model, and return the conflicts and the writable tags that change."""
        conflicts, outputs = set(), set()
        for item in self.variables.values():
            if item.source and not item.imported:
                item.site = dict(item.source)
            elif item.site and item.imported and not item.source:
                if is_edited := item.site != item.imported or item.comment:
                    conflicts.add(item.name)
                item.site = item.site if is_edited and not accepts else None
            elif (
                item.site
                and item.source
                and "scale" in item.site
                and item.source["unit"] != item.imported["unit"]
            ):
                # The user's factor was meant for the old unit, so one side's conversion applies as a whole.
                keys = {key for key in ("at", "unit", "scale") if item.site.get(key) != item.source.get(key)}
                keys -= {"at"} if item.source["at"] == item.imported["at"] else set()
                conflicts |= {f"{item.name}:{key}" for key in keys}
                if accepts:
                    del item.site["scale"]
                    item.site |= {key: item.source[key] for key in keys - {"scale"}}
                    outputs |= {item.name} if "write" in item.site else set()
            elif item.site and item.source:
                for key, value in item.source.items():
                    if value not in (item.imported[key], item.site[key]):
                        if is_edited := item.site[key] != item.imported[key]:
                            conflicts.add(f"{item.name}:{key}")
                        if accepts or not is_edited:
                            item.site[key] = value
                            outputs |= {item.name} if "write" in item.site else set()
            item.imported = item.source and dict(item.source)
        return conflicts, outputs

    def import_again(self):
        accepts, table = self.random.random() < 0.5, self.table()
        conflicts, outputs = self.expect(accepts=accepts)
        options = "--yes"
        if conflicts:
            assert marked("?", self.site.merge("csv a.csv", table, options, code=78)) == conflicts
            options += " --accept *" if accepts else " --keep *"
        if outputs:
            assert marked("!", self.site.merge("csv a.csv", table, options, code=78)) >= outputs
        self.site.merge("csv a.csv", table, f"{options} --confirm-outputs *")
        text = self.site.text(self.file)
        data = yaml.safe_load(text)
        present = [item for item in self.variables.values() if item.site]
        owner = data["template"] if self.is_map else data["devices"]["d"]
        for name, keys in owner["tags"].items():
            if keys.get("uid") == name:  # the answer to an ambiguous edit
                del keys["uid"]
        assert owner["tags"] == {item.name: item.site for item in present}
        assert all(re.search(f" {item.name}:.*{item.comment}", text) for item in present)
        assert "up to date" in self.site.merge("csv a.csv", table, "")


def marked(mark, output):
    return {line.split()[1].rpartition("/")[2] for line in output.splitlines() if line.startswith(mark)}


@seeds(3, of=8)
def test_the_site_has_the_changes_of_both_sides(tmp_path, seed):
    history = History(ImportSite(tmp_path), seed)
    for _ in range(4):
        for _ in range(4):
            history.edit()
            history.change_source()
        history.import_again()
