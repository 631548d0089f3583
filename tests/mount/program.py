"""Runs one line of Python per line of input and prints its outcome: the value, `ok`, or the name of the errno."""

import errno
import importlib
import os
import sys
from pathlib import Path

scope = {name: importlib.import_module(name) for name in ["fcntl", "mmap", "os"]}
for module in [os, scope["fcntl"]]:
    scope.update({name: value for name, value in vars(module).items() if name.isupper()})
scope["Path"] = Path

for line in sys.stdin:
    try:
        code = compile(line, "line", "eval")
    except SyntaxError:
        code = compile(line, "line", "exec")
    try:
        value = eval(code, scope)
    except OSError as error:
        value = errno.errorcode[error.errno]
    print("ok" if value is None else value, flush=True)
