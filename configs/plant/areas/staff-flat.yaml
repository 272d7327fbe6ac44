# Staff flat: its meters on an M-Bus. `match: "*"` instead of `tags` would read all their records.
links:
  meters: {driver: mbus, host: "127.0.0.1:11001"}

devices:
  flat-1-heat:
    link: meters
    number: "70112345"
    address: 1
    description: Flat 1
    defaults: {scan: 2s}      # only for a simulator: the default of 1h spares a meter's battery
    tags:
      energy:           {at: energy, meter: {medium: heat}}
      flow-temperature: {at: flow-temperature}
  flat-1-water:
    link: meters
    number: "18021382"        # without `address`, the meter is selected by its number
    description: Flat 1
    defaults: {scan: 2s}
    tags:
      volume: {at: volume, meter: {medium: water}}
