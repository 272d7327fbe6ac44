"""The bad quality of discarded values waits for storage, and never replaces a newer value."""

from gateway.core import quality as q
from gateway.core.point import Priority
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from gateway.runtime.discarded_values import DiscardedValues
from tests.pipeline.flow.hub_rig import layout
from tests.pipeline.flow.source_time_rig import SourceTimeRig


class MessageLink:
    def __init__(self):
        self.layouts = [layout()]

    def with_devices(self, devices, unchanged):
        raise NotImplementedError


def test_bad_quality_is_published_once_storage_has_room(monkeypatch):
    site = SourceTimeRig()
    discarded = DiscardedValues(site.hub, site.rig.clock)
    site.scan(1, 2)
    with monkeypatch.context() as patch:
        patch.setattr(site.hub, "is_blocked", lambda: True)
        for link in (MessageLink(), MessageLink()):
            [site.layout] = link.layouts
            stream = Stream(
                name="a", policy=ReportPolicy(), lane=Priority.NORMAL, columns={site.layout: (0, 1)}
            )
            discarded.collect([link], site.hub.image)
            site.hub._connect([(stream, ())], Image(link.layouts))
            discarded.publish()
    assert len(site.stored_records()) == 1
    site.event(3, None, column=1)
    discarded.publish()
    assert [record[:2] for record in site.stored_records("t0")] == [
        (1, q.GOOD),
        (None, q.BAD | q.NOT_YET_READ),
    ]
    assert [record[:2] for record in site.stored_records("t1")] == [(2, q.GOOD), (3, q.GOOD)]
