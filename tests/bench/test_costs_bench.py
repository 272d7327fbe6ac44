"""The cost table covers every driver and service, and reports no figure for a gateway that is not working."""

import pytest

from bench.harness.rig import RigError
from bench.harness.rows import Plan
from bench.harness.simulated_site import simulated_part
from bench.operation import costs
from gateway.config.document_models import DocumentsSpec
from gateway.config.load import load
from gateway.features.demo.whole_plant.simulators import simulators_of
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.service_list import service_kinds

PLAN = Plan(window_s=1.0, settle_s=0.5)


def test_parts_cover_every_driver_and_service(tmp_path):
    site = load(costs.write_site(costs.ALL, tmp_path / "gw", broker_port=1), kinds())
    documents = site.section(DocumentsSpec)
    ends = (*site.links.values(), *documents.sources.values(), *documents.destinations.values())
    drivers = {path.parent.name for path in (costs.ROOT / "drivers").glob("*/plugin.py")}
    # A Python device costs what its function does: bench/pipeline/plugin_files.py measures the rest.
    assert drivers - {end.driver for end in ends} == {"python"}
    assert {"modbus", "dicom"} < simulators_of(simulated_part(site)).keys()  # raises if one is missing
    compiled = compile_site(site)
    missing = [kind.name for kind in service_kinds() if kind.section(compiled) is None]
    # `mappings` and `ratios` only report problems. A cluster member has no cache: it is measured alone.
    # A pair needs three gateways: bench/gateways/pair.py measures it.
    assert missing == ["redundancy", "mappings", "ratios", "cache"]


@pytest.mark.kills
def test_service_in_a_separate_process_is_counted(tmp_path):
    figures = costs.measure_costs(tmp_path / "costs", PLAN, ["Modbus", "console"]).extra
    assert 0 < figures["Modbus percent"] < 100
    assert figures["console mb"] > figures["Modbus mb"] + 20


@pytest.mark.kills
def test_gateway_without_its_broker_gives_no_figure(tmp_path, monkeypatch):
    monkeypatch.setattr(costs, "BROKER_PORT", 0)
    with pytest.raises(RigError, match="MQTT is not working"):
        costs.measure_costs(tmp_path / "costs", PLAN, ["MQTT"])
