"""Measures the memory that a node holds, for the RPC project's limit on space.

The limit is the same in all languages, so this counts the data and not Python's overhead: a word for each field or
item, plus the contents of strings and buffers. `sys.getsizeof` would charge some 200 bytes for a small dictionary.
"""

import gc
import io
import sys
from array import array
from enum import Enum
from types import CodeType, FunctionType, ModuleType

from tinykv.protocol.connection import Connection

WORD_BYTES = 8


def measure(node: object) -> int:
    """Returns the bytes of all objects that can be reached from the node, except those of the whole process."""
    # Imported here because it is slow to import, and only one test measures.
    from logging import Logger

    shared = (type, ModuleType, CodeType, Enum, Logger, io.TextIOWrapper, Connection)
    # A generator refers to the global variables of its module.
    seen = {id(vars(module)) for module in sys.modules.values() if isinstance(module, ModuleType)}
    pending = [node]
    total = 0
    while pending:
        value = pending.pop()
        total += WORD_BYTES
        if id(value) not in seen and not isinstance(value, shared):
            seen.add(id(value))
            total += content_bytes(value)
            pending.extend(parts(value))
    return total


def content_bytes(value: object) -> int:
    match value:
        case str():
            return len(value.encode(errors="replace"))
        case bytes() | bytearray() | array():
            return memoryview(value).nbytes
        case int():
            return max(0, value.bit_length() // 8 - WORD_BYTES)
        case io.StringIO() | io.BytesIO() if not value.closed:
            return content_bytes(value.getvalue())
    return 0


def parts(value: object) -> list[object]:
    """Returns the items and the values of the fields, without the fields' names."""
    attributes = getattr(value, "__dict__", {})
    if isinstance(value, dict):
        # The garbage collector does not report keys that are strings.
        return [*value.keys(), *value.values(), *attributes.values()]
    if isinstance(value, FunctionType):
        return [*(value.__closure__ or ()), *(value.__defaults__ or ())]
    found: list[object] = []
    for part in gc.get_referents(value):
        if part is attributes:
            found.extend(attributes.values())
        elif part is not type(value):
            found.append(part)
    return found
