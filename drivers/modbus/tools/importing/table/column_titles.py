"""The column titles that are recognised in headers, in the languages of vendors and their customers.

A word is a title normalised to lower-case letters and digits: "Register Address" is `registeraddress` and
"Größe" is `grosse`. The first word of each column is the gateway's own name for it. register-lists.md
lists them all.
"""
# ruff: noqa: RUF001 - letters and signs as they stand in tables

from __future__ import annotations

import re
import unicodedata
from typing import Final

_WORDS: Final = {
    "name": """
        name tag tagname variable point signal variablename signalname pointname registername parametername
        documentedname itemname variableengunit objectname
        label symbol datapoint measurement parameter item designation
        bezeichnung bezeichner benennung messwert messgrosse grosse datenpunkt variablenname parametername
        nom designation libelle grandeur nomdelavariable
        nombre variable senal parametro magnitud denominacion
        nome grandezza segnale denominazione descrittore
        sinal naam omschrijvingsignaal meetwaarde grootheid
        nazwa zmienna sygnal nazwaparametru nazwasygnalu
        nazev velicina navn namn nimi ad degisken
        название имя наименование параметр переменная сигнал
        名称 信号名称 寄存器名称 参数名称 变量名 变量名称 参数 信号 點位名稱 名稱
        名前 項目 項目名 信号名 データ名 이름 명칭 항목""",
    "address": """
        address at register reg modbus modbusaddress registeraddress offsetaddress addr adr modbusregister
        registernumber registerno registernr regaddress regaddr regno registeraddr registers
        startaddress startingaddress startregister protocoladdress physicaladdress pduaddress dataaddress
        start startregister holdingregister holdingregisters inputregister inputregisters modicomaddress
        wireaddress modiconaddress plcaddress memoryaddress modbusaddr baseaddress
        adresse registeradresse startadresse modbusadresse registernummer modbusregisteradresse
        registre adresseregistre adressemodbus adresseduregistre numeroderegistre numeroregistre
        direccion registro direccionmodbus direccionregistro direcciondelregistro numeroderegistro
        indirizzo registrazione indirizzomodbus indirizzoregistro numeroregistro indirizzodelregistro
        endereco enderecomodbus enderecodoregistro registrador registo
        adres registeradres modbusadres startadres
        rejestr adresrejestru adresmodbus numerrejestru
        registr adresaregistru adresa registeradress adress osoite rekisteri
        адрес регистр адресрегистра номеррегистра
        地址 寄存器地址 寄存器 起始地址 寄存器号 通讯地址 通信地址 位址 暫存器位址
        アドレス レジスタ レジスタアドレス レジスタ番号 番地 주소 레지스터 레지스터주소""",
    "type": """
        type datatype format dataformat valuetype variabletype typeofdata encoding datatypeformat
        sizeofvariable
        typ datentyp datenformat variablentyp typededonnees typededonnee typedonnees typedonnee
        formatdedonnees
        tipo tipodedato tipodedatos tipodidato tipodidati
        tipodato tipodati tipododato tipodedados tipodados formato
        gegevenstype datatyp typdanych formatdanych datovytyp tietotyyppi veritipi
        тип типданных формат
        类型 数据类型 数据格式 資料型態 型 データ型 データ形式 자료형 데이터타입 데이터형식""",
    "table": """
        table area registertype objecttype function functioncode fc modbustable registerarea regtype
        modbusfunction modbusfunctioncode functioncodes readfunction readfunctioncode fcread
        funktion funktionscode registertyp registerart tabelle bereich funktionscodes
        fonction codefonction codedefonction typederegistre typeregistre
        funcion codigodefuncion codigofuncion tipoderegistro tiporegistro
        funzione codicefunzione tipodiregistro
        funcao codigodefuncao functie functiecode registersoort
        funkcja kodfunkcji typrejestru
        функция кодфункции типрегистра
        功能码 寄存器类型 功能碼 ファンクションコード 機能コード 기능코드""",
    "unit": """
        unit units eu engunits engineeringunit engineeringunits dbusunit unitofmeasurement measurementunit
        uom siunit physicalunit
        einheit einheiten masseinheit physikalischeeinheit unite unites
        unidad unidades unidaddemedida unita unitadimisura unidade unidades eenheid jednostka jednotka enhed
        enhet yksikko birim
        единица единицы единицаизмерения ед едизм
        单位 單位 単位 단위""",
    "device": """
        device devicename
        gerat geratename appareil equipement dispositivo equipo apparaat urzadzenie
        устройство 设备 设备名称 機器 장치""",
    "slave": """
        slave slaveid unitid station deviceid stationnumber slaveaddress deviceaddress unitaddress
        modbusid serverid unitidentifier modbusslave modbusunitid nodeid
        slaveadresse gerateadresse stationsadresse gerateid teilnehmer adresseesclave esclave
        esclavo direccionesclavo
        schiavo indirizzoslave escravo
        从站 从站地址 站号 设备地址 局番 국번""",
    "host": """
        host ip ipaddress server ipadresse adresseip direccionip indirizzoip enderecoip ipadres adresip
        hostname ip地址 ipアドレス""",
    "port": "port tcpport puerto porta poort",
    "scale": """
        scale factor multiplier resolution res scalefactor scalingfactor scalingresolution accuracy
        conversionfactor coefficient multiplicator scaleunit scaleandunit
        faktor skalierung skalierungsfaktor multiplikator auflosung umrechnungsfaktor massstab
        facteur facteurdechelle echelle coefficient multiplicateur resolution echelleetunite
        escala factordeescala multiplicador resolucion
        fattore fattorediscala scala moltiplicatore risoluzione
        fator fatordeescala schaal schaalfactor factoren vermenigvuldiger
        mnoznik wspolczynnik skala rozdzielczosc meritko
        множитель коэффициент масштаб
        系数 倍率 比例 比例系数 换算系数 分辨率 精度 係数 分解能 배율 스케일""",
    "gain": """
        gain verstarkung ganancia guadagno ganho gainfactor
        增益 ゲイン 게인""",
    "divider": """
        divider divisor divisionfactor teiler diviseur divisore dzielnik deler делитель 除数 除數""",
    "decimals": """
        decimals decimalplaces decimalpoint noofdecimals numberofdecimals decimaldigits
        nachkommastellen dezimalstellen kommastellen decimales nombrededecimales decimali casasdecimais
        decimalen miejscapodziesietne 小数位 小数位数 小数点 小数点位置""",
    "exponent": "exponent poweroften scaleexponent zehnerpotenz sf exposant exponente esponente",
    "offset": "offset versatz decalage desplazamiento scostamento 偏移 偏移量 オフセット",
    "order": """
        order byteorder wordorder endian endianness byteswap wordswap swap
        bytereihenfolge wortreihenfolge ordredesoctets ordendebytes ordinebyte 字节序 字节顺序""",
    "signed": """
        signed sign signedness signedunsigned vorzeichen signe signo segno sinal znak 符号 有无符号""",
    "bit": "bit bitnumber bitno bitposition bitnr bitindex 位 ビット",
    "length": "length stringlength",
    "quantity": """
        quantity size words quantityofregisters numberofregisters noofregisters noofregs registercount
        numberofwords wordcount count len regcount registerquantity registersize datalength
        numregisters nofregisters
        registerlength bytes lengthbytes sizebytes bits datasize
        anzahl anzahlregister registeranzahl lange grosseregister worte
        nombrederegistres nombreregistres taille longueur nombredemots
        numeroderegistros cantidad cantidadderegistros longitud tamano
        numerodiregistri numeroregistri lunghezza dimensione
        comprimento tamanho quantidade numeroderegistos quantidadederegistros
        aantal aantalregisters lengte liczbarejestrow dlugosc
        длина количество количестворегистров
        数量 个数 寄存器数量 寄存器个数 长度 字节数 数据长度 個数 長さ レジスタ数 개수 길이""",
    "access": """
        access rw rdwr clientaccess writable readwrite accesstype accessright accessrights
        permission permissions writeable action mode readonly rights attribute readwriteaccess rwaccess write
        zugriff zugriffsart lesenschreiben schreibbar ls zugriffsrecht
        acces lectureecriture le droits
        acceso lecturaescritura
        accesso letturascrittura
        acesso leituraescrita toegang lezenschrijven dostep odczytzapis
        доступ чтениезапись
        读写 读写属性 访问 权限 读写类型 讀寫 アクセス 読み書き 읽기쓰기 접근""",
    "min": "min minimum low minvalue minimalwert valeurmin valormin valoreminimo 最小值 最小値",
    "max": "max maximum high maxvalue maximalwert valeurmax valormax valoremassimo 最大值 最大値",
    "description": """
        description comment desc meaning remark remarks comments note notes details explanation title
        beschreibung bemerkung bemerkungen kommentar anmerkung hinweis bedeutung
        commentaire remarque remarques descriptif
        descripcion comentario observaciones significado
        descrizione commento osservazioni significato
        descricao omschrijving opmerking opmerkingen beschrijving
        opis uwagi komentarz popis poznamka beskrivelse beskrivning kuvaus aciklama
        описание примечание комментарий
        描述 说明 备注 注释 說明 備註 説明 備考 설명 비고""",
    "scan": "scanrate",
    "scaling": "scaling",
    "raw_low": "rawlow",
    "raw_high": "rawhigh",
    "scaled_low": "scaledlow",
    "scaled_high": "scaledhigh",
    "invalid": "invalid novalue nan nanvalue invalidvalue",
}

