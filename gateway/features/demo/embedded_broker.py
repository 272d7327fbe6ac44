"""The embedded broker process: `python -m gateway.features.demo.embedded_broker CONFIG.toml`."""

from __future__ import annotations

import logging
import signal
import sys


def main(config_path: str) -> None:
    """Run rumqttd, as packaged by iotcore, with the configuration at `config_path`. Never returns."""
    from iotcore import IotCoreBroker

    logging.basicConfig(level="WARNING", format="%(levelname)s %(name)s: %(message)s")
    # rumqttd's tracing spans for every packet would be logged at level ERROR.
    logging.getLogger("rumqttd").setLevel(logging.CRITICAL)
    # the native loop never returns to Python to run a signal handler
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    IotCoreBroker(config_path=config_path).run_forever()


if __name__ == "__main__":
    main(sys.argv[1])
