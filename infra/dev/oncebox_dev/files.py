"""Reads the user's text files."""

from pathlib import Path

from yaml.reader import Reader, ReaderError


class NotText(RuntimeError):
    pass


class _Decoder(Reader):  # type: ignore[misc, unused-ignore]
    """PyYAML's decoder, which reads UTF-8, and UTF-16 with the byte order mark that Windows PowerShell writes."""

    def check_printable(self, data: str) -> None:
        """Accepts every character, because not every file is YAML."""


def decode(content: bytes, name: Path | str) -> str:
    try:
        text: str = _Decoder(content).prefix(len(content))
    except ReaderError as error:
        line = content[: error.position].count(b"\n") + 1
        raise NotText(f"{name}:{line}: this line is not in UTF-8; save the file as UTF-8") from error
    return text.removeprefix("\ufeff").removesuffix("\0")  # the decoder keeps the mark, and ends the text with a zero


def read_text(file: Path) -> str:
    return decode(file.read_bytes(), file)
