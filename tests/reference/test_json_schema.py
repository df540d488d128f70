"""Compares verdicts with the library jsonschema, and searches for documents that refute a proof of compatibility."""

import collections
import json
import random

import jsonschema
import pytest
from probe import SEED, TIMES, Probe, conclude

SCALARS = [None, True, 0, 1, 2, 3, 1.5, "", "a", "b", "ab", "é"]
NAMES = ["a", "b", "ab"]
PATTERNS = ["^a", "b$", "^.$"]
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
BOUNDS = "minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength minItems maxItems".split()
BOUNDS += ["minProperties", "maxProperties", "minContains", "maxContains"]
INSIDE = "items additionalItems contains additionalProperties propertyNames".split()
INSIDE += ["unevaluatedItems", "unevaluatedProperties"]
DRAFTS = ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"]


def make_value(rng, depth=2):
    choice = rng.random() if depth else 0
    if choice < 0.4:
        return rng.choice(SCALARS)
    if choice < 0.65:
        return [make_value(rng, depth - 1) for _ in range(rng.randint(0, 3))]
    return {name: make_value(rng, depth - 1) for name in rng.sample(NAMES, rng.randint(0, 3))}


def make_keyword(rng, depth, is_inside):
    """`is_inside`: the subschema applies to an item or a property, so it may refer to the root."""

    def some(items):
        return rng.sample(items, rng.randint(1, 2))

    def here():
        return make_schema(rng, depth - 1, is_inside)

    def inside():
        return make_schema(rng, depth - 1, True)

    makers = [
        lambda: {"type": some(TYPES)},
        lambda: {"type": rng.choice(TYPES)},
        lambda: {rng.choice(BOUNDS): rng.randint(0, 2)},
        lambda: {rng.choice(BOUNDS): rng.randint(0, 2)},
        lambda: {"const": rng.choice(SCALARS)},
        lambda: {"enum": some(SCALARS) + [make_value(rng, 1)]},
        lambda: rng.choice([{"multipleOf": rng.choice([0.5, 1, 2])}, {"uniqueItems": True}]),
        lambda: {"pattern": rng.choice(PATTERNS)},
        lambda: {"required": some(NAMES)},
        lambda: {"dependentRequired": {rng.choice(NAMES): some(NAMES)}},
        lambda: {"$ref": "#"} if is_inside else {},
    ]
    nested = [
        lambda: {rng.choice(INSIDE): inside()},
        lambda: {rng.choice(INSIDE): inside()},
        lambda: {"prefixItems": [inside() for _ in some(NAMES)]},
        lambda: {"properties": {name: inside() for name in some(NAMES)}},
        lambda: {"patternProperties": {pattern: inside() for pattern in some(PATTERNS)}},
        lambda: {"dependentSchemas": {rng.choice(NAMES): here()}},
        lambda: {rng.choice(["allOf", "anyOf", "oneOf"]): [here() for _ in range(rng.randint(1, 3))]},
        lambda: {rng.choice(["allOf", "anyOf", "oneOf"]): [here(), here()]},
        lambda: {"not": here()},
        lambda: {"if": here()} | {name: here() for name in some(["then", "else"])},
    ]
    return rng.choice(nested if depth > 0 and rng.random() < 0.7 else makers)()


def make_schema(rng, depth, is_inside=False):
    if rng.random() < 0.15:
        return rng.random() < 0.4
    return {key: value for _ in range(rng.randint(1, 3)) for key, value in make_keyword(rng, depth, is_inside).items()}


def mutate_schema(rng, schema):
    """Adds, replaces or removes one keyword of one subschema."""
    if isinstance(schema, bool):
        return make_schema(rng, 1)
    schema, key = dict(schema), rng.choice(list(schema) or [None])
    if key is None or rng.random() < 0.25:
        return schema | make_keyword(rng, 1, False)
    value = schema.pop(key)
    if rng.random() < 0.2:
        return schema
    if key in INSIDE + ["not", "if", "then", "else"]:
        schema[key] = mutate_schema(rng, value)
    elif key in ("allOf", "anyOf", "oneOf", "prefixItems", "properties", "patternProperties", "dependentSchemas"):
        at = rng.choice(list(value) if isinstance(value, dict) else range(len(value)))
        schema[key] = value.copy()
        schema[key][at] = mutate_schema(rng, value[at])
    elif key in BOUNDS:
        schema[key] = rng.randint(0, 2)
    return schema


def encode(value):
    return json.dumps(value).encode()


@pytest.mark.parametrize("draft", DRAFTS)
def test_documents_get_the_verdict_of_the_library(draft):
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(1500 * TIMES)):
            schema = {"$schema": draft} | make_keyword(rng, 3, False) | make_keyword(rng, 2, False)
            assert probe.ask(b"J", encode(schema))[0], schema
            reference = jsonschema.validators.validator_for(schema)(schema)
            for value in [make_value(rng) for _ in range(12)]:
                is_valid, reason = probe.ask(b"V", encode(value))
                counts["valid" if is_valid else "invalid"] += 1
                if is_valid != reference.is_valid(value):
                    differences.append((reason, encode(value), encode(schema)))
    conclude(counts, differences)
    assert min(counts.values()) > 3000 * TIMES


def test_compatible_version_accepts_the_old_documents():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    values = SCALARS + [make_value(rng) for _ in range(300)]
    with Probe() as probe:
        for _ in range(int(2000 * TIMES)):
            versions = [make_keyword(rng, 2, False) | make_keyword(rng, 2, False)]
            is_compatible, reason = probe.compare(b"J", encode(versions[0]), encode(versions[0] | {"title": "new"}))
            if not is_compatible and "unevaluated" not in str(versions[0]):
                differences.append((reason, encode(versions[0])))
            versions.append(mutate_schema(rng, versions[0]))
            rng.shuffle(versions)
            is_compatible, _ = probe.compare(b"J", *map(encode, versions))
            counts["compatible" if is_compatible else "refused"] += 1
            older, newer = (jsonschema.Draft202012Validator(version) for version in versions)
            for value in rng.sample(values, 60) if is_compatible else []:
                if not newer.is_valid(value) and older.is_valid(value):
                    differences.append((encode(value), *map(encode, versions)))
    conclude(counts, differences)
    assert min(counts["compatible"], counts["refused"]) > 400 * TIMES
