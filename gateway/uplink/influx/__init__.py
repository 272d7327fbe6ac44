"""The InfluxDB uplink: line protocol for InfluxDB 1, 2 and 3, and for VictoriaMetrics.

Start with `plugin`, then `sink`. Lines are encoded by `gateway.pipeline.translate.plans.plan_influx`.
"""
