"""The test cases of OPC UA device maps run through the driver."""

from __future__ import annotations

from gateway.config.mapfiles.maps import load_map
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases, untested_tags

MAP = """\
map:
  {driver: opcua, maker: Acme, model: Press, checked: one source, sources: [{title: A, address: a}]}
template:
  tags:
    temp: {at: /Temp, unit: °C}
    sp:   {at: "nsu=urn:acme;s=Sp", write: {max: 90}}
cases:
  - name: a value with its doubt
    example: computed
    given: {/Temp: "03 0B 0000000000003540 00009440"}
    expect: {temp: {value: 21, quality: uncertain/out-of-range}}
  - name: in the node's own type
    example: computed
    given: {"nsu=urn:acme;s=Sp": "01 0A 00000000"}
    command: {tag: sp, value: 21}
    sent: ["01 0A 0000A841"]
  - name: without its type
    example: computed
    given: {}
    command: {tag: sp, value: 21}
    refused: to determine the type
  - name: a wrong one
    example: computed
    given: {/Temp: "01 0B 0000000000003540"}
    expect: {temp: 22}
"""


def test_cases_give_data_values_as_bytes(tmp_path):
    (tmp_path / "press.yaml").write_text(MAP)
    dry_run = compile_test_map(load_map(tmp_path / "press.yaml"))
    (failure,) = run_cases(dry_run)
    assert (failure.case, failure.found) == ("a wrong one", "temp = 21.0, good")
    assert [name for name in untested_tags(dry_run) if name != "sp"] == []
