"""Compares verdicts with graphql-core, on generated and mutated schemas and documents."""

import collections
import random
import re

import graphql as gql
from probe import SEED, TIMES, Probe, conclude, mutate_text

SCALARS = ["Int", "Float", "String", "Boolean", "ID", "Json", "Color"]
COMPOSITES = ["Query", "Dog", "Cat", "Rock", "Node", "Pet", "Thing"]
EXTRA_TOKENS = (
    "! ! [ ] { } ( ) $ @ : = ... | & on null true query mutation subscription fragment type input interface extend "
    'repeatable __typename __schema __x RED Dog Pet Filter Int FIELD 0 01 1. 1.5 2147483648 "" "\\x" "\\ud800" """ #'
).split()
LITERALS = {
    "Int": ["1", "-2147483648"],
    "Float": ["1", "1.5e-3"],
    "String": ['"a"', '"\\u0061"', '"\\u{1F600}\\n"', '"""b\\""" """'],
    "Boolean": ["true", "false"],
    "ID": ["1", '"a"'],
    "Json": ["1", "{a: [X]}", "[[null]]"],
    "Color": ["RED", "BLUE"],
}
# The limit on the depth of introspection is an extra of the library.
RULES = [rule for rule in gql.specified_rules if rule.__name__ != "MaxIntrospectionDepthRule"]


def wrap(rng, name):
    return rng.choice(["{}", "{}", "{}", "{}!", "[{}]", "[{}!]!", "[[{}]]"]).format(name)


def generate_schema(rng):
    def input_value(name, kinds):
        kind = rng.choice(kinds)
        default = f" = {rng.choice(LITERALS[kind])}" if kind in LITERALS and rng.random() < 0.3 else ""
        return f"{name}: {wrap(rng, kind)}{default}"

    def fields(names):
        parts = []
        for name in names.split():
            arguments = " ".join(
                input_value(n, SCALARS + ["Filter", "Choice"]) for n in "xy"[: rng.choice([0, 0, 1, 2])]
            )
            kind = wrap(rng, rng.choice(rng.choice([SCALARS[:3], SCALARS, COMPOSITES, COMPOSITES])))
            parts.append(f"{name}{arguments and f'({arguments})'}: {kind} {rng.choice([''] * 6 + ['@deprecated'])}")
        return " ".join(parts)

    node, pet = fields("id"), fields("name owner")
    parts = [
        f'"The root" type Query {{ pet: Pet thing: Thing dog: Dog {fields("a b")} }}',
        f"interface Node {{ {node} }}",
        f"interface Pet implements Node {{ {node} {pet} }}",
        f"type Dog implements Pet & Node @tag(n: 1) {{ {node} {pet} {fields('a b')} }}",
        f"type Cat implements & Node & Pet {{ {node} {pet} {fields('a')} }}",
        f"extend type Cat {{ {fields('b')} }}",
        f"type Rock {{ {fields('a id')} }}",
        rng.choice(["union Thing = | Dog | Rock", "union Thing = Cat extend union Thing = Rock | Dog"]),
        'enum Color { RED BLUE @deprecated(reason: "old") } scalar Json @specifiedBy(url: "u")',
        f"input Filter {{ {input_value('p', SCALARS)} {input_value('q', SCALARS + ['Choice'])} inner: Filter }}",
        "input Choice @oneOf { p: Int q: [String] r: Filter }",
        "directive @tag(n: Int! m: Color) repeatable on FIELD | QUERY | OBJECT | FRAGMENT_DEFINITION | VARIABLE_DEFINITION",
        rng.choice(["", f"type Mutation {{ {fields('a b')} }}"]),
        rng.choice(["", f"type Subscription {{ {fields('a b')} }}"]),
        rng.choice(["", "", "", "schema { query: Query subscription: Dog }"]),
    ]
    rng.shuffle(parts)
    return "\n".join(parts)


