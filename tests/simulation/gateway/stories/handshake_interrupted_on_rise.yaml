# A restart, a kill, a reload and a power cut each fall between a record and its acknowledgement.
seed: 1
site:
  plc: {scan: 30}
  cloud: {}
  press: {}
steps:
  - press writes fail
  - press make 1
  - press pause 3
  - gateway restart 0
  - press pause 3
  - press writes work
  - press pause 8
  - press writes fail
  - press make 1
  - press pause 3
  - gateway kill 0
  - press pause 3
  - press writes work
  - press pause 8
  - press writes fail
  - press make 1
  - press pause 3
  - press retune
  - press pause 3
  - press writes work
  - press pause 8
  - press writes fail
  - press make 1
  - press pause 3
  - gateway power_cut 0
  - press pause 3
  - press writes work
  - press pause 8
