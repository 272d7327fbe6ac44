"""Files in the layout of the exports of GX Works: UTF-16, tabs, quotes, and the project's name above."""


def export(*rows):
    lines = ['"Lathe"', *("\t".join(f'"{cell}"' for cell in row.split("|")) for row in rows)]
    return "".join(f"{line}\r\n" for line in lines).encode("utf-16")


LABELS = export(
    "Class|Label Name|Data Type|Constant|Initial Value|Assign (Device/Label)|Address|"
    "Comment|Comment 2|English",
    "VAR_GLOBAL|DoorClosed|BOOL|||X017||Guard door||",
    "VAR_GLOBAL|Speed|INT|||D100||||Spindle speed",
    "VAR_GLOBAL|Offsets|ARRAY [0..3] OF REAL|||D200||||",
    "VAR_GLOBAL|Program|STRING(20)|||D120||||",
    "VAR_GLOBAL|Faults|WORD|||K4M100||||",
    "VAR_GLOBAL|Overload|BOOL|||D110.A||||",
    "VAR_GLOBAL|Dwell|TIMER|||T3||||",
    "VAR_GLOBAL|Scratch|DINT|||||||",
    "VAR_GLOBAL|Axis|stAxis|||D300||||",
    "VAR_GLOBAL|Clamp|BOOL|||Y8||||",
    "VAR_GLOBAL|speed|DINT|||D102||||",
    r"VAR_GLOBAL|Analog|INT|||U1\G400||||",
)
COMMENTS = export("デバイス名|コメント", "X5A|起動", "D20|速度", "R29000.0|Flag", "C2|Parts", "P1|Jump")