COLUMNS: Final = {meaning: tuple(dict.fromkeys(words.split())) for meaning, words in _WORDS.items()}
"""Column meaning → the header words that denote it."""


def word_set(text: str) -> frozenset[str]:
    """Split a text into a set of words, so that long word lists can be written as text."""
    return frozenset(text.split())


IGNORED: Final = word_set(
    """no nr id index pos position lfdnr 序号 番号 end endaddress lastaddress
    respectdatatype scaleddatatype clamplow clamphigh negatevalue"""
)
"""Columns that are ignored without a remark: row numbers, ends of ranges, and extras in the exports of other
servers.
"""
FILLERS: Final = word_set(
    """modbus register the of a in for to and or value data signal tcp rtu si eng phys contiguous
    dec hex decimal hexadecimal dez dezimal decimale esadecimale hexadezimal start starting first no nr number
    der die das des du de di do da del dei la le el il van"""
)
"""Words that do not change the meaning of a title, as in "Modbus data type (IEC)"."""
_SPECIAL: Final = str.maketrans({"ß": "ss", "ø": "o", "æ": "ae", "œ": "oe", "ł": "l", "đ": "d", "ı": "i"})


def fold_text(text: str) -> str:
    """Return the text in lower case and without accents, which users often omit."""
    if text.isascii():
        return text.lower()
    decomposed = unicodedata.normalize("NFKD", text.lower().translate(_SPECIAL))
    return unicodedata.normalize(
        "NFC", "".join(character for character in decomposed if not _is_accent(character))
    )


def normalize_title(text: str) -> str:
    """Normalise a title to its lower-case letters and digits."""
    return "".join(character for character in fold_text(text) if character.isalnum())


def tokenize_title(text: str) -> list[str]:
    """Split a title into normalised words."""
    return [token for token in re.split(r"[\W_]+", fold_text(text)) if token]


def _is_accent(letter: str) -> bool:
    # Japanese and Korean characters also decompose, so remove only Latin, Greek and Cyrillic accents.
    return "\u0300" <= letter <= "\u036f"


def _meanings() -> dict[str, str]:
    meanings: dict[str, str] = {}
    for meaning, words in COLUMNS.items():
        for word in words:
            meanings.setdefault(normalize_title(word), meaning)
    return meanings


MEANINGS: Final = _meanings()
"""Header word → column meaning. If several columns list a word, the first one wins."""
