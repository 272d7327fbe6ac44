from gateway.config.resolve.reading import *  # noqa: F403 - a released import path
