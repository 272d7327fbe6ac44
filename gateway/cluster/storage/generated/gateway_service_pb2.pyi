import datetime

from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TagDescription(_message.Message):
    __slots__ = ("tag", "unit", "description", "type", "is_writable")
    TAG_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    IS_WRITABLE_FIELD_NUMBER: _ClassVar[int]
    tag: str
    unit: str
    description: str
    type: str
    is_writable: bool
    def __init__(self, tag: _Optional[str] = ..., unit: _Optional[str] = ..., description: _Optional[str] = ..., type: _Optional[str] = ..., is_writable: _Optional[bool] = ...) -> None: ...

class ListTagsRequest(_message.Message):
    __slots__ = ("match", "page_size", "page_token")
    MATCH_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    match: _containers.RepeatedScalarFieldContainer[str]
    page_size: int
    page_token: str
    def __init__(self, match: _Optional[_Iterable[str]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListTagsResponse(_message.Message):
    __slots__ = ("tags", "next_page_token")
    TAGS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    tags: _containers.RepeatedCompositeFieldContainer[TagDescription]
    next_page_token: str
    def __init__(self, tags: _Optional[_Iterable[_Union[TagDescription, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ProcessValue(_message.Message):
    __slots__ = ("truth", "integer", "unsigned_integer", "number", "text", "data", "json")
    TRUTH_FIELD_NUMBER: _ClassVar[int]
    INTEGER_FIELD_NUMBER: _ClassVar[int]
    UNSIGNED_INTEGER_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    JSON_FIELD_NUMBER: _ClassVar[int]
    truth: bool
    integer: int
    unsigned_integer: int
    number: float
    text: str
    data: bytes
    json: str
    def __init__(self, truth: _Optional[bool] = ..., integer: _Optional[int] = ..., unsigned_integer: _Optional[int] = ..., number: _Optional[float] = ..., text: _Optional[str] = ..., data: _Optional[bytes] = ..., json: _Optional[str] = ...) -> None: ...

class TagReading(_message.Message):
    __slots__ = ("tag", "value", "quality", "time")
    TAG_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    QUALITY_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    tag: str
    value: ProcessValue
    quality: str
    time: _timestamp_pb2.Timestamp
    def __init__(self, tag: _Optional[str] = ..., value: _Optional[_Union[ProcessValue, _Mapping]] = ..., quality: _Optional[str] = ..., time: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class ReadTagsRequest(_message.Message):
    __slots__ = ("tags",)
    TAGS_FIELD_NUMBER: _ClassVar[int]
    tags: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tags: _Optional[_Iterable[str]] = ...) -> None: ...

class ReadTagsResponse(_message.Message):
    __slots__ = ("readings",)
    READINGS_FIELD_NUMBER: _ClassVar[int]
    readings: _containers.RepeatedCompositeFieldContainer[TagReading]
    def __init__(self, readings: _Optional[_Iterable[_Union[TagReading, _Mapping]]] = ...) -> None: ...

class SubscribeTagsRequest(_message.Message):
    __slots__ = ("match",)
    MATCH_FIELD_NUMBER: _ClassVar[int]
    match: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, match: _Optional[_Iterable[str]] = ...) -> None: ...

class SubscribeTagsResponse(_message.Message):
    __slots__ = ("readings", "is_live")
    READINGS_FIELD_NUMBER: _ClassVar[int]
    IS_LIVE_FIELD_NUMBER: _ClassVar[int]
    readings: _containers.RepeatedCompositeFieldContainer[TagReading]
    is_live: bool
    def __init__(self, readings: _Optional[_Iterable[_Union[TagReading, _Mapping]]] = ..., is_live: _Optional[bool] = ...) -> None: ...

class ReadHistoryRequest(_message.Message):
    __slots__ = ("tags", "to", "every", "aggregate")
    TAGS_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    EVERY_FIELD_NUMBER: _ClassVar[int]
    AGGREGATE_FIELD_NUMBER: _ClassVar[int]
    tags: _containers.RepeatedScalarFieldContainer[str]
    to: _timestamp_pb2.Timestamp
    every: _duration_pb2.Duration
    aggregate: str
    def __init__(self, tags: _Optional[_Iterable[str]] = ..., to: _Optional[_Union[datetime.datetime, _timestamp_pb2.Timestamp, _Mapping]] = ..., every: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., aggregate: _Optional[str] = ..., **kwargs) -> None: ...

class ReadHistoryResponse(_message.Message):
    __slots__ = ("readings",)
    READINGS_FIELD_NUMBER: _ClassVar[int]
    readings: _containers.RepeatedCompositeFieldContainer[TagReading]
    def __init__(self, readings: _Optional[_Iterable[_Union[TagReading, _Mapping]]] = ...) -> None: ...

class CommandRequest(_message.Message):
    __slots__ = ("tag", "value", "within", "id")
    TAG_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    WITHIN_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    tag: str
    value: ProcessValue
    within: _duration_pb2.Duration
    id: str
    def __init__(self, tag: _Optional[str] = ..., value: _Optional[_Union[ProcessValue, _Mapping]] = ..., within: _Optional[_Union[datetime.timedelta, _duration_pb2.Duration, _Mapping]] = ..., id: _Optional[str] = ...) -> None: ...

class CommandResponse(_message.Message):
    __slots__ = ("id", "state", "reason")
    ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    id: str
    state: str
    reason: str
    def __init__(self, id: _Optional[str] = ..., state: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...
