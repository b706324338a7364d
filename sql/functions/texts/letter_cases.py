"""lower(), upper() and their like for texts with a collation of ICU, whose locale decides: in Turkish, the lower case of I has no dot."""

from functools import partial

from dsdb.sql.functions.registry import define
from dsdb.sql.types.collation import in_case

IN_LOCALE = {"lower": "LOWER_IN", "upper": "UPPER_IN", "initcap": "INITCAP_IN", "casefold": "CASEFOLD_IN"}
"""The names of the functions that also take the locale.  Users cannot call them, because function names are folded to lower case."""

for _name, _method in (("lower", "toLower"), ("upper", "toUpper"), ("initcap", "toTitle")):
    define(f"{IN_LOCALE[_name]}(text, text) -> text", engine="{udf}", evaluate=partial(in_case, _method))

_TURKIC = str.maketrans({"I": "\u0131", "\u0130": "i"})


def _folded(text: str, locale: str) -> str:
    return (text.translate(_TURKIC) if locale[:2] in ("tr", "az") else text).casefold()


define("CASEFOLD_IN(text, text) -> text", engine="{udf}", evaluate=_folded)
