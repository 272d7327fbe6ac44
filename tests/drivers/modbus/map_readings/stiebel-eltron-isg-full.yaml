# Model-labelled. Words are computed unless marked as published.
# Sources: python-stiebel-eltron.
extends: stiebel-eltron-isg
tags:
  heating-heat-energy: {functions: [4], address: 3500, words: "0020 028E 0057", value: 87686}
  hot-water-heat-energy: {functions: [4], address: 3503, words: "0007 01C8 0017", value: 23463}
  heating-energy-import: {functions: [4], address: 3510, words: "000E 03DB 0015", value: 22001}
  hot-water-energy-import: {functions: [4], address: 3513, words: "0002 007B 0007", value: 7125}
