"""The fleet server: serves the repository, enrols gateways and coordinates rollouts.

Start with `service`; `coordinator` decides when each gateway updates.
"""
