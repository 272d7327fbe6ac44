"""After a rollback during a probation, 0.5.0 starts on a state with entries and a moved link."""

from __future__ import annotations

import json
import subprocess
import sys
from datetime import UTC, datetime

import pytest

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.features.demo.ports import free_port
from gateway.pipeline.journal.inspection import journal_directory
from gateway.pipeline.status.recorded_tags import FILE
from script.releases import Release
from tests.cli.command_rig import records
from tests.support.release import release_prefix, unpack_release
from tests.system.process import Gateway, no_tracebacks

pytestmark = pytest.mark.integration

PRINT_LIMITS = """
from gateway.core.formats import FORMATS
print(",".join(f"{name}={last}" for name, (_, last) in FORMATS.items()), end="")
"""


def config(description):
    """Each call gives the link another address, at which nothing listens."""
    energy = {"at": "hr:0", "type": "uint32", "unit": "kWh", "meter": {"medium": "energy"}}
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": f"127.0.0.1:{free_port()}"}},
        "devices": {
            "flat": {"link": "bus", "unit": 1, "description": description, "tags": {"energy": energy}}
        },
    }


def stored_lineage(gateway):
    file = AtomicFile(RealFileSystem(), journal_directory(gateway.state) / FILE)
    return json.loads(file.read())["lineage"]


def test_the_earlier_release_starts_and_the_next_update_finds_the_entries(tmp_path):
    earlier = release_prefix(unpack_release(tmp_path / "release", Release.V0_5_0))
    limits = subprocess.check_output([*earlier, sys.executable, "-c", PRINT_LIMITS], text=True)
    on_probation = "env", f"EDGE_GATEWAY_FORMATS={limits}"
    gateway = Gateway(tmp_path / "site", config("Old tenant"))
    state, today = ("--state", gateway.state), datetime.now(UTC).date().isoformat()
    try:
        gateway.start(*earlier)
        assert gateway.stop()[0] == 0

        gateway.configure(config("New tenant"))
        gateway.start(*on_probation)
        records("meter-entries", "add", "same", today, "flat/energy", *state)
        entries = records("meter-entries", *state)
        assert '"same"' in json.dumps(entries)
        assert "Old tenant" in json.dumps(entries) or "New tenant" in json.dumps(entries)
        assert gateway.stop()[0] == 0
        lineage = stored_lineage(gateway)
        assert list(lineage["link_moves"]) == ["flat/energy"]

        gateway.start(*earlier)
        assert gateway.get("/v1/history?tag=flat/energy&from=-1h").code == 200
        assert gateway.stop()[0] == 0
        assert stored_lineage(gateway)["redefinitions"] == lineage["redefinitions"]

        gateway.start(*on_probation)
        assert records("meter-entries", *state) == entries
        assert gateway.stop()[0] == 0
        assert stored_lineage(gateway)["link_moves"] == lineage["link_moves"]
    finally:
        gateway.kill()
    no_tracebacks([gateway])
