"""Validation of a Python device's keys, without running its file."""

import pytest
from pydantic import ValidationError

from drivers.python.models import PythonDevice, PythonLink


@pytest.mark.parametrize("name", ["../meter", "/opt/meter", "plugins/meter", ""])
def test_a_link_names_only_a_file_of_the_plugin_directory(name):
    assert PythonLink(driver="python", plugin="meter").peer() == "meter.py"
    with pytest.raises(ValidationError):
        PythonLink(driver="python", plugin=name)


def test_settings_identify_a_device_in_any_order():
    def address(**settings):
        return PythonDevice(link="line", settings=settings).field_address()

    assert address(bus=1, chip=0x76) == address(chip=0x76, bus=1) != address(bus=1, chip=0x77)
