"""The types that only the signatures of functions have: void, trigger, cstring and the polymorphic ones."""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.sql_type import TEXT, Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types


class _Pseudo(TypeDefinition):
    is_pseudo = True

    def parse(self, text: str, type_: SqlType) -> str:
        raise FeatureNotSupportedError(f"cannot accept a value of type {self.sql_name}")


class _Polymorphic(_Pseudo):
    is_generic = True


class _Void(_Pseudo):
    """Its one value is the empty text.  Released versions had TEXT in its place, so it converts to that, also in a view's column."""

    column_type = TEXT

    def parse(self, text: str, type_: SqlType) -> str:
        return ""


class _CString(_Pseudo):
    """A text for an input function.  These functions take TEXT, as in released versions, so it converts to that."""

    def parse(self, text: str, type_: SqlType) -> str:
        return text


define_types(
    _CString(TypeName.CSTRING, "cstring", "cstring 2275 1263 -2 P f c p 0 2292 2293 2500 2501"),
    _Void(TypeName.VOID, "void", "void 2278 0 4 P f i p 0 2298 2299 3120 3121"),
    _Pseudo(TypeName.TRIGGER, "trigger", "trigger 2279 0 4 P f i p 0 2300 2301 0 0"),
    _Polymorphic(TypeName.ANYELEMENT, "anyelement", "anyelement 2283 0 4 P f i p 0 2312 2313 0 0"),
    _Polymorphic(TypeName.ANYARRAY, "anyarray", "anyarray 2277 0 -1 P f d x 0 2296 2297 2502 2503"),
    _Polymorphic(TypeName.ANYNONARRAY, "anynonarray", "anynonarray 2776 0 4 P f i p 0 2777 2778 0 0"),
    _Polymorphic(TypeName.ANYENUM, "anyenum", "anyenum 3500 0 4 P f i p 0 3504 3505 0 0"),
    _Polymorphic(TypeName.ANYCOMPATIBLE, "anycompatible", "anycompatible 5077 0 4 P f i p 0 5086 5087 0 0"),
    _Polymorphic(TypeName.ANYCOMPATIBLEARRAY, "anycompatiblearray", "anycompatiblearray 5078 0 -1 P f d x 0 5088 5089 5090 5091"),
    _Polymorphic(TypeName.ANYCOMPATIBLENONARRAY, "anycompatiblenonarray", "anycompatiblenonarray 5079 0 4 P f i p 0 5092 5093 0 0"),
    _Polymorphic(TypeName.ANYRANGE, "anyrange", "anyrange 3831 0 -1 P f d x 0 3832 3833 0 0"),
    _Polymorphic(TypeName.ANYMULTIRANGE, "anymultirange", "anymultirange 4537 0 -1 P f d x 0 4229 4230 0 0"),
    _Polymorphic(TypeName.ANYCOMPATIBLERANGE, "anycompatiblerange", "anycompatiblerange 5080 0 -1 P f d x 0 5094 5095 0 0"),
    _Polymorphic(TypeName.ANYCOMPATIBLEMULTIRANGE, "anycompatiblemultirange", "anycompatiblemultirange 4538 0 -1 P f d x 0 4226 4227 0 0"),
)
define_casts(Cast(TypeName.VOID, TypeName.TEXT, CastContext.IMPLICIT), Cast(TypeName.CSTRING, TypeName.TEXT, CastContext.IMPLICIT))
