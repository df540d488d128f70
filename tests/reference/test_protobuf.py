"""Compares descriptors and verdicts with protoc and the Python library, on generated and mutated input."""

import base64
import collections
import itertools
import json
import pathlib
import random
import struct

import grpc_tools
from google.protobuf import descriptor_pb2, descriptor_pool, message, message_factory, unknown_fields
from google.protobuf.descriptor import FieldDescriptor as Field
from grpc_tools import protoc
from probe import SEED, TIMES, Probe, conclude, mutate_text

KEYS = "int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string".split()
SCALARS = KEYS + ["double", "float", "bytes", "string"]
IMPORTS = {
    "timestamp": "Timestamp",
    "duration": "Duration",
    "any": "Any",
    "struct": "Struct Value ListValue NullValue",
    "empty": "Empty",
    "field_mask": "FieldMask",
    "source_context": "SourceContext",
    "wrappers": "DoubleValue FloatValue Int64Value UInt64Value Int32Value UInt32Value BoolValue StringValue BytesValue",
}
REALS = (
    "0 -0 1.5 -2e10 0.1 1e-7 3.14159265358979 inf -inf nan -nan 1e39 16777217 0x10 .5 123456789012345678901234".split()
)
TEXTS = ['""', r'"a\n\x41\101\'"', r"""'q"' "r" """, r'"\u00e9\U0001F600\ud83d\ude00"', '"é"']
DEFAULTS = {"double": REALS, "float": REALS, "bool": ["true", "false"], "string": TEXTS, "bytes": TEXTS + [r'"\0\377"']}
EXTRA_TOKENS = (
    "optional required repeated map group oneof stream max to true false bytes float packed default reserved "
    '0 1 2 19000 536870911 536870912 2147483648 08 1e 1.5 - . ; , { } < "" "proto2" "proto3" "a\\q" // /* M0 E0'
).split()


