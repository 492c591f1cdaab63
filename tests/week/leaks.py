"""Searches bytes for values: as they are, in base64, hex or a JSON array, and inside gzip and zstd at any offset."""

import base64
import contextlib
import gzip
import re
import subprocess
import zlib
from collections.abc import Iterator

NESTING_MAX = 2


def spellings(value: bytes) -> list[bytes]:
    found = [value, value.hex().encode(), value.hex().upper().encode(), ",".join(map(str, value)).encode()]
    for skipped in range(3):
        # Within a longer text, one of these is aligned. Its last group depends on what follows.
        found += [encode(value[skipped:])[:-4] for encode in (base64.b64encode, base64.urlsafe_b64encode)]
    return list(set(found))


def zstd(option: str, data: bytes | memoryview) -> bytes:
    # It fails at whatever follows the last frame, after it has written the frames.
    return subprocess.run(["zstd", option, "--stdout"], input=data, capture_output=True, check=False).stdout


def unpacked(data: bytes) -> Iterator[bytes]:
    view = memoryview(data)
    for magic in re.finditer(re.escape(b"\x28\xb5\x2f\xfd"), data):
        yield zstd("--decompress", view[magic.start() :])
    for magic in re.finditer(b"\x1f\x8b\x08", data):
        stream, parts = zlib.decompressobj(wbits=31), []
        with contextlib.suppress(zlib.error):
            for start in range(magic.start(), len(data), 65536):
                parts.append(stream.decompress(view[start : start + 65536]))
                if stream.eof:
                    break
        yield b"".join(parts)


def search(data: bytes, values: list[str], depth: int = NESTING_MAX) -> set[str]:
    """Returns the values that occur."""
    found = {value for value in values if any(spelling in data for spelling in spellings(value.encode()))}
    return found.union(*(search(inner, values, depth - 1) for inner in (unpacked(data) if depth else ())))


def check_search(value: str) -> None:
    """Fails unless the search finds a value in each form."""
    for prefix in ("A=", "AB=", "ABC="):
        text = f"{prefix}{value};".encode()
        for form in (text, base64.b64encode(text), text.hex().encode(), str(list(text)).replace(" ", "").encode()):
            # The repeated halves keep a compressor from storing the value literally.
            half = len(form) // 2
            plain = (form[:half] + b"|") * 9 + (form[half:] + b"|") * 9 + form
            for packed in (plain, gzip.compress(plain), zstd("-3", plain), zstd("-3", gzip.compress(plain))):
                assert search(b"head" + packed + b"tail", [value, value[::-1]]) == {value}, packed
