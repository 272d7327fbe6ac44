from gateway.kit.device_health import *  # noqa: F403 - a released import path
