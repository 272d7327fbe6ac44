"""The MQTT and Sparkplug uplinks obey the laws of the conformance suite."""

import pytest

from tests.support.seeds import chosen
from tests.uplink.conformance.laws import check_law, laws_of
from tests.uplink.conformance.mosquitto_rigs import MqttRig, SparkplugRig, mosquitto_rig

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


@pytest.mark.parametrize(
    "law",
    chosen(
        laws_of("mqtt"),
        "delivery",
        "refusal",
        "hang",
        "lost_response",
        "partial_acceptance",
        "kill",
        "restart",
        "full_buffer",
    ),
)
def test_mqtt(law, tmp_path):
    with mosquitto_rig(MqttRig, tmp_path) as rig:
        check_law(law, rig, tmp_path)


@pytest.mark.parametrize(
    "law",
    chosen(
        laws_of("sparkplug"), "outage", "lost_response", "partial_acceptance", "kill", "restart", "accounting"
    ),
)
def test_sparkplug(law, tmp_path):
    with mosquitto_rig(SparkplugRig, tmp_path) as rig:
        check_law(law, rig, tmp_path)
