seed: 1
site: {plc: {}, bank: {}}
steps:
- wait 2
- bank copy
- bank press
- wait 1
- bank disable drive1
- bank press
- wait 1
- bank enable drive1
- wait 4
- bank goes refuse
- wait 8
- bank disable drive1
- bank disable drive2
- wait 3
- gateway restart
- bank goes up
- wait 7
- bank enable drive2
- wait 3
