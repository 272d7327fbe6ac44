"""With real brokers: a backlog reaches the receiver for which it was recorded, and no unrelated one."""

from __future__ import annotations

import pytest

from tests.support.dead_port import dead_port
from tests.support.peers import mosquitto, require
from tests.system.life_rig import counts_of, site, uplink
from tests.system.listeners import PahoListener
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("by_restart", [False, True])
@pytest.mark.parametrize("name", ["vendor", "broker"])
def test_unrelated_broker_gets_no_backlog(name, by_restart, tmp_path, background, plant, make_gateway):
    require("paho")
    config = site({"d1": plant}, dead_port())
    gateway = make_gateway(config)
    gateway.start()
    until(lambda: gateway.uplink()["backlog"] > 10, "a backlog")
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "#")
        background.at_end.append(listener.close)
        rule = config["publish"][0]
        uplinks, rules = {name: uplink(broker.port)}, [rule | {"uplink": name, "topic": "new/{device}"}]
        if name == "broker":  # the name is reused
            uplinks["old"] = config["uplinks"]["broker"]
            rules.append(rule | {"uplink": "old"})
        gateway.configure(config | {"uplinks": uplinks, "publish": rules})
        if by_restart:
            gateway.stop()
            gateway.start()
        else:
            gateway.reload()
        until(lambda: counts_of(listener, "new/d1"), "new values")
        first = counts_of(listener, "new/d1")[0]
        gateway.stop()
        gateway.start()
        gateway.await_connected(name)
        warnings = " ".join(gateway.get("/healthz").json["warnings"])
        assert ("uplink broker, which was removed" in warnings) == (name == "vendor")
        assert not listener.on("plant/d1")
        assert "different receiver" not in gateway.logs()

        # Correcting the address of the original uplink releases its backlog.
        original = "broker" if name == "vendor" else "old"
        uplinks[original] = uplink(broker.port, client_id="original", status=False)
        rules = [rules[0], rule | {"uplink": original}]
        gateway.configure(config | {"uplinks": uplinks, "publish": rules})
        assert "waiting values will be sent to a different receiver" in gateway.reload()
        until(lambda: min(counts_of(listener, "plant/d1"), default=first) < first - 5, "the backlog")
        assert min(counts_of(listener, "new/d1")) == first
        gateway.stop()
