from gateway.kit.connection import *  # noqa: F403 - a released import path