class FileGenerator:
    def __init__(self, rng):
        self.rng, self.ids, self.extension_numbers = rng, itertools.count(), itertools.count(1000)
        self.is_proto3 = rng.random() < 0.5
        self.package = rng.choice(["", "shop", "a.b.c"])
        self.imports = rng.sample(sorted(IMPORTS), rng.choice([0, 0, 0, 2, 4]))
        self.messages = [f"M{i}" for i in range(rng.randint(1, 3))]
        self.types = self.messages + ["E0"] + [f".{self.package}.M0".replace("..", ".")]
        self.types += [f"google.protobuf.{name}" for file in self.imports for name in IMPORTS[file].split()]

    def maybe(self, chance, text):
        return text if self.rng.random() < chance else ""

    def name(self):
        return self.rng.choice(["f{}", "my_field{}", "_f{}", "camelCase{}", "a__b_{}_"]).format(next(self.ids))

    def enum(self, name):
        values = [0, *self.rng.sample([1, 2, -1, 2147483647, -2147483648], 2)]
        alias = self.maybe(0.2, f"option allow_alias = true; {name}_ALIAS = 0 [deprecated = true];")
        body = " ".join(f"{name}_V{i} = {value};" for i, value in enumerate(values))
        reserved = self.maybe(0.2, 'reserved 5, -9 to -7; reserved "OLD";')
        return f"enum {name} {{ {body} {alias} {reserved} }}"

    def field(self, number, types, depth, labels):
        rng, label = self.rng, self.rng.choice(labels)
        if not self.is_proto3 and depth < 2 and rng.random() < 0.08:
            return f"{label} group G{next(self.ids)} = {number} {{ {self.body(types, depth + 1)} }}"
        kind = rng.choice(SCALARS if rng.random() < 0.55 else types)
        options = [self.maybe(0.1, "deprecated = true")]
        if number < 1000:
            options.append(self.maybe(0.1, f'json_name = "j{next(self.ids)}"'))
        if label == "repeated" and kind in KEYS[:-1]:
            options.append(self.maybe(0.5, "packed = " + rng.choice(["true", "false"])))
        if label != "repeated" and not self.is_proto3 and kind in SCALARS + ["E0"]:
            integers = ["0", "017", "0x7fffffff"] + (["-0", "-2147483648"] if kind[0] in "is" else [])
            values = ["E0_V1"] if kind == "E0" else DEFAULTS.get(kind, integers)
            options.append(self.maybe(0.5, "default = " + rng.choice(values)))
        listed = ", ".join(filter(None, options))
        return f"{label} {kind} {self.name()} = {number} {listed and f'[{listed}]'};"

    def body(self, types, depth):
        rng, parts = self.rng, []
        numbers = rng.sample([*range(1, 20), 300, 536870911], 18)
        if depth < 2 and rng.random() < 0.4:
            name = rng.choice(["Inner", "M1", f"N{next(self.ids)}"])
            types = types + [name]
            parts.append(f"message {name} {{ {self.body(types, depth + 1)} }}")
        if rng.random() < 0.2:
            types = types + ["Kind"]
            parts.append(self.enum("Kind"))
        labels = ["", "", "optional", "repeated"] if self.is_proto3 else ["optional"] * 3 + ["repeated", "required"]
        for _ in range(rng.randint(1, 5)):
            choice = rng.random()
            if choice < 0.15:
                kinds = f"{rng.choice(KEYS)}, {rng.choice(SCALARS + types * 2)}"
                parts.append(f"map<{kinds}> {self.name()} = {numbers.pop()};")
            elif choice < 0.3:
                members = " ".join(self.field(numbers.pop(), types, depth, [""]) for _ in range(rng.randint(1, 3)))
                parts.append(f"oneof {self.name()} {{ {members} }}")
            else:
                parts.append(self.field(numbers.pop(), types, depth, labels))
        parts += [self.maybe(0.2, 'reserved 20, 30 to 40; reserved "old", "older";')]
        parts += [self.maybe(0.1, "option deprecated = true;")]
        rng.shuffle(parts)
        return "\n".join(parts)

    def file(self):
        parts = ['syntax = "proto3";' if self.is_proto3 else self.maybe(0.8, 'syntax = "proto2";')]
        parts += [f"package {self.package};" if self.package else ""]
        parts += [f'import "google/protobuf/{name}.proto";' for name in self.imports]
        parts += [self.maybe(0.3, 'option go_package = "x/y"; option optimize_for = SPEED; option java_package = "j";')]
        ranges = "" if self.is_proto3 else "extensions 1000 to 1999;"
        parts += [f"message {name} {{ {self.body(self.types, 0)} {ranges} }}" for name in self.messages]
        if not self.is_proto3:
            extension = self.field(next(self.extension_numbers), self.types, 1, ["optional", "repeated"])
            parts.append(self.maybe(0.4, f"extend M0 {{ {extension} }}"))
        service = (
            "service S { option deprecated = true; rpc A(M0) returns (stream M0); rpc B(stream M0) returns (M0) {} "
            "rpc C(M0) returns (M0) { option idempotency_level = IDEMPOTENT; } }"
        )
        return "\n".join([*parts, self.enum("E0"), self.maybe(0.2, service)])


def run_protoc(directory, text, *flags):
    """Returns the serialized descriptor set, or None if protoc refuses the file."""
    (directory / "test_1.proto").write_text(text)
    includes = pathlib.Path(grpc_tools.__file__).parent / "_proto"
    out = directory / "out"
    status = protoc.main(["protoc", f"-I{directory}", f"-I{includes}", f"-o{out}", *flags, "test_1.proto"])
    return None if status else out.read_bytes()


def open_enums(declared):
    """Thebes, like the Go library, accepts any number in a field of an enum type."""
    for field in [*declared.field, *declared.extension]:
        if field.type == field.TYPE_ENUM:
            field.type = field.TYPE_INT32
            field.ClearField("type_name")
            field.ClearField("default_value")


def keep_everything(declared):
    """Without oneofs and maps, the library discards no earlier value."""
    open_enums(declared)
    declared.ClearField("oneof_decl")
    declared.ClearField("options")
    for field in declared.field:
        field.ClearField("oneof_index")
        field.ClearField("proto3_optional")


def first_message(serialized, change=lambda declared: None):
    """Loads a descriptor set into an empty pool, as the Python SDK of Memphis does."""
    pool, files = descriptor_pool.DescriptorPool(), descriptor_pb2.FileDescriptorSet.FromString(serialized).file
    for file in files:
        messages = list(file.message_type)
        for declared in messages:
            change(declared)
            messages += declared.nested_type
        pool.Add(file)
    name = f"{files[-1].package}.{files[-1].message_type[0].name}".lstrip(".")
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def wire_of(field):
    if field.type in (Field.TYPE_DOUBLE, Field.TYPE_FIXED64, Field.TYPE_SFIXED64):
        return 1
    if field.type in (Field.TYPE_FLOAT, Field.TYPE_FIXED32, Field.TYPE_SFIXED32):
        return 5
    return {Field.TYPE_STRING: 2, Field.TYPE_BYTES: 2, Field.TYPE_MESSAGE: 2, Field.TYPE_GROUP: 3}.get(field.type, 0)


