title: Relevé de consommation
date: "{day}/{month}/{year}"
decimal-mark: ","
period: Période
meter: Compteur
number: N°
first: Ancien index
last: Nouvel index
ratio: Rapport TC
consumption: Consommation
previous: Période précédente
total: Total
by-hand: relevé manuel
estimate: estimation
unknown: non disponible
issued: Établi le
energy: Électricité
heat: Chauffage
cooling: Froid
water: Eau
hot-water: Eau chaude
gas: Gaz
other: Autre compteur
export: injection
generation: production
charge: charge
discharge: décharge
