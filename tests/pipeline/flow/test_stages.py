"""A batch passes only the stages that its layout needs, in their order."""

from gateway.core.batch import Batch
from gateway.pipeline.flow.stages.routes import Routes
from tests.pipeline.flow.hub_rig import layout

PLAIN, CONVERTED = layout("a", 1), layout("b", 1)


class Noting:
    def __init__(self, name, passed, layouts):
        self.name, self.passed, self.layouts = name, passed, layouts

    def is_needed(self, layout):
        return layout in self.layouts

    def route(self, later):
        def note(batch):
            self.passed.append(self.name)
            return later(batch)

        return note


def test_a_layout_skips_the_stages_that_it_does_not_need_until_it_is_routed_again():
    passed = []
    conversion = Noting("conversion", passed, {CONVERTED})
    routes = Routes([Noting("time", passed, {PLAIN, CONVERTED}), conversion])

    def stages_of(layout):
        passed.clear()
        assert routes[layout](Batch(layout=layout, values=(1,), received_ns=1)).is_committed()
        return passed

    assert stages_of(CONVERTED) == ["time", "conversion"]
    assert stages_of(PLAIN) == ["time"]
    conversion.layouts.add(PLAIN)
    assert stages_of(PLAIN) == ["time"]
    routes.clear()
    assert stages_of(PLAIN) == ["time", "conversion"]
    assert routes[PLAIN] is routes[CONVERTED]
