map:
  title: The category, LOINC code and unit of a result, and the identity of a repeated reading
  sources:
    - title: FHIR R4, Vital Signs
      address: "https://hl7.org/fhir/R4/observation-vitalsigns.html"
      used_for: the LOINC codes and UCUM units of vital signs
    - title: HL7 Terminology, diagnostic service sections (table 0074)
      address: "https://terminology.hl7.org/CodeSystem-v2-0074.html"
      used_for: which sections are laboratories
  notes:
    - A part of `fhir-resources`. A category comes from the code, `OBR-24` or the route, and is otherwise left out.

tables:
  section-categories:
    {BG: laboratory, BLB: laboratory, CG: laboratory, CH: laboratory, CP: laboratory, GE: laboratory, HM: laboratory,
     IMM: laboratory, LAB: laboratory, MB: laboratory, MCB: laboratory, MYC: laboratory, OSL: laboratory, SP: laboratory,
     SR: laboratory, TX: laboratory, VR: laboratory,
     CT: imaging, CUS: imaging, NMR: imaging, NMS: imaging, OUS: imaging, RAD: imaging, RUS: imaging, RX: imaging,
     VUS: imaging, XRC: imaging}
  # Without 2708-6, which is also the oxygen saturation in a blood gas analysis
  loinc-vital-signs: [85353-1, 9279-1, 8867-4, 59408-5, 8310-5, 8302-2, 9843-4, 29463-7, 39156-5, 85354-9, 8480-6, 8462-4, 8478-0,
    3141-9, 3137-7]
  # By number and by reference ID. MDC_TEMP and MDC_PRESS_BLD are missing, because they do not say what is measured.
  mdc-vital-signs:
    {"147842": 8867-4, MDC_ECG_HEART_RATE: 8867-4, "149530": 8867-4, MDC_PULS_OXIM_PULS_RATE: 8867-4,
     "149546": 8867-4, MDC_PULS_RATE_NON_INV: 8867-4, "151562": 9279-1, MDC_RESP_RATE: 9279-1,
     "151570": 9279-1, MDC_AWAY_RESP_RATE: 9279-1, "151578": 9279-1, MDC_TTHOR_RESP_RATE: 9279-1,
     "150456": 2708-6, MDC_PULS_OXIM_SAT_O2: 2708-6, "150364": 8310-5, MDC_TEMP_BODY: 8310-5,
     "150021": 8480-6, MDC_PRESS_BLD_NONINV_SYS: 8480-6, "150022": 8462-4, MDC_PRESS_BLD_NONINV_DIA: 8462-4,
     "150023": 8478-0, MDC_PRESS_BLD_NONINV_MEAN: 8478-0, "188736": 29463-7, MDC_MASS_BODY_ACTUAL: 29463-7,
     "188740": 8302-2, MDC_LEN_BODY_ACTUAL: 8302-2, "188752": 39156-5, MDC_RATIO_MASS_BODY_LEN_SQ: 39156-5}
  loinc-methods: {2708-6: 59408-5}       # by pulse oximetry
  mdc-units:
    {"264864": /min, MDC_DIM_BEAT_PER_MIN: /min, "264928": /min, MDC_DIM_RESP_PER_MIN: /min, "262688": "%", MDC_DIM_PERCENT: "%",
     "266016": "mm[Hg]", MDC_DIM_MMHG: "mm[Hg]", "268192": Cel, MDC_DIM_DEGC: Cel, MDC_DIM_FAHR: "[degF]",
     "263875": kg, MDC_DIM_KILO_G: kg, "263441": cm, MDC_DIM_CENTI_M: cm, "264096": kg/m2, MDC_DIM_KG_PER_M_SQ: kg/m2}
  ucum-rates: {"{beat}/min": /min, "{beats}/min": /min, "{breath}/min": /min, "{breaths}/min": /min, "{resp}/min": /min}