def encode_value(rng, field, depth):
    if field.message_type:
        return encode_message(rng, field.message_type, depth + 1)
    if field.enum_type:
        return varint(rng.choice(field.enum_type.values).number % 2**64)
    if wire_of(field) == 2:
        return rng.choices([b"", b"text", "é€😀".encode(), b"\xff", b"\xed\xa0\x80"], [9, 9, 9, 1, 1])[0]
    return {0: varint(rng.getrandbits(rng.choice([1, 14, 64]))), 1: rng.randbytes(8), 5: struct.pack("<f", 1)}[
        wire_of(field)
    ]


def fields_of(descriptor):
    return list(descriptor.fields) + list(descriptor.file.pool.FindAllExtensions(descriptor))


def encode_message(rng, descriptor, depth=0):
    """Writes the wire format directly, so that fields can repeat, be missing or come in any order."""
    parts = [varint(77 << 3) + b"\x01"] if rng.random() < 0.1 and not descriptor.GetOptions().map_entry else []
    for field in fields_of(descriptor) if depth < 4 else []:
        counts = [0] + [1] * 12 + [2] if field.is_required else [0] * (1 + 2 * depth) + [1, 1, 2]
        for _ in range(rng.choice(counts)):
            wire, value = wire_of(field), encode_value(rng, field, depth)
            if field.is_repeated and wire in (0, 1, 5) and rng.random() < 0.5:
                wire, value = 2, value * rng.randint(0, 3)
            end = varint(field.number << 3 | 4) if wire == 3 else b""
            parts.append(varint(field.number << 3 | wire) + (varint(len(value)) if wire == 2 else b"") + value + end)
    rng.shuffle(parts)
    return b"".join(parts)


def mutate_bytes(rng, data):
    at = rng.randrange(len(data) + 1)
    flipped = bytes(byte ^ 1 << rng.randrange(8) for byte in data[at : at + 1])
    middle = rng.choice([b"", flipped, flipped, rng.randbytes(1), rng.randbytes(2)])
    return data[:at] + middle + (data[at + 1 :] if rng.random() < 0.9 else b"")


def parse(message_class, data):
    """Returns the message, or None if the library refuses it."""
    try:
        parsed = message_class.FromString(data)
        return parsed if parsed.IsInitialized() else None
    except message.DecodeError:
        return None


def messages_in(parsed):
    yield parsed
    for field, value in parsed.ListFields():
        if field.message_type:
            for child in value if field.is_repeated else [value]:
                yield from messages_in(child)


def has_mistyped_field(parsed):
    """The library keeps a known field of the wrong wire type as an unknown field."""
    known = {field.number for field in fields_of(parsed.DESCRIPTOR)}
    return any(unknown.field_number in known for unknown in unknown_fields.UnknownFieldSet(parsed))


def has_discarded_entry(parsed):
    """The library checks no required fields in a map entry that a later one replaces, or that has unknown fields."""
    for field, entries in parsed.ListFields():
        if field.message_type and field.message_type.name.endswith("Entry"):
            if len({entry.key for entry in entries}) < len(entries):
                return True
            if any(len(unknown_fields.UnknownFieldSet(entry)) for entry in entries):
                return True
    return False


def test_files_get_the_verdict_and_the_descriptor_of_protoc(tmp_path):
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(300 * TIMES)):
            original = FileGenerator(rng).file()
            for text in [original] + [mutate_text(rng, original, EXTRA_TOKENS) for _ in range(9)]:
                expected = run_protoc(tmp_path, text)
                file = expected and descriptor_pb2.FileDescriptorSet.FromString(expected).file[0]
                is_ok, reply = probe.ask(b"P", text.encode())
                if is_ok != bool(file and file.message_type):
                    differences.append((reply if not is_ok else "accepted", text))
                elif is_ok and not file.dependency and reply != expected:
                    differences.append(("descriptor", text))
                counts["refused" if not is_ok else "with imports" if file and file.dependency else "same bytes"] += 1
    conclude(counts, differences)
    assert min(counts.values()) > 100 * TIMES


