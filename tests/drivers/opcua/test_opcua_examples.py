"""What users copy works: the sample and every example of the README."""

import re
from pathlib import Path

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds

HERE = Path(__file__).parents[3] / "drivers" / "opcua"


def test_the_sample_can_be_planned():
    assert compile_site(load(HERE / "sample.yaml", kinds())).servers


def test_the_examples_of_the_readme_can_be_planned(tmp_path):
    blocks = re.findall(r"^```yaml\n(.*?)^```$", (HERE / "README.md").read_text(), re.DOTALL | re.MULTILINE)
    assert len(blocks) > 1
    head = ""  # of the example before, where one shows devices alone
    for block in blocks:
        if "version:" in block:
            head = block.partition("devices:")[0]
        (tmp_path / "gateway.yaml").write_text(head + block.removeprefix(head))
        assert compile_site(load(tmp_path, kinds())).links
