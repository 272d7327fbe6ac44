"""The fleet server, which serves the repository, enrols gateways and coordinates roll-outs.

Start with `service`. `coordinator` decides when each gateway updates.
"""
