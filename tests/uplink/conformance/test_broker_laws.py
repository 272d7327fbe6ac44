"""The MQTT and Sparkplug uplinks obey the laws of the conformance suite."""

import pytest

from tests.uplink.conformance.laws import check_law, laws_of
from tests.uplink.conformance.mosquitto_rigs import MqttRig, SparkplugRig, mosquitto_rig

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


@pytest.mark.parametrize("law", laws_of("mqtt"))
def test_mqtt(law, tmp_path):
    with mosquitto_rig(MqttRig, tmp_path) as rig:
        check_law(law, rig, tmp_path)


@pytest.mark.parametrize("law", laws_of("sparkplug"))
def test_sparkplug(law, tmp_path):
    with mosquitto_rig(SparkplugRig, tmp_path) as rig:
        check_law(law, rig, tmp_path)
