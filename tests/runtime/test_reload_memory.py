"""Reloads that never repeat a name leave nothing behind in memory."""

import asyncio
import gc
import json
import weakref

import pytest
import yaml

from bench.soak.census import count_objects
from gateway.disk.atomic_file import PlainFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.unsaved_files import Content, UnsavedFiles
from gateway.pipeline.delivery import ledger
from tests.runtime.virtual_site import BROKER_PORT, VirtualSite
from tests.support.virtual_time import run


def with_new_names(keys, number):
    """Return the site with one more link, device, uplink and rule, and calculated tags with an alarm."""
    name = f"new{number}"
    tags = {
        "count": {"at": "hr:0", "type": "uint32", "alarm": {"high": -1}},
        "sum": {"expr": f"count + {number}"},
    }
    return keys | {
        "links": {name: keys["links"]["plc"]},
        "devices": {name: {"link": name, "unit": 1, "defaults": {"scan": "slow"}, "tags": tags}},
        "uplinks": keys["uplinks"] | {name: keys["uplinks"]["broker"] | {"client_id": name, "status": name}},
        "publish": [
            {"uplink": "broker", "topic": f"{name}/{{device}}"},
            {"uplink": name, "topic": "all/{device}"},
        ],
    }


def count_delivery_state():
    gc.collect()
    owners = ("pipeline.delivery.", "pipeline.flow.outbox", "journal.cursor.", "lane_cursors.")
    owners += ("rates.StateTimes",)
    counts = count_objects()
    del counts[
        "items in list of gateway.pipeline.delivery.earlier_tags.EarlierTags"
    ]  # a bounded trail of versions
    return {name: count for name, count in counts.items() if any(part in name for part in owners)}


@pytest.mark.slow
@pytest.mark.own_process  # the census would visit the objects of all other tests
def test_removed_rules_and_uplinks_are_forgotten(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "FINISHED_MAX", 2)
    site = VirtualSite(tmp_path)
    file = site.config / "gateway.yaml"
    keys = yaml.safe_load(file.read_text().replace("{on:", '{"on":'))

    async def reload(gateway, numbers):
        for number in numbers:
            file.write_text(json.dumps(with_new_names(keys, number)))
            assert not await gateway._reloader.reload()
            await asyncio.sleep(2)
            gateway.status.status()
        await asyncio.sleep(70)  # earlier configurations are forgotten once a minute

    async def main():
        async with site.running() as gateway:
            await asyncio.sleep(2)
            await reload(gateway, range(6))
            before = count_delivery_state()
            await reload(gateway, range(6, 10))
            after = count_delivery_state()
        assert before["gateway.pipeline.journal.cursor.Cursor"]
        assert {name: count for name, count in after.items() if count > before.get(name, 0)} == {}

    run(main())


def test_a_removed_rule_with_a_backlog_is_never_forgotten(tmp_path, monkeypatch):
    monkeypatch.setattr(ledger, "FINISHED_MAX", 1)
    site = VirtualSite(tmp_path, units=1)
    file = site.config / "gateway.yaml"
    keys = yaml.safe_load(file.read_text().replace("{on:", '{"on":'))
    broker = site.networks.pop(BROKER_PORT)
    site.subscriber.is_keeping = True

    async def main():
        async with site.running() as gateway:
            for number in range(5):
                await asyncio.sleep(3)
                keys["publish"][0]["topic"] = f"plant/{number}/{{device}}"
                file.write_text(json.dumps(keys))
                assert not await gateway._reloader.reload()
            reads = site.plant.counts[1]
            site.networks[BROKER_PORT] = broker
            await asyncio.sleep(90)
        assert {row["v"]["count"] for row in site.subscriber.rows} >= set(range(1, reads + 1))

    run(main())


def test_a_state_file_without_an_owner_is_forgotten_once_it_is_saved(tmp_path):
    files, blocker = UnsavedFiles(), tmp_path / "folder"
    blocker.touch()
    writer = files.writer(PlainFile(RealFileSystem(), blocker / "state"))
    writer.stage(Content(b"1", "it is lost", is_empty=False))
    assert not writer.flush()
    reference = weakref.ref(writer)
    del writer
    gc.collect()
    assert files.has_findings
    blocker.unlink()
    files.close()
    gc.collect()
    assert ((blocker / "state").read_bytes(), reference()) == (b"1", None)
