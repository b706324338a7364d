"""Write the layout of all messages between nodes, and of all stored structs, to a file.

python make_formats.py formats.json

methods    number → the method's name, and the types of its request, reply and error
structs    name → its tag, and its fields with their types; a field that may be missing ends with `?`
enums      name → its values
"""

import importlib
import json
import pkgutil
import sys

import msgspec
import msgspec.inspect as kinds

import dsdb

STORED = ("Descriptor", "StoreIdentity")
"""Ends of the names of stored structs that are maps.  All structs that are arrays are stored or sent."""


class Formats:
    """The structs and enums that were found so far."""

    def __init__(self):
        self.structs, self.enums = {}, {}

    def name(self, found):
        """Return a short name of a type.  Describe the structs and enums in it."""
        match found:
            case kinds.StructType():
                return self.add(found)
            case kinds.EnumType():
                self.enums[found.cls.__name__] = [member.value for member in found.cls]
                return found.cls.__name__
            case kinds.UnionType():
                return " | ".join(sorted(self.name(each) for each in found.types))
            case kinds.DictType():
                return f"{{{self.name(found.key_type)}: {self.name(found.value_type)}}}"
            case kinds.TupleType():
                return f"({', '.join(self.name(each) for each in found.item_types)})"
            case kinds.VarTupleType() | kinds.ListType() | kinds.SetType() | kinds.FrozenSetType():
                return f"[{self.name(found.item_type)}]"
        return type(found).__name__.removesuffix("Type").lower()

    def add(self, found):
        """Describe a struct.  Return its name, with its tag if that differs, because two structs may have the same name."""
        name = found.cls.__name__ if found.tag in (None, found.cls.__name__) else f"{found.cls.__name__} {found.tag}"
        if name not in self.structs:
            fields = self.structs[name] = {}
            described = {field.encode_name: self.name(field.type) + "?" * (not field.required) for field in found.fields}
            fields.update(tag=found.tag, is_array=found.array_like, fields=described)
        return name


def descendants(parent):
    for child in parent.__subclasses__():
        yield child
        yield from descendants(child)


def main(path):
    for module in pkgutil.walk_packages(dsdb.__path__, "dsdb."):
        if module.name.split(".")[1] in ("node", "store", "sql", "flow", "coordinator", "backup", "jobs", "publishing"):
            importlib.import_module(module.name)
    from dsdb.rpc.method import Method

    formats, methods = Formats(), {}
    values = [value for name, module in sorted(sys.modules.items()) if name.startswith("dsdb.") for value in vars(module).values()]
    for method in sorted({value for value in values if isinstance(value, Method)}, key=lambda method: method.number):
        decoders = (method.decode_request, method.decode_reply, method.decode_error)
        types = [None if decode is None else formats.name(kinds.type_info(decode.__self__.type)) for decode in decoders]
        methods[method.number] = [method.name, *types]
    for struct in descendants(msgspec.Struct):
        if struct.__module__.startswith("dsdb.") and (struct.__struct_config__.array_like or struct.__name__.endswith(STORED)):
            try:
                formats.name(kinds.type_info(struct))
            except TypeError:
                continue  # no message can contain such a type
    found = {"methods": methods, "structs": dict(sorted(formats.structs.items())), "enums": dict(sorted(formats.enums.items()))}
    with open(path, "w") as file:
        json.dump(found, file, indent=1)
        file.write("\n")


if __name__ == "__main__":
    main(sys.argv[1])