class DocumentGenerator:
    """Makes documents that are valid, except that fields may conflict and a subscription may have several."""

    def __init__(self, rng, schema):
        self.rng, self.schema, self.variables, self.fragments = rng, schema, {}, []
        self.composites = [schema.type_map[name] for name in COMPOSITES if name in schema.type_map]

    def value(self, kind, depth=0, may_be_variable=True):
        rng, nullable = self.rng, gql.get_nullable_type(kind)
        if may_be_variable and rng.random() < 0.2:
            default = f" = {self.value(kind, depth, False)}" if rng.random() < 0.3 else ""
            declared = rng.choice([kind, kind, kind, nullable, gql.GraphQLNonNull(nullable)])
            self.variables[f"$v{len(self.variables)}"] = f"{declared}{default}"
            return f"$v{len(self.variables) - 1}"
        if kind is nullable and (rng.random() < 0.1 or depth > 3):
            return "null"
        if gql.is_list_type(nullable):
            if rng.random() < 0.2:
                return self.value(gql.GraphQLNonNull(gql.get_named_type(kind)), depth + 1, False)
            return f"[{' '.join(self.value(nullable.of_type, depth + 1, may_be_variable) for _ in range(rng.randint(0, 2)))}]"
        if gql.is_input_object_type(nullable):
            if nullable.is_one_of:
                name, field = rng.choice(list(nullable.fields.items()))
                return f"{{{name}: {self.value(gql.GraphQLNonNull(field.type), depth + 1, may_be_variable)}}}"
            return f"{{{self.inputs(nullable.fields, depth + 1, may_be_variable)}}}"
        return rng.choice(LITERALS.get(nullable.name, ["1"]))

    def inputs(self, definitions, depth=0, may_be_variable=True):
        chosen = [item for item in definitions.items() if gql.is_required_argument(item[1]) or self.rng.random() < 0.4]
        self.rng.shuffle(chosen)
        return ", ".join(f"{name}: {self.value(item.type, depth, may_be_variable)}" for name, item in chosen)

    def condition(self):
        if self.rng.random() < 0.9:
            return ""
        return f"@{self.rng.choice(['skip', 'include'])}(if: {self.value(gql.GraphQLNonNull(gql.GraphQLBoolean))})"

    def selection(self, parent, depth):
        rng = self.rng
        if depth < 4 and rng.random() < 0.35:
            kinds = [kind for kind in self.composites if gql.do_types_overlap(self.schema, kind, parent)] or [parent]
            kind = rng.choice(kinds)
            if rng.random() < 0.6:
                return f"... on {kind} {self.condition()} {self.selections(kind, depth + 1)}"
            known = [i for i, (other, _) in enumerate(self.fragments) if other in kinds]
            if not known or rng.random() < 0.5:
                self.fragments.append((kind, self.selections(kind, depth + 1)))
                known = [len(self.fragments) - 1]
            return f"...F{rng.choice(known)} {self.condition()}"
        if gql.is_union_type(parent) or depth > 4 or rng.random() < 0.05:
            return "__typename"
        if parent is self.schema.query_type and rng.random() < 0.05:
            return '__type(name: "Dog") { kind fields(includeDeprecated: true) { name } } __schema { types { name } }'
        name, field = rng.choice(list(parent.fields.items()))
        alias = rng.choice(["", "", "same:", f"n{rng.randrange(99)}:", f"n{rng.randrange(99)}:"])
        arguments, kind = self.inputs(field.args), gql.get_named_type(field.type)
        below = self.selections(kind, depth + 1) if gql.is_composite_type(kind) else ""
        tags = rng.choice([""] * 20 + ["@tag(n: 1) @tag(n: 2, m: RED)"])
        return f"{alias} {name}{arguments and f'({arguments})'} {self.condition()} {tags} {below}"

    def selections(self, parent, depth):
        return f"{{ {' '.join(self.selection(parent, depth) for _ in range(self.rng.choice([1, 1, 2, 2, 3])))} }}"

    def document(self):
        roots = [name for name in ["query"] * 4 + ["mutation", "subscription"] if getattr(self.schema, f"{name}_type")]
        keyword = self.rng.choice(roots)
        body = self.selections(getattr(self.schema, f"{keyword}_type"), 0)
        variables = " ".join(f"{name}: {rest}" for name, rest in self.variables.items())
        names = self.rng.choice([[""], ["A"], ["A"], ["A", "B"]])
        operations = [f"{keyword} {name} {variables and f'({variables})'} {body}" for name in names]
        return "\n".join(
            operations + [f"fragment F{i} on {kind} {text}" for i, (kind, text) in enumerate(self.fragments)]
        )


def value_errors(schema, node):
    errors, info = [], gql.TypeInfo(schema)
    context = gql.ValidationContext(schema, gql.DocumentNode(definitions=()), info, errors.append)
    gql.visit(node, gql.TypeInfoVisitor(info, gql.ValuesOfCorrectTypeRule(context)))
    return errors


