"""The sample configuration and every example in the README compile."""

import re
from pathlib import Path

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds

HERE = Path(__file__).parents[3] / "drivers" / "opcua"


def test_sample_compiles():
    assert compile_site(load(HERE / "sample.yaml", kinds())).servers


def test_readme_examples_compile(tmp_path):
    blocks = re.findall(r"^```yaml\n(.*?)^```$", (HERE / "README.md").read_text(), re.DOTALL | re.MULTILINE)
    assert len(blocks) > 1
    head = ""  # taken from the previous example if an example has only devices
    for block in blocks:
        if "version:" in block:
            head = block.partition("devices:")[0]
        (tmp_path / "gateway.yaml").write_text(head + block.removeprefix(head))
        assert compile_site(load(tmp_path, kinds())).links
