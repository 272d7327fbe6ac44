"""The sites of the "large sites" benchmark are valid and have the size that the report states."""

import pytest

from bench.operation.large_sites import TAGS_PER_DEVICE, LargeSite, write_site
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds


@pytest.mark.parametrize(
    ("spec", "rules"),
    [
        (LargeSite(devices=2, is_written_out=True), 1),
        (LargeSite(devices=3, tag_keys="expr: value * 2 + 1", has_rule_per_device=True), 3),
    ],
)
def test_site_has_the_requested_tags_and_rules(tmp_path, spec, rules):
    write_site(tmp_path, spec, port=1)
    site = load(tmp_path, kinds())
    assert sum(len(device.tags) for device in site.devices.values()) == spec.devices * TAGS_PER_DEVICE
    assert len(site.publish) == rules
