"""A signal list, compared with a site and written into it."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from gateway.config.editing.document import EditError
from gateway.config.editing.operations import apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.site import Site
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.table_import import TableImport
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet
from tests.parsers.entry import Entry

COVERS = (
    *(
        f"gateway/pipeline/plan/tables/{name}.py"
        for name in ("table_import", "columns", "tag_rows", "point_rows", "listed_points")
    ),
    "gateway/config/editing/exposed_points.py",
    "drivers/iec104/dialect.py",
    "drivers/dnp3/dialect.py",
)
SITE = b"""\
version: 1
gateway: {name: gw}
links:
  i: {driver: iec104, role: server, listen: "127.0.0.1:0"}
  d: {driver: dnp3, role: outstation, listen: "127.0.0.1:0", local: 10, masters: {one: 1}}
  m: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  a: {host: 127.0.0.1, unit: 1, tags: {u1: {at: "di:0"}, u2: {at: "di:1"}, q: {at: "co:0", write: {}}}}
expose:
  - {link: i, common_address: 1, points: {a/u*: {at: 1, type: single, stride: 1}}}
  - {link: i, common_address: 2, points: {a/q: {at: 5, type: single, write: true}}}
  - {link: m, unit: 1, points: {a/u1: {at: "hr:0", bit: 1}}}
"""
LISTS = [
    b"tag,i common address,i address,i type,i group,i command address\na/u1,1,3,single,2,\na/q,1,6,double,,7",
    b"tag;d address;d class;d command address\na/q;bo:1;2;bo:1\na/u2;bi:1;;",
    b"tag,m unit,m address,m type,m command address\na/u1,2,hr:1 bit 2,bool,\na/q,1,40003,int16 BADC,hr:2",
    b"tag;CA;IOA;TI;i select;d type;d index\na/q;2;0.1.2;M_SP_NA_1;;BI;4\na/q;2;0.1.3;45;x;CROB;1",
    b"device,tag,at,type,write,scale.factor,d address,d scale\na,v,hr:4,int16,yes,0.1,AO4,0.1",
]


def _workspace() -> Workspace:
    return Workspace(Path("/nonexistent/gateway.yaml"), {"gateway.yaml": SITE}, kinds())


@cache
def _site() -> Site:
    site = _workspace().site()
    assert site is not None
    return site


def signal_list(data: bytes) -> None:
    workspace = _workspace()
    sheet, review = read_tag_sheet(data, "a"), Review(accept=["*"])
    result = TableImport(TagTables(workspace), sheet, review, _site, octets="high-first")
    if not result.errors:
        apply_operations(workspace, result.operations())


ENTRIES = [Entry(signal_list, LISTS, (ConfigError, EditError))]
