# Extends carlo-gavazzi-em24, whose sources and cases also apply.
map:
  notes:
    - Not tried with hardware.
    - "The Ethernet model has other registers: use carlo-gavazzi-em24-e1."
    - Whether export is measured depends on the application selected in the meter. Application H measures it.
    - The power factor is omitted, because its sign means leading or lagging.
    - Values that are in only one source are from the maker's document.

template:
  use: carlo-gavazzi-em24
  tags:
    voltage-l{n}:   {invalid: [overflow]}
    voltage-l1-l2:  {invalid: [overflow]}
    voltage-l2-l3:  {invalid: [overflow]}
    voltage-l1-l3:  {invalid: [overflow]}
    current-l{n}:   {invalid: [overflow]}
    power-l{n}:     {invalid: [overflow]}
    power:          {invalid: [overflow]}
    apparent-power: {invalid: [overflow]}
    reactive-power: {invalid: [overflow]}
    energy-import:  {invalid: [overflow]}
    energy-export:  {invalid: [overflow]}

cases:
  - name: an overflow with any low word
    example: computed
    given:
      "ir:0x0000": "0001 7FFF 0000 7FFF 0915 0000"
      "ir:0x0028": "FFFF 7FFE"
      "ir:0x003E": "1234 7FFF"
    expect:
      voltage-l1: {value: null, quality: bad/invalid}
      voltage-l2: {value: null, quality: bad/invalid}
      voltage-l3: 232.5
      power: 214741811.1
      energy-import: {value: null, quality: bad/invalid}
