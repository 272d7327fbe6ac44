# A BME280, which examples/plugins/climate.py reads.
# Run `gateway check drivers/python/sample.yaml --plugins examples/plugins`.
version: 1
gateway: {name: gw1, site: north}

links:
  i2c: {driver: python, plugin: climate}

devices:
  cabinet:
    link: i2c
    settings: {address: 0x77}
    tags:
      temperature: {at: temperature, unit: "°C"}
      pressure: {at: pressure, unit: hPa}
