"""The modelled building as a configuration, and the consumption routes on top of its recorded journal."""

from __future__ import annotations

import csv
import io
import json
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode

from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.config.keys.zones import load_zone
from gateway.config.load import load
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.features.consumption.api import routes
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.entry_book import EntryBook
from tests.pipeline.journal import meter_model
from tests.pipeline.journal.support import DAY_NS
from tests.support.virtual_time import run


def building_config(host="127.0.0.1"):
    devices = {}
    for unit, make in enumerate(meter_model.MAKES, start=1):
        device, name = make.name.split("/")
        meter = {"medium": device if device in {"heat", "water", "gas"} else "energy"}
        tag = {"at": "hr:200", "type": "uint32" if isinstance(make.per_count, int) else "float64"}
        tag |= {"unit": make.unit, "meter": meter}
        if make.is_net:
            tag |= {"range": [-1e9, 1e9], "meter": meter | {"direction": "both"}}
        devices[device] = {"link": "plc", "unit": unit, "tags": {name: tag}}
    return {
        "version": 1,
        "gateway": {"name": "gw1", "time_zone": "Europe/Berlin"},
        "journal": {"history": {"keep": "30d", "keep_aggregates": "1100d"}},
        "links": {"plc": {"driver": "modbus", "host": host}},
        "devices": devices,
    }


def copy_journal(past, directory: Path):
    """Write a recorded journal to a real directory, on which a gateway can start."""
    past.site.journal.close()
    for path, inode in past.site.disk.entries.items():
        target = directory.joinpath(*path.parts[path.parts.index("journal") + 1 :])
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(bytes(inode.content))


class ConsumptionRoutes:
    def __init__(self, past, folder: Path, config=None, removed=()):
        (folder / "gateway.yaml").write_text(json.dumps(config or building_config()))
        compiled = compile_site(load(folder, kinds()))
        self.book, self.audited = EntryBook(RealFileSystem(), folder), []
        self.book.use_names(past.names, load_zone(compiled.site.time_zone))

        def query(history_query, *, done, failed):
            done(past.page(self.book.applied_to(history_query)))
            return lambda: None

        async def with_entries(work):
            return work(self.book)

        async def audit(caller, action, target):
            self.audited.append((caller.name, action, target))

        host = SimpleNamespace(
            compiled=lambda: compiled,
            retention=SimpleNamespace(keep_ns=1100 * DAY_NS),
            wall_ns=past.site.clock.wall_ns,
            query=query,
            removed_meters=removed,
            with_entries=with_entries,
            management_parts=lambda: SimpleNamespace(audit=SimpleNamespace(change=audit)),
        )
        self._ports = SimpleNamespace(
            host=lambda _: host, service=lambda *_, **__: host, site=lambda: compiled.site
        )

    def get(self, path="", **query):
        request = Request(
            caller=Caller(name="vera", role=Role.VIEWER),
            method="GET",
            path=f"/consumption{path}",
            query=urlencode(query, doseq=True),
        )
        return run(Router(routes(self._ports)).respond(request))

    def change(self, method, path="", **body):
        request = Request(
            caller=Caller(name="anna", role=Role.ENGINEER),
            method=method,
            path=f"/consumption/entries{path}",
            body=json.dumps(body).encode() if body else b"",
            content_type="application/json",
        )
        return run(Router(routes(self._ports)).respond(request))

    def add(self, **entry):
        """Add an entry, and return its id for the first meter."""
        response = self.change("POST", **entry)
        assert response.code == 200, response.body
        return json.loads(response.body)["entries"][0]["id"]

    def table(self, **query):
        response = self.get(**query)
        assert response.code == 200, response.body
        return json.loads(response.body)

    def csv_rows(self, **query):
        text = self.get("/table.csv", **query).body.decode("utf-8-sig")
        return list(csv.DictReader(io.StringIO(text), delimiter=";" if query.get("decimal") else ","))
