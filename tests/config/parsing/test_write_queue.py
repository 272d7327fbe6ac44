"""An explicit `queue` differs from the default with the same value, because it makes a bool wait."""

from gateway.config.parsing.reuse import reuse_equal
from gateway.config.tag import Write


def test_a_reload_notices_an_added_queue_key():
    before = {"lamp": Write(), "pump": Write()}
    after = reuse_equal({"lamp": Write(queue="every"), "pump": Write()}, before)
    assert after["lamp"].has_queue
    assert after["pump"] is before["pump"]
    assert (after["pump"].queue, after["pump"].has_queue) == ("every", False)
