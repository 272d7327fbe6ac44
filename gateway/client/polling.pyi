from gateway.kit.polling import *  # noqa: F403 - a released import path
