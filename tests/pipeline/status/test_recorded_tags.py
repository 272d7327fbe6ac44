"""Recording only the changed devices gives the same result as recording all of them."""

import json
import random

from gateway.config.load import load
from gateway.config.resolve.outlines import outline_of
from gateway.core.changes.outline import Succession
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status import recorded_tags
from gateway.pipeline.status.recorded_tags import FILE, ConfiguredTags, RecordedTags
from gateway.pipeline.views.tag_lineage import Lineage
from tests.support.seeds import seeds

SITE = """
version: 1
gateway: {name: plant}
include: [d*.yaml]
links: {bus: {driver: modbus, host: "127.0.0.1:5020"}}
"""


def write_device(directory, number, rng):
    tags = {
        name: {"at": f"hr:{address}", "type": "uint16", "scale": rng.choice([1, 10])}
        | rng.choice([{}, {}, {"uid": f"u{address}"}])
        for name, address in zip(rng.sample("abc", 2), rng.sample(range(3), 2), strict=True)
    }
    device = {"link": "bus", "unit": rng.choice([1, 2]), "tags": tags}
    (directory / f"d{number}.yaml").write_text(
        json.dumps({"devices": {f"{rng.choice('mmn')}{number}": device}})
    )


@seeds(1, of=3)
def test_an_update_encodes_one_device_and_equals_a_full_one(tmp_path, monkeypatch, seed):
    rng, site, expected, encoded, available = random.Random(seed), None, Lineage(), [], kinds()
    scalings_of = recorded_tags.scalings_of
    monkeypatch.setattr(recorded_tags, "scalings_of", lambda specs: encoded.append(1) or scalings_of(specs))
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "full").mkdir()
    for number in range(4):
        write_device(tmp_path, number, rng)
    running = RecordedTags(RealFileSystem(), tmp_path)
    for now_ns in range(25):
        write_device(tmp_path, rng.randrange(4), rng)
        before, site = site, load(tmp_path, available, before=site)
        compiled = compile_site(site)
        for layout, display in zip(compiled.layouts, compiled.shown, strict=True):
            layout.show_as(display)
        tags = ConfiguredTags(site, compiled.journal_layouts)
        encoded.clear()
        lineage = running.update(tags, now_ns, may_create=True)
        if before is not None:
            assert len(encoded) <= 1
            expected = expected.after(Succession(outline_of(before), outline_of(site)), now_ns)
        for field in ("removed", "merged", "absences"):
            assert getattr(lineage, field) == getattr(expected, field)
        RecordedTags(RealFileSystem(), tmp_path / "full").update(tags, now_ns, may_create=True)
        assert (tmp_path / FILE).read_bytes() == (tmp_path / "full" / FILE).read_bytes()
    assert lineage.removed
    assert lineage.redefinitions
