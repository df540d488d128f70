"""Compares verdicts with fastavro, and compatibility with Apache's library, on generated and mutated input."""

import base64
import collections
import io
import json
import math
import random
import re

import avro.compatibility
import avro.errors
import avro.schema
import fastavro
from probe import SEED, TIMES, Probe, conclude

INTEGERS = [0, 1, -1, 63, -65, 2**31 - 1, -(2**31)]
VALUES = {
    "null": [None],
    "boolean": [True, False],
    "int": INTEGERS,
    "long": INTEGERS + [2**31, 2**63 - 1, -(2**63)],
    "float": [0.5, -3.25],
    "double": [-1.5e-300, 0.1],
    "string": ["", "A", "é😀", "x" * 70],
    "bytes": [b"", b"\xff\0"],
}
# fastavro has no such checks and limits. It reads on, possibly through 2^62 nulls, so it is not asked.
# The last reason is that of data which is also JSON text, such as b"2"; it may hide one of the others.
STRICTER = re.compile(
    rb"neither 0 nor 1|more than \d+ (bits|values|levels)|has no \w+ -|is negative|block announces|expected n.T0, found"
)


class Generator:
    """Makes one schema, and values for it. Without `has_bytes` all values can be written as JSON."""

    def __init__(self, rng, has_bytes=True):
        self.rng, self.has_bytes, self.named = rng, has_bytes, {}
        self.schema = self.define("record", 0)

    def define(self, kind, depth):
        rng, name = self.rng, f"n.T{len(self.named)}"
        schema = self.named[name] = {"type": kind, "name": name}
        if kind == "fixed":
            schema["size"] = rng.randint(1, 4)
        elif kind == "enum":
            schema["symbols"] = rng.sample("ABCD", rng.randint(1, 4))
        else:
            schema["fields"] = [{"name": n, "type": self.type(depth + 1)} for n in "abcd"[: rng.randint(1, 4)]]
        return schema

    def type(self, depth, allows_union=True):
        rng = self.rng
        kinds = list(VALUES) + ["enum", "fixed"] + (["array", "map", "record", "union"] * 2 if depth < 4 else [])
        excluded = ([] if self.has_bytes else ["bytes", "fixed"]) + ([] if allows_union else ["union"])
        kind = rng.choice([kind for kind in kinds if kind not in excluded])
        if kind in ("array", "map"):
            return {"type": kind, "items" if kind == "array" else "values": self.type(depth + 1)}
        if kind == "union":
            first = ["null", rng.choice(list(self.named))] if rng.random() < 0.5 else []
            branches = {name: name for name in first}
            for branch in [self.type(depth + 1, False) for _ in range(rng.randint(1, 3))]:
                key = branch if isinstance(branch, str) else branch.get("name", branch["type"])
                branches.setdefault(key, branch)
            return list(branches.values())
        return kind if kind in VALUES else self.define(kind, depth)

    def value(self, schema, depth=0):
        rng = self.rng
        if isinstance(schema, list):
            return self.value(schema[0] if depth > 4 else rng.choice(schema), depth)
        if isinstance(schema, str):
            return rng.choice(VALUES[schema]) if schema in VALUES else self.value(self.named[schema], depth)
        kind, count = schema["type"], rng.randint(0, 3)
        if kind == "array":
            return [self.value(schema["items"], depth + 1) for _ in range(count)]
        if kind == "map":
            return {f"k{i}": self.value(schema["values"], depth + 1) for i in range(count)}
        if kind == "record":
            return {field["name"]: self.value(field["type"], depth + 1) for field in schema["fields"]}
        return rng.choice(schema["symbols"]) if kind == "enum" else rng.randbytes(schema["size"])


def generate(rng, probe, has_bytes=True):
    """Returns a generator whose schema fastavro accepts and the probe has compiled, and fastavro's schema."""
    while True:
        generator = Generator(rng, has_bytes)
        is_ok, reason = probe.ask(b"A", json.dumps(generator.schema).encode())
        try:
            parsed = fastavro.parse_schema(generator.schema)
        except fastavro.schema.UnknownType:  # its definition was in a branch that a union dropped
            assert b"unknown type" in reason
            continue
        assert is_ok, (reason, generator.schema)
        return generator, parsed


def mutate_bytes(rng, data):
    at, byte = rng.randint(0, len(data)), bytes([rng.choice([0, 1, 2, 3, 0x80, 0xFF, rng.randrange(256)])])
    return data[:at] + rng.choice([b"", data[at + 1 :], byte + data[at:]] + [byte + data[at + 1 :]] * 3)


def mutate_value(rng, value):
    if isinstance(value, (dict, list)) and value and rng.random() < 0.9:
        value = value.copy()
        key = rng.choice(list(value) if isinstance(value, dict) else range(len(value)))
        if rng.random() < 0.2:
            del value[key]
        else:
            value[key] = mutate_value(rng, value[key])
        return value
    return rng.choice([None, True, 1, 2**31, 2**63, 0.5, "A", "x", [], [1], {"k": 1, "l": 2}])


