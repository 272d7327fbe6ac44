from gateway.core.contracts.explain_steps import *  # noqa: F403 - a released import path
