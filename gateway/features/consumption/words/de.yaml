title: Verbrauchsaufstellung
date: "{day}.{month}.{year}"
decimal-mark: ","
period: Zeitraum
meter: Zähler
number: Nr.
first: Anfangsstand
last: Endstand
ratio: Wandlerfaktor
consumption: Verbrauch
previous: Vorzeitraum
total: Summe
by-hand: von Hand abgelesen
estimate: geschätzt
unknown: kein Wert
issued: Erstellt am
energy: Strom
heat: Wärme
cooling: Kälte
water: Wasser
hot-water: Warmwasser
gas: Gas
other: Sonstiger Zähler
export: Einspeisung
generation: Erzeugung
charge: Ladung
discharge: Entladung
