"""Tests that the examples in the README about databases and signals are valid configurations."""

import re
from pathlib import Path

from drivers.can.assemble import compile_link
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds

PAGE = (Path(__file__).parents[4] / "drivers/can/signals/README.md").read_text()
DATABASE = """BO_ 385 Pump: 8 X
 SG_ Speed : 0|16@1+ (1,0) [0|0] "" X
 SG_ Alive : 48|4@1+ (1,0) [0|0] "" X
 SG_ Crc : 56|8@1+ (1,0) [0|0] "" X
BO_ 513 Wish: 8 X
 SG_ Speed : 0|16@1+ (1,0) [0|0] "" X
"""


def test_the_examples_work(tmp_path):
    site, _polling, messages = re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL)
    (tmp_path / "machine.dbc").write_text(DATABASE)
    more = messages.replace("\n", "\n    ").replace("Brake", "Pump")
    for text in (site, re.sub(r"messages:\n.*\n    tags", f"{more}tags", site)):
        (tmp_path / "gateway.yaml").write_text(text)
        config = load(tmp_path / "gateway.yaml", kinds())
        parts = compile_link(config.links["machine"], config.devices_of("machine"), config.scans)
        assert not parts.problems
        assert len(parts.devices[0].tags) == 5