class ConstantChecker(gql.Visitor):
    """The specification requires arguments of directives of the right type; the library does not."""

    def __init__(self, schema):
        super().__init__()
        self.schema, self.errors = schema, []

    def enter_directive(self, node, *_):
        self.errors += value_errors(self.schema, node)


def build(text):
    """Returns the schema, or None, and the errors."""
    try:
        document = gql.parse(text)
        schema = gql.build_ast_schema(document)
        errors = gql.validate_schema(schema)
    except (gql.GraphQLError, TypeError) as error:
        return None, [error]
    if errors:
        return None, errors
    checker = ConstantChecker(schema)
    gql.visit(document, checker)
    errors = checker.errors + ["executable" for node in document.definitions if gql.is_executable_definition_node(node)]
    return None if errors else schema, errors


def document_errors(schema, text):
    try:
        document = gql.parse(text, allow_empty_selection_sets=False)
    except gql.GraphQLError as error:
        return [error]
    return gql.validate(schema, document, RULES)


def is_allowed_by_thebes(error: gql.GraphQLError) -> bool:
    """docs/reference/schema-types.md lists these differences."""
    if "must not use `@skip` or `@include`" in error.message:
        return True
    before = error.source.body[: error.positions[0]] if error.source and error.positions else ""
    return "'Boolean!'" in error.message and bool(re.search(r"includeDeprecated\s*:\s*$", before))


def test_schemas_get_the_verdict_of_the_library():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(100 * TIMES)):
            original = generate_schema(rng)
            for text in [original] + [mutate_text(rng, original, EXTRA_TOKENS) for _ in range(19)]:
                (schema, errors), (is_ok, reason) = build(text), probe.ask(b"G", text.encode())
                counts["valid" if is_ok else "invalid"] += 1
                # The library silently ignores a type with the name of a built-in one.
                if is_ok != (schema is not None) and not reason.endswith(b"is a built-in type"):
                    differences.append((reason, errors[:1], text))
    conclude(counts, differences)
    assert min(counts.values()) > 200 * TIMES


def test_documents_get_the_verdict_of_the_library():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(40 * TIMES)):
            schema_text = generate_schema(rng)
            schema = gql.build_schema(schema_text)
            assert probe.ask(b"G", schema_text.encode()) == (True, b"")
            for _ in range(30):
                original = DocumentGenerator(rng, schema).document()
                for text in [original] + [mutate_text(rng, original, EXTRA_TOKENS) for _ in range(3)]:
                    is_valid, reason = probe.ask(b"V", text.encode())
                    errors = document_errors(schema, text)
                    if errors and all(is_allowed_by_thebes(error) for error in errors):
                        counts["no verdict"] += 1
                        continue
                    counts["valid" if is_valid else "conflict" if b"aliases" in reason else "invalid"] += 1
                    if not errors and reason.endswith(b"non-null in a @oneOf input") and "Choice!" in schema_text:
                        counts["oneOf"] += 1  # the library misses this rule where the input object is non-null
                    elif is_valid == bool(errors):
                        differences.append((reason, errors[:1], text, schema_text))
    conclude(counts, differences)
    assert min(counts["valid"], counts["conflict"], counts["invalid"]) > 100 * TIMES


def test_compatible_schemas_accept_the_documents_of_the_older_one():
    rng, counts, differences = random.Random(SEED), collections.Counter(), []
    with Probe() as probe:
        for _ in range(int(20 * TIMES)):
            older = generate_schema(rng)
            schema = gql.build_schema(older)
            assert probe.ask(b"G", older.encode())[0]
            documents = [DocumentGenerator(rng, schema).document().encode() for _ in range(100)]
            documents = [text for text in documents if probe.ask(b"V", text)[0]]
            probe.ask(b"K", b"")
            for newer in [mutate_text(rng, older, EXTRA_TOKENS) for _ in range(100)]:
                if not probe.ask(b"G", newer.encode())[0]:
                    continue
                is_compatible = probe.ask(b"C", b"")[0]
                counts["compatible" if is_compatible else "incompatible"] += 1
                if is_compatible:
                    differences += [(text, older, newer) for text in documents if not probe.ask(b"V", text)[0]]
    conclude(counts, differences)
    assert min(counts.values()) > 20 * TIMES
