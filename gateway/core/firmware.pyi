from gateway.core.contracts.firmware import *  # noqa: F403 - a released import path
