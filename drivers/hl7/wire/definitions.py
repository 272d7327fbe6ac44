"""The HL7 v2 names and types against which messages are validated.

A field is listed if its type is the same in all versions from 2.1 to 2.8.2. A field that is a date in some
versions and a timestamp in others counts as a timestamp, which may be just a date.
"""

from __future__ import annotations

from typing import Final

_VERSIONS: Final = "2.0 2.0D 2.1 2.2 2.3 2.3.1 2.3.2 2.4 2.5 2.5.1 2.6 2.7 2.7.1 2.8 2.8.1 2.8.2 2.9 2.9.1"
VERSIONS: Final = tuple(_VERSIONS.split())
"""The values of MSH-12.1 (table 0104)."""
PROCESSING_IDS: Final = ("P", "T", "D")  # MSH-11.1, table 0103
ACK_CONDITIONS: Final = ("AL", "NE", "ER", "SU")  # MSH-15 and MSH-16, table 0155
OTHER_CHARACTER_SETS: Final = (
    "CNS 11643-1992", "UNICODE UTF-16", "UNICODE UTF-32",
)  # fmt: skip
"""The character sets of MSH-18 (table 0211) that the gateway cannot read."""
_SEGMENTS: Final = """
ABS ACC ADD ADJ AFF AIG AIL AIP AIS AL1 APR ARQ ARV AUT BHS BLC BLG BPO BPX BTS BTX BUI CDM CDO CER CM0 CM1
CM2 CNS CON CSP CSR CSS CTD CTI CTR DB1 DG1 DMI DON DPS DRG DSC DSP DST ECD ECR EDU EQL EQP EQU ERQ ERR EVN
FAC FHS FT1 FTS GOL GP1 GP2 GSC GSP GSR GT1 IAM IAR IIM ILT IN1 IN2 IN3 INV IPC IPR ISD ITM IVC IVT LAN LCC
LCH LDP LOC LRL MCP MFA MFE MFI MRG MSA MSH NCK NDS NK1 NPU NSC NST NTE OBR OBX ODS ODT OH1 OH2 OH3 OH4 OM1
OM2 OM3 OM4 OM5 OM6 OM7 OMC ORC ORG ORO OVR PAC PCE PCR PD1 PDA PDC PEO PES PID PKG PM1 PMT PR1 PRA PRB PRC
PRD PRT PSG PSH PSL PSS PTH PV1 PV2 PYE QAK QID QPD QRD QRF QRI RCP RDF RDT REL RF1 RFI RGS RMI ROL RQ1 RQD
RX1 RXA RXC RXD RXE RXG RXO RXR RXV SAC SCD SCH SCP SDD SFT SGH SGT SHP SID SLT SPM STF STZ TCC TCD TQ1 TQ2
TXA UAC UB1 UB2 URD URS VAR VND VTQ
"""
SEGMENTS: Final = frozenset(_SEGMENTS.split())
"""The standard segment names. Custom segments start with Z."""
_FIELD_TYPES: Final = """
AIG 1:SI 6:NM 8:TS 9:NM 11:NM
AIL 1:SI 6:TS 7:NM 9:NM
AIP 1:SI 6:TS 7:NM 9:NM
AIS 1:SI 4:TS 5:NM 7:NM
AL1 6:DT
DG1 1:SI 5:TS 19:TS
EVN 2:TS 3:TS 6:TS
IAM 1:SI 11:DT 13:TS 20:TS
IN1 1:SI 12:DT 13:DT 24:DT 26:DT 33:NM 34:NM 39:NM 51:DT
MSA 4:NM
MSH 7:TS 13:NM
NK1 1:SI 8:DT 9:DT 16:TS
NTE 1:SI 6:TS
OBR 1:SI 7:TS 8:TS 22:TS 36:TS 37:NM
OBX 1:SI 12:TS 14:TS 19:TS
ORC 9:TS 15:TS 27:TS
PD1 13:DT 17:DT 18:DT
PID 1:SI 7:TS 25:NM 29:TS 33:TS
PR1 1:SI 5:TS 7:NM 10:NM
PV1 1:SI 25:DT 26:NM 27:NM 30:DT 32:NM 33:NM 35:DT 44:TS 45:TS 46:NM 47:NM 48:NM 49:NM
PV2 10:NM 11:NM 14:DT 17:DT 20:NM 26:DT 28:DT 29:DT 33:TS
ROL 5:TS 6:TS
RXA 2:NM 3:TS 4:TS 6:NM 13:NM 16:TS 22:TS
RXO 2:NM 3:NM 11:NM 13:NM 18:NM
SPM 1:SI 13:NM 18:TS
TQ1 1:SI 7:TS 8:TS 14:NM
TXA 1:SI 4:TS 6:TS 7:TS 8:TS
"""
FIELD_TYPES: Final = {
    line.split()[0]: tuple(
        (int(field), type_) for field, type_ in (item.split(":") for item in line.split()[1:])
    )
    for line in _FIELD_TYPES.split("\n")
    if line
}
"""For each segment, its number and time fields with their types."""
