"""The fleet server, which serves the repository, enrols gateways and coordinates roll-outs.

Start reading at `service`. `coordinator` decides when each gateway updates.
"""
