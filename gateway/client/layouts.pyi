from gateway.kit.layouts import *  # noqa: F403 - a released import path