shapes:
  MdcVitalSign:                          # OBX: the LOINC code for its MDC code
    $first:
      - {$when: {OBX-3.3: MDC}, $then: {$first: ["{OBX-3.1 | mdc-vital-signs?}", "{OBX-3.2 | mdc-vital-signs?}"]}}
      - {$when: {OBX-3.6: MDC}, $then: {$first: ["{OBX-3.4 | mdc-vital-signs?}", "{OBX-3.5 | mdc-vital-signs?}"]}}
  VitalSign:
    $first:
      - {$when: {OBX-3.3: LN}, $then: "{OBX-3.1 | loinc-vital-signs?}"}
      - {$when: {OBX-3.3: MDC}, $then: "{. | MdcVitalSign}"}
      - {$with: OBX-3.6, $first: ["{. | MdcVitalSign}", {$when: {OBX-3.6: LN}, $then: "{OBX-3.4 | loinc-vital-signs?}"}]}
  VitalSignCodings:                      # unless the sender has chosen a LOINC code
    $with: ". | MdcVitalSign"
    $then:
      $when: {". | HasLoincCode": ""}
      coding:
        - {system: "http://loinc.org", code: "{. | MdcVitalSign}"}
        - {system: "http://loinc.org", code: "{. | MdcVitalSign | loinc-methods?}"}
  HasLoincCode: {$first: [{$when: {OBX-3.3: LN}, $then: true}, {$when: {OBX-3.6: LN}, $then: true}]}
  OrderCategory:                         # OBR. The route describes results, not what an order or admission mentions
    $first: ["{OBR-24 | section-categories?}", {$with: result_category, $then: {$when: {MSH-9.1: [ORU, OUL]}, $then: "{result_category}"}}]
  ResultCategory:                        # OBX
    $first:
      - {$with: ". | VitalSign", $then: vital-signs}
      - "{OBR | OrderCategory}"
      - {$with: result_category, $then: "{. | OrderCategory}"}   # without OBR
  UcumCode:                              # OBX-6
    $first:
      - {$when: {OBX-6.3: [MDC, ""]}, $then: {$first: ["{OBX-6.1 | mdc-units?}", "{OBX-6.2 | mdc-units?}"]}}
      - {$when: {OBX-6.3: UCUM}, $with: ". | VitalSign", $then: "{OBX-6.1 | ucum-rates?}"}

  # A monitor repeats its last reading under each new order number, and ADT messages repeat the weight.
  IsDeviceReading:
    $first:
      - {$when: {". | ResultCategory": vital-signs}, $then: true}
      - {$when: {OBX-3.3: MDC, ". | ResultCategory": ""}, $then: true}
  IsLaboratoryResult:
    $first:
      - {$when: {"OBR-24 | section-categories?": laboratory}, $then: true}
      - {$with: SPM, $then: true}
      - {$with: "OBR-15.*", $then: true}
  ReadingSource: {$first: ["{OBX-18 | EntityText}", {$with: PID, $then: "{MSH-3?}|{MSH-4?}|{.? | Bed}"}]}
  ReadingValue: {$lines: "{OBX-5[*].*}"}
  ReadingOccasion:
    $first:
      - {$with: ". | IsDeviceReading", $then: {$when: {". | IsLaboratoryResult": ""}, $then: "{. | ObservationTime}"}}
      - {$when: {MSH-9.1: ADT, ". | ObservationTime": "", ". | IsLaboratoryResult": ""}, $then: "|in {.? | ReadingVisit}"}
  ReadingVisit: {$with: "PV1 | IsVisit", $then: "{PV1 | EncounterNumber}"}
  ReadingIdentifier:
    $with: ". | ReadingOccasion"
    system: "urn:edge-gateway:reading"
    value:
      $uuid: "{. | Owner}|{. | ReadingSource}|{OBX-20.*?}{. | ReadingOccasion}|{. | Analyte}|{OBX-6.*?}|{. | ReadingValue}"
