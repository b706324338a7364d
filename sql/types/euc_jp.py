"""A codec for PostgreSQL's EUC_JP, which reads seven signs as other characters than Python's codec does.  Importing it registers it."""

import codecs
from typing import Any

NAME = "postgres_euc_jp"
_OF_PYTHON, _OF_POSTGRES = "\xa2\xa3\xa6\xac\u2016\u2212\u301c", "\uffe0\uffe1\uffe4\uffe2\u2225\uff0d\uff5e"
_READ, _WRITTEN = str.maketrans(_OF_PYTHON, _OF_POSTGRES), str.maketrans(_OF_POSTGRES, _OF_PYTHON)


class _Decoder(codecs.IncrementalDecoder):
    def __init__(self, errors: str = "strict") -> None:
        super().__init__(errors)
        self._decoder = codecs.getincrementaldecoder("euc_jp")(errors)

    def decode(self, input: Any, final: bool = False) -> str:
        return self._decoder.decode(input, final).translate(_READ)


def _encode(text: str, errors: str = "strict") -> tuple[bytes, int]:
    return text.translate(_WRITTEN).encode("euc_jp", errors), len(text)


def _decode(data: Any, errors: str = "strict") -> tuple[str, int]:
    return _Decoder(errors).decode(data, final=True), len(data)


codecs.register({NAME: codecs.CodecInfo(_encode, _decode, incrementaldecoder=_Decoder, name=NAME)}.get)
