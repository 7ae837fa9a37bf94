"""Checks the values that come from a solution, and converts them to JSON.

Python does not enforce annotations. These checks make a wrong value fail in the host call, where the traceback shows
who passed it. In each function, `name` is what the error calls the value.
"""

import json
from binascii import b2a_base64
from collections.abc import Sequence

_to_json = json.JSONEncoder(ensure_ascii=False).encode


def wrong_type(value: object, name: str, expected: str) -> TypeError:
    found = "None" if value is None else f"the {type(value).__name__} {value!r:.200}"
    return TypeError(f"{name} must be {expected}, but is {found}")


def number(value: object, name: str) -> str:
    # `isinstance` would accept a bool.
    if type(value) is not int:
        raise wrong_type(value, name, "an int")
    if not 0 <= value <= 0xFFFF_FFFF_FFFF_FFFF:
        raise ValueError(f"{name} must be from 0 to 2**64 - 1, but is {value}")
    return f"{value}"


def boolean(value: object, name: str) -> str:
    if not isinstance(value, bool):
        raise wrong_type(value, name, "True or False")
    return "true" if value else "false"


def binary(value: object, name: str) -> str:
    if not isinstance(value, (bytes, bytearray)):
        raise wrong_type(value, name, 'bytes, such as b"" or text.encode()')
    return f'"{b2a_base64(value, newline=False).decode()}"' if value else '""'


def text(value: object, name: str) -> str:
    if not isinstance(value, str):
        raise wrong_type(value, name, "a str")
    return _to_json(value)


def optional_text(value: object, name: str) -> str:
    return "null" if value is None else text(value, name)


def items(value: object, name: str) -> Sequence[object]:
    """Returns the items of a list, for the caller to convert."""
    if isinstance(value, list) or (isinstance(value, Sequence) and not isinstance(value, (str, bytes))):
        return value
    raise wrong_type(value, name, "a list")
