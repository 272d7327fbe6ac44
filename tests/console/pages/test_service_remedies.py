"""The alarm of a service leads to the entries that it names."""

import asyncio
import html
import json
import re
from types import SimpleNamespace

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.site_problems import SiteProblems
from gateway.runtime.open_listener_monitor import OpenListenerMonitor
from tests.console import console_in_memory as in_memory

SITE = """\
version: 1
gateway: {name: gw}
links:
  plc: {driver: modbus, host: 10.0.0.5}
  hmi: {driver: modbus, role: server, listen: "0.0.0.0:5020"}
devices:
  meter:
    link: plc
    unit: 1
    ct_ratio: 40
    tags:
      power: {at: "hr:0", type: uint16, unit: KW, scale: 0.1}
      amps: {at: "hr:1", type: uint16, unit: Amps, scale: 0.1}
      sp: {at: "hr:2", type: uint16, write: {}}
expose: [{link: hmi, unit: 1, points: {meter/sp: {at: "hr:0", type: uint16, write: true}}}]
documents:
  sources: {his: {driver: hl7, listen: "0.0.0.0:2575"}}
  destinations: {out: {driver: folder, path: /srv/out}}
  routes: [{to: out}]
"""


@pytest.fixture
def site(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    return load(tmp_path, kinds())


def remedies(folder, service, part, *, is_engineer=True):
    """Return the links and the forms beside the alarm of a service."""
    text = f"service {service} is degraded: {'; '.join(part.health().warnings)}"
    assert ".;" not in text
    macros = in_memory.console(folder)._frame._templates.get_template("remedies.html").module
    visitor = SimpleNamespace(may=lambda _role: is_engineer)
    shown = macros.alarm_remedies({"name": f"gw:service {service}", "text": text}, "/", visitor)
    forms = re.findall('data-form="(.*?)"', shown)
    return re.findall('href="(.*?)"', shown), [json.loads(html.unescape(form)) for form in forms]


def test_each_open_listener_has_a_link_and_edit(site, tmp_path):
    monitor, links = OpenListenerMonitor(site, lambda _: ["10.0.0.7"]), ["/servers/hmi", "/documents"]
    forms = [{"component": "server", "name": "hmi"}, {"component": "source", "name": "his"}]
    assert remedies(tmp_path, "open listeners", monitor) == (links, forms)
    assert remedies(tmp_path, "open listeners", monitor, is_engineer=False) == (links, [])


def test_each_tag_with_an_undecided_ratio_has_a_link_and_edit(site, tmp_path):
    service = SiteProblems()
    asyncio.run(service.start(site.undecided_ratios()))
    assert remedies(tmp_path, "ratios", service) == (
        ["/tags/meter/power", "/tags/meter/amps"],
        [{"path": ["devices", "meter", "tags", tag]} for tag in ("power", "amps")],
    )
