# SPDX-License-Identifier: Apache-2.0
"""Observes what a binary declares: its help, the settings that it accepts, and its OpenAPI document."""
import re
from collections import Counter, defaultdict

from interface_facts import CONSTRAINTS, as_list, compact
from support.cli_run import good, thebes

COMMON = "Options of every command"


def option_statements(text):
    for short, name, kind, rest in re.findall(r"^  (?:(-\w), |    )(--[\w-]+)(?: ([A-Z]\S*))? +(.*)", text, re.M):
        yield f"{name} takes {kind or 'nothing'}"
        if short:
            yield f"{name} short {short}"
        if kind and (default := re.search(r"\((\S+)\)(?: \[\$\w+\])*$", rest)):
            yield f"{name} default {default[1]}"
        for variable in re.findall(r"\[(\$\w+)\]", rest):
            yield f"{name} from {variable}"


def commands():
    code, everything, _ = thebes("help", "all")
    overview, _, common = (good(thebes("help")) if code else everything).partition(COMMON)  # before 0.4, `help` had the whole list
    yield from (("every command", statement) for statement in option_statements(common))
    for name in set(re.findall(r"^  ([a-z]+(?: [a-z][a-z-]+)?) ", overview, re.M)) - {"server"}:
        text = good(thebes("help", *name.split())).partition(COMMON)[0]
        for spelling in (name, *re.findall(r"^alias: thebes (dls .*)", text, re.M)):  # the primary name up to 0.6
            yield spelling, "exists"
            yield from ((spelling, statement) for statement in option_statements(text))
    text = good(thebes("server", "--help"))
    for names, kind, rest in re.findall(r"^    (-\w*-?\w+(?:, -[\w-]+)*)(?: (<\S+>))? +(.*)", text, re.M):
        for name in names.split(", "):
            yield "server", f"{name} takes {kind or 'nothing'}"
            if default := re.search(r"\((\d\S*)\)", rest):
                yield "server", f"{name} default {default[1]}"


def settings(directory, candidates):
    """Checks facts such as ("cluster.tls", "valid timeout: 2") with `server -t`, many in a file.

    A key whose value needs other settings or files is only `known`. An unknown key ends each file: its error shows
    that the server has examined the lines before it."""
    files, seen = defaultdict(list), Counter()
    for section, line in sorted({(section, statement.partition(" ")[2]) for section, statement in candidates}):
        key = section, line.partition(":")[0]
        seen[key] += 1
        files[section, seen[key]].append(line)
    for (section, _), lines in files.items():
        yield from check_settings(directory, section, lines)


def check_settings(directory, section, lines):
    text = "\n".join(["", *lines, "no_such_key: 1", ""])
    for name in reversed(section.split(".") if section != "top" else []):
        text = f"{name[:-2]}: [{{{text}}}]" if name.endswith("[]") else f"{name}: {{{text}}}"
    (directory / "probe.conf").write_text(text)
    errors = thebes("server", "-t", "-c", "probe.conf", cwd=directory)[2]
    if "no_such_key" in errors:
        for number, line in enumerate(lines, 2):
            error = "".join(re.findall(rf"probe\.conf:{number}:.*", errors))
            if "unknown field" not in error:
                yield section, f"known {line}"
            if not error:
                yield section, f"valid {line}"
    elif half := len(lines) // 2:
        yield from check_settings(directory, section, lines[:half])
        yield from check_settings(directory, section, lines[half:])


def resolve(document, node):
    """Returns the node with its $ref and allOf merged in."""
    merged = {key: value for key, value in node.items() if key not in ("$ref", "allOf")}
    parts = list(node.get("allOf", []))
    if "$ref" in node:
        _, _, kind, name = node["$ref"].split("/")
        parts.append(document["components"][kind][name])
    for part in (resolve(document, part) for part in parts):
        properties = part.get("properties", {}) | merged.get("properties", {})
        required = sorted({*part.get("required", []), *merged.get("required", [])})
        merged = part | merged | {"properties": properties} | ({"required": required} if required else {})
    return merged


def schema_statements(document, node, path, is_request, parents=()):
    if not isinstance(node, dict) or any(node is parent for parent in parents):
        return
    schema = resolve(document, node)
    if is_request:
        yield f"{path} accepts {compact({key: schema[key] for key in CONSTRAINTS if key in schema})}"
        if "default" in schema:
            yield f"{path} default {compact(schema['default'])}"
    else:
        yield f"{path} {'|'.join(sorted(as_list(schema.get('type', 'any'))))}"
        yield from (f"{path} may be {value}" for value in schema.get("enum", []))
        yield from (f"{path}.{name} always" for name in schema.get("required", []))
    children = [(f".{name}", child) for name, child in schema.get("properties", {}).items()]
    children += [("[]", schema.get("items")), (".*", schema.get("additionalProperties"))]
    children += [("|", child) for child in schema.get("anyOf", []) + schema.get("oneOf", [])]
    for step, child in children:
        yield from schema_statements(document, child, path + step, is_request, (*parents, node))


def content_statements(document, node, path, is_request):
    for media, content in resolve(document, node).get("content", {}).items():
        name = path if media == "application/json" else f"{path}({media})"
        yield from schema_statements(document, content.get("schema", {}), name, is_request)


def operation_statements(document, operation):
    yield f"id {operation['operationId']}"
    body = operation.get("requestBody", {})
    required = ["body"] if body.get("required") else []
    for parameter in (resolve(document, parameter) for parameter in operation.get("parameters", [])):
        name = f"{parameter['in']}.{parameter['name']}"
        required += [name] if parameter.get("required") else []
        yield from schema_statements(document, parameter["schema"], name, True)
    yield f"request accepts {compact({'required': required})}"
    yield from content_statements(document, body, "body", True)
    for status, response in operation["responses"].items():
        yield f"status {status}"
        if status < "400":
            yield from content_statements(document, response, status, False)


def openapi(document):
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            yield from ((f"{path} {method.upper()}", line) for line in operation_statements(document, operation))
            for status, response in operation["responses"].items():
                if status >= "400":
                    yield from (("errors", line) for line in content_statements(document, response, status, False))
