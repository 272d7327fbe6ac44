"""The commands `gateway probe snmp` and `gateway simulate snmp`.

Start with `commands`. `simulate` has the simulated agent, which serves the values of a configuration.
"""
