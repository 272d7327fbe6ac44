from gateway.core.contracts.connection_test import *  # noqa: F403 - a released import path
