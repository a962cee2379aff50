"""Compiles the sources that a list names, each after its time. Prints the path and the bytecode of each."""

import binascii
import importlib.util
import marshal
import os
import struct
import sys


def bytecode(path: str, modified: int) -> bytes:
    """Returns the content of a .pyc file (PEP 552)."""
    with open(path, "rb") as file:
        source = file.read()
    code = compile(source, path, "exec", dont_inherit=True)
    return importlib.util.MAGIC_NUMBER + struct.pack("<III", 0, modified, len(source)) + marshal.dumps(code)


def main() -> None:
    with open(sys.argv[1], encoding="utf-8") as sources:
        for line in sources:
            modified, path = line.rstrip("\n").split(" ", 1)
            cached = importlib.util.cache_from_source(path)
            try:
                if not os.path.exists(cached):
                    print(cached, binascii.b2a_base64(bytecode(path, int(modified)), newline=False).decode())
            except (OSError, RecursionError, SyntaxError, ValueError):
                # A template, or code for another version.
                continue


main()