def is_readable(schema, data):
    stream = io.BytesIO(data)
    try:
        fastavro.schemaless_reader(stream, schema)
    except (EOFError, IndexError, ValueError, OverflowError, MemoryError):
        return False
    return stream.tell() == len(data)


def test_binary_data_gets_the_verdict_of_fastavro():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(500 * TIMES)):
            generator, parsed = generate(rng, probe)
            for _ in range(10):
                stream = io.BytesIO()
                fastavro.schemaless_writer(stream, parsed, generator.value(generator.schema))
                assert probe.ask(b"V", stream.getvalue())[0], (generator.schema, stream.getvalue())
                counts["written"] += 1
                for data in [mutate_bytes(rng, stream.getvalue()) for _ in range(5)]:
                    is_valid, reason = probe.ask(b"V", data)
                    if STRICTER.search(reason):
                        counts["not compared"] += 1
                    elif is_valid == is_readable(parsed, data):
                        counts["valid" if is_valid else "invalid"] += 1
                    else:
                        differences.append((reason, data.hex(), generator.schema))
    conclude(counts, differences)
    assert min(counts["valid"], counts["invalid"]) > 2000 * TIMES


def is_near(ours, theirs):
    """The library widens a float to a double, and so has more digits."""
    if isinstance(theirs, dict):
        return list(ours) == list(theirs) and all(is_near(ours[key], theirs[key]) for key in theirs)
    if isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(is_near, ours, theirs))
    return math.isclose(ours, theirs, rel_tol=1e-7) if isinstance(theirs, float) else ours == theirs


def test_binary_data_is_decoded_as_by_fastavro():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(500 * TIMES)):
            generator, parsed = generate(rng, probe)
            for _ in range(10):
                stream = io.BytesIO()
                fastavro.schemaless_writer(stream, parsed, generator.value(generator.schema))
                is_ok, text = probe.ask(b"D", stream.getvalue())
                assert is_ok, (text, generator.schema)
                value = fastavro.schemaless_reader(io.BytesIO(stream.getvalue()), parsed)
                expected = json.dumps(value, default=lambda data: base64.b64encode(data).decode())
                if not is_near(json.loads(text), json.loads(expected)):
                    differences.append((text, expected))
                counts["decoded"] += 1
    conclude(counts, differences)


def test_json_gets_the_verdict_of_the_python_sdk():
    """memphis-py sends a dictionary as JSON text if fastavro.validate accepts it."""
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(500 * TIMES)):
            generator, parsed = generate(rng, probe, has_bytes=False)
            for _ in range(10):
                original = generator.value(generator.schema)
                for value in [original] + [mutate_value(rng, original) for _ in range(3)]:
                    text = json.dumps(value).encode()
                    is_valid, reason = probe.ask(b"V", text)
                    if is_valid == fastavro.validate(value, parsed, raise_errors=False):
                        counts["valid" if is_valid else "invalid"] += 1
                    elif is_valid and is_readable(parsed, text):
                        counts["also binary"] += 1
                    else:
                        differences.append((reason, text, generator.schema))
    conclude(counts, differences)
    assert min(counts["valid"], counts["invalid"]) > 2000 * TIMES


def mutate_schema(rng, text):
    edits = [(f'"{old}"', f'"{new}"') for old in VALUES for new in VALUES]
    edits += [(f'"type": "{old}"', f'"type": ["{old}", "null"]') for old in VALUES]
    edits += [('"name": "a"', '"name": "z"'), ('"name": "b"', '"name": "y", "aliases": ["b"]')] * 4
    edits += [('"fields": [', '"fields": [{"name": "x", "type": "int", "default": 0}, ')] * 4
    edits += [('"A"', '"E"'), ('"symbols": [', '"default": "F", "symbols": ["F", '), ('"size": ', '"size": 1')] * 4
    edits += [('"n.T1"', '"n.U"')] * 4
    old, new = rng.choice([edit for edit in edits if edit[0] in text])
    at = rng.choice([match.start() for match in re.finditer(re.escape(old), text)])
    return text[:at] + new + text[at + len(old) :]


def test_compatibility_gets_the_verdict_of_apache_avro():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(3000 * TIMES)):
            texts = [json.dumps(generate(rng, probe)[0].schema)]
            texts.append(mutate_schema(rng, mutate_schema(rng, texts[0])))
            rng.shuffle(texts)
            if any(b"invalid default" in probe.ask(b"A", text.encode())[1] for text in texts):
                continue  # the library does not check defaults
            try:
                writer, reader = (avro.schema.parse(text) for text in texts)
            except avro.errors.AvroException:
                assert not all(probe.ask(b"A", text.encode())[0] for text in texts), texts
                counts["malformed"] += 1
                continue
            is_compatible, reason = probe.compare(b"A", *(text.encode() for text in texts))
            result = avro.compatibility.ReaderWriterCompatibilityChecker().get_compatibility(reader, writer)
            if is_compatible == (result.compatibility is avro.compatibility.SchemaCompatibilityType.compatible):
                counts["compatible" if is_compatible else "incompatible"] += 1
            else:
                differences.append((reason, result.messages, *texts))
    conclude(counts, differences)
    assert min(counts["compatible"], counts["incompatible"]) > 250 * TIMES
