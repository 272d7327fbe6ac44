from gateway.core.contracts.browse import *  # noqa: F403 - a released import path