def test_documents_get_the_verdict_of_the_library(tmp_path):
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(300 * TIMES)):
            text = FileGenerator(rng).file()
            is_ok, descriptor = probe.ask(b"P", text.encode())
            assert is_ok, (descriptor, text)
            expected = run_protoc(tmp_path, text, "--include_imports")
            reference, ours = first_message(expected), first_message(descriptor)
            with_open_enums, complete = first_message(expected, open_enums), first_message(expected, keep_everything)
            for _ in range(20):
                original = encode_message(rng, reference.DESCRIPTOR)
                for data in [original] + [mutate_bytes(rng, original) for _ in range(4)]:
                    parsed, (is_valid, reason) = parse(reference, data), probe.ask(b"V", data)
                    if data is original and parsed is not None:
                        assert parse(ours, data) is not None, (text, data)
                    if is_valid == (parsed is not None):
                        counts["valid" if is_valid else "invalid"] += 1
                        continue
                    parts = [] if is_valid else list(messages_in(complete.FromString(data)))
                    if is_valid and parse(with_open_enums, data) is not None:
                        counts["unlisted enum value"] += 1
                    elif b"wire type" in reason and any(map(has_mistyped_field, parts)):
                        counts["wire type"] += 1
                    elif b"/value/" in reason and b"required" in reason and any(map(has_discarded_entry, parts)):
                        counts["discarded map entry"] += 1
                    else:
                        differences.append((reason, data.hex(), text))
    conclude(counts, differences)
    assert min(counts["valid"], counts["invalid"]) > 3000 * TIMES


def is_same_value(field, ours, theirs):
    if field.message_type:
        return is_same_message(ours, theirs)
    if field.enum_type:
        return field.enum_type.values_by_name[ours].number == theirs
    if field.type == Field.TYPE_BYTES:
        return base64.b64decode(ours) == theirs
    if field.type == Field.TYPE_STRING:
        return ours == theirs
    if field.type in (Field.TYPE_FLOAT, Field.TYPE_DOUBLE):
        form = "<f" if field.type == Field.TYPE_FLOAT else "<d"
        return theirs != theirs if ours == "NaN" else struct.pack(form, float(ours)) == struct.pack(form, theirs)
    is_long = field.cpp_type in (Field.CPPTYPE_INT64, Field.CPPTYPE_UINT64)
    return ours == (str(theirs) if is_long else theirs) and isinstance(ours, bool) == isinstance(theirs, bool)


def is_same_map(entry, ours, theirs):
    keys = {json.dumps(key) if isinstance(key, int) else key: key for key in theirs}
    return ours.keys() == keys.keys() and all(
        is_same_value(entry.fields_by_name["value"], ours[text], theirs[key]) for text, key in keys.items()
    )


def is_same_message(ours, parsed):
    """Thebes also prints a default value or an empty list that is on the wire."""
    fields = {field.full_name if field.is_extension else field.name: field for field in fields_of(parsed.DESCRIPTOR)}
    present = {field for field, _ in parsed.ListFields()}
    for name, field in fields.items():
        if name not in ours or (field.has_presence and field not in present):
            if name in ours or field in present:
                return False
            continue
        theirs = parsed.Extensions[field] if field.is_extension else getattr(parsed, name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            is_same = is_same_map(field.message_type, ours[name], theirs)
        elif field.is_repeated:
            is_same = len(ours[name]) == len(theirs) and all(map(is_same_value, [field] * len(theirs), ours[name], theirs))
        else:
            is_same = is_same_value(field, ours[name], theirs)
        if not is_same:
            return False
    return ours.keys() <= fields.keys()


def test_documents_are_decoded_as_by_the_library(tmp_path):
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(300 * TIMES)):
            text = FileGenerator(rng).file()
            assert probe.ask(b"P", text.encode())[0]
            reference = first_message(run_protoc(tmp_path, text, "--include_imports"))
            for _ in range(20):
                data = encode_message(rng, reference.DESCRIPTOR)
                parsed, (is_ok, decoded) = parse(reference, data), probe.ask(b"D", data)
                assert is_ok == probe.ask(b"V", data)[0]
                if not is_ok or parsed is None or b"\\ufffd" in decoded:
                    counts["not compared"] += 1
                elif is_same_message(json.loads(decoded), parsed):
                    counts["same"] += 1
                else:
                    differences.append((decoded, data.hex(), text))
    conclude(counts, differences)
    assert counts["same"] > 2000 * TIMES
