# The meters of two flats. Change the addresses, delete what you do not need, and run `gateway check drivers/mbus/sample.yaml`.
version: 1
gateway: {name: gw1, site: north}

links:
  meters: {driver: mbus, host: "127.0.0.1:10001"}    # on a serial port: port: /dev/ttyUSB0, serial: 2400-8E1

devices:
  flat-1-heat:
    link: meters
    number: "70112345"
    address: 1
    tags:
      energy:           {at: energy, meter: {medium: heat}}
      due-date-energy:  {at: energy-storage-1}
      flow-temperature: {at: flow-temperature}
      serial-number:    {at: serial-number}          # for the tenant's sheet
  flat-1-water:                                      # without `address`, it is selected by its number
    link: meters
    number: "08021382"
    tags:
      volume: {at: volume, meter: {medium: water}}
      status: {at: status, flags: {2: power-low, 3: permanent-error, 4: temporary-error}}
