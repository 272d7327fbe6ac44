"""A simulated BACnet object, with status flags and command prioritisation (ASHRAE 135, 19.2)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from drivers.bacnet.units import NO_UNITS
from drivers.bacnet.wire.names import ErrorClass, ErrorCode, Property
from drivers.bacnet.wire.services import PropertyError, Result, WriteProperty
from drivers.bacnet.wire.values import BitString, Double, Enumerated, ObjectId, Signed, Unsigned, Value

PRIORITIES: Final = 16
_ANALOG: Final = frozenset({0, 1, 2})
_BINARY: Final = frozenset({3, 4, 5})
_MULTI_STATE: Final = frozenset({13, 14, 19})
_OUTPUTS: Final = frozenset({1, 4, 14})
_INPUTS: Final = frozenset({0, 3, 13})
_DATATYPES: Final[dict[int, type]] = {
    **dict.fromkeys(_ANALOG, float),
    **dict.fromkeys(_BINARY, Enumerated),
    **dict.fromkeys((*_MULTI_STATE, 23, 48), Unsigned),  # also accumulator and positive-integer-value
    45: Signed,  # integer-value
    46: Double,  # large-analog-value
}
_ARRAYS: Final = frozenset({Property.PRIORITY_ARRAY, Property.STATE_TEXT, Property.OBJECT_LIST})
_READ_ONLY: Final = frozenset(
    {Property.OBJECT_IDENTIFIER, Property.OBJECT_TYPE, Property.STATUS_FLAGS, Property.PRIORITY_ARRAY}
)


def _error(code: int) -> PropertyError:
    return PropertyError(ErrorClass.PROPERTY, code)


class SimulatedObject:
    """An object. `properties` holds all but the present value and the priority array.

    Outputs are always commandable. `on_change` is called when the value or the status flags change.
    """

    def __init__(
        self,
        identifier: ObjectId,
        value: Value = None,
        *,
        name: str = "",
        description: str = "",
        units: int | None = None,
        states: Sequence[str] = (),
        commandable: bool = False,
    ) -> None:
        self.identifier: Final = identifier
        self.on_change: Callable[[SimulatedObject], None] = lambda _: None
        self.is_commandable: Final = commandable or identifier.type in _OUTPUTS
        self.priorities: list[Value] = [None] * PRIORITIES  # item 0 is priority 1
        self._default = self._typed(value)
        self.properties: Final[dict[int, Value]] = {
            Property.OBJECT_IDENTIFIER: identifier,
            Property.OBJECT_NAME: name or str(identifier),
            Property.OBJECT_TYPE: Enumerated(identifier.type),
            Property.DESCRIPTION: description,
        }
        if value is not None:
            self.properties[Property.EVENT_STATE] = Enumerated(0)
            self.set_status()
        if units is not None or identifier.type in _ANALOG:
            self.properties[Property.UNITS] = Enumerated(NO_UNITS if units is None else units)
        if states and identifier.type in _BINARY:
            self.properties[Property.INACTIVE_TEXT], self.properties[Property.ACTIVE_TEXT] = states
        elif states:
            self.properties[Property.STATE_TEXT] = tuple(states)
            self.properties[Property.NUMBER_OF_STATES] = Unsigned(len(states))

    @property
    def value(self) -> Value:
        """The present value: the command with the highest priority, or else the relinquish default."""
        return next((value for value in self.priorities if value is not None), self._default)

    def set(self, value: Value) -> None:
        """Change the measured value, or the relinquish default of a commandable object."""
        before, self._default = self.value, self._typed(value)
        if self.value != before:
            self.on_change(self)

    def command(self, value: Value, priority: int) -> None:
        """Command a value as another client would. None releases the priority."""
        before, self.priorities[priority - 1] = self.value, self._typed(value)
        if self.value != before:
            self.on_change(self)

    def set_status(self, *, flags: str = "0000", reliability: int = 0) -> None:
        """Set the status. `flags` has a digit each for in-alarm, fault, overridden and out-of-service."""
        before, status = self.properties.get(Property.STATUS_FLAGS), BitString(int(flags[::-1], 2), 4)
        self.properties[Property.STATUS_FLAGS] = status
        self.properties[Property.RELIABILITY] = Enumerated(reliability)
        self.properties[Property.OUT_OF_SERVICE] = flags[3] == "1"
        if status != before:
            self.on_change(self)

    def all_properties(self) -> dict[int, Value]:
        """Return every property by its identifier."""
        computed: dict[int, Value] = {} if self._default is None else {Property.PRESENT_VALUE: self.value}
        if self.is_commandable:
            computed[Property.PRIORITY_ARRAY] = tuple(self.priorities)
            computed[Property.RELINQUISH_DEFAULT] = self._default
        return self.properties | computed

    def read(self, identifier: int, index: int | None) -> Result:
        """Return a property, an element of it, or for index 0 its length."""
        properties = self.properties if identifier in self.properties else self.all_properties()
        if identifier not in properties:
            return _error(ErrorCode.UNKNOWN_PROPERTY)
        value = properties[identifier]
        if index is None:
            return value
        if identifier not in _ARRAYS or not isinstance(value, tuple):
            return _error(ErrorCode.PROPERTY_IS_NOT_AN_ARRAY)
        if index > len(value):
            return _error(ErrorCode.INVALID_ARRAY_INDEX)
        return value[index - 1] if index else Unsigned(len(value))

    def write(self, request: WriteProperty) -> PropertyError | None:
        """Execute a write, or return why it is rejected."""
        identifier, value = request.reference.property, request.value
        current = self.read(identifier, request.reference.index)
        if isinstance(current, PropertyError):
            return current
        is_value = identifier == Property.PRESENT_VALUE
        is_measured = self.identifier.type in _INPUTS and not self.properties.get(Property.OUT_OF_SERVICE)
        if identifier in _READ_ONLY or request.reference.index is not None or (is_value and is_measured):
            return _error(ErrorCode.WRITE_ACCESS_DENIED)
        is_command = is_value and self.is_commandable
        if type(value) is not type(current) and not (is_command and value is None):
            return _error(ErrorCode.INVALID_DATA_TYPE)
        priority = PRIORITIES if request.priority is None else request.priority
        if not 1 <= priority <= PRIORITIES or (is_value and not self._is_in_range(value)):
            return _error(ErrorCode.VALUE_OUT_OF_RANGE)
        if is_command:
            self.command(value, priority)
        elif is_value or identifier == Property.RELINQUISH_DEFAULT:
            self.set(value)
        else:
            self.properties[identifier] = value
        return None

    def _is_in_range(self, value: Value) -> bool:
        if isinstance(value, int) and self.identifier.type in _MULTI_STATE:
            count = self.properties.get(Property.NUMBER_OF_STATES, value)
            return isinstance(count, int) and 1 <= value <= count
        return self.identifier.type not in _BINARY or value in {None, 0, 1}

    def _typed(self, value: Value) -> Value:
        """Give a plain number the datatype of this object's present value. Other values stay as they are."""
        datatype = _DATATYPES.get(self.identifier.type)
        if datatype and type(value) in {bool, int, float}:
            typed: Value = datatype(value)
            return typed
        return Unsigned(value) if type(value) is int else value
