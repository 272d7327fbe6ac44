"""The additional memory needed to expose a tag on the OPC UA server."""

import gc
import tracemalloc

import pytest

from drivers.opcua.nodes.served_points import ExposedColumns, ServedPoints
from drivers.opcua.quality import built_in_type
from gateway.core.point import Layout, Point, ValueType

TAG_BYTES_MAX = 100
TAGS_OF_DEVICE = 100


def layouts(tags):
    """Return layouts for devices with a hundred tags each."""
    return [
        Layout(
            device=f"d{device}",
            scan="normal",
            points=[
                Point(device=f"d{device}", tag=f"t{n}", type=ValueType.FLOAT) for n in range(TAGS_OF_DEVICE)
            ],
        )
        for device in range(tags // TAGS_OF_DEVICE)
    ]


def size_of_server(device_layouts):
    """Return the bytes needed for the nodes of all points in the layouts."""
    kinds = bytes([built_in_type(ValueType.FLOAT)]) * TAGS_OF_DEVICE
    gc.collect()
    tracemalloc.start()
    try:
        points = ServedPoints(
            {
                layout: ExposedColumns(bytes(bytearray(kinds)), bytes(TAGS_OF_DEVICE))
                for layout in device_layouts
            },
            calculated={},
            periods_ns=dict.fromkeys(device_layouts, 1_000_000_000),
        )
        assert all(points.find(layout.points[5].name) for layout in device_layouts)  # lookups are cached
        gc.collect()
        return tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()


@pytest.mark.integration
@pytest.mark.own_process
def test_additional_tag_costs_less_than_hundred_bytes():
    few, many = layouts(5_000), layouts(20_000)
    assert (size_of_server(many) - size_of_server(few)) / 15_000 < TAG_BYTES_MAX
