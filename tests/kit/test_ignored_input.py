"""Ignored input is counted for ever, and degrades its link for a while unless it is expected."""

from types import SimpleNamespace

from gateway.core.driver import LinkReport, LinkState
from gateway.kit.ignored_input import WARNING_NS, IgnoredInput
from gateway.runtime.connections.link_components import link_component


def test_a_loss_reaches_health_until_it_is_old(caplog):
    clock = SimpleNamespace(monotonic_ns=lambda: 0)
    ignored = IgnoredInput("line", clock, ["never"])
    ignored.add_expected("excluded")
    ignored.add("lost", "first")
    ignored.add("lost", "on \x1b[2J", 2)
    assert caplog.messages == ["input ignored"]
    for now_ns, warnings in (WARNING_NS - 1, (r"on \x1b[2J",)), (WARNING_NS, ()):
        clock.monotonic_ns = lambda now_ns=now_ns: now_ns
        report = ignored.apply_to(LinkReport(state=LinkState.UP, address="", warning="remark"))
        assert report.counters == {"never": 0, "excluded": 1, "lost": 3}
        assert report.warning == "; ".join(["remark", *warnings])
        assert link_component("line", report, task="", clock_warning="").warnings == warnings


def test_totals_of_several_devices_are_added_across_their_restarts():
    ignored = IgnoredInput("line", SimpleNamespace(monotonic_ns=lambda: 0))
    for device, total in ("a", 5), ("b", 2), ("a", 1), ("b", 2):
        ignored.follow("lost", device, total=total, device=device)
    ignored.follow("excluded", "", total=4)
    assert (ignored.counts, ignored.warnings()) == ({"lost": 8, "excluded": 4}, ["a"])
