"""C++ firmware can include the agent's headers."""

import pytest

from tests.firmware_bridge.agent_board import AGENT

HEADERS = sorted(
    str(path.relative_to(AGENT))
    for path in [*AGENT.glob("*.h"), *AGENT.glob("ports/*/*.h")]
    if path.name != "inside.h"
)


@pytest.mark.parametrize("header", HEADERS)
def test_every_declaration_has_c_linkage(header):
    before, opening, inside = (AGENT / header).read_text().partition('extern "C" {')
    inside, closing, after = inside.rpartition("#ifdef __cplusplus\n}")
    assert opening
    assert closing
    assert ");" not in before + after
    assert "#include" not in inside
