# SPDX-License-Identifier: Apache-2.0
"""Writes JSON schemas of Kubernetes objects for kubeconform, made from the OpenAPI file of a Kubernetes release.

usage: kube_schemas.py SWAGGER_JSON DIRECTORY

The schemas are strict: a field that the API does not have is an error, as with `kubectl apply --validate=strict`.
"""
import json
import sys
from pathlib import Path

KINDS = {  # of the charts under helm/
    "configmap-v1": "io.k8s.api.core.v1.ConfigMap",
    "service-v1": "io.k8s.api.core.v1.Service",
    "serviceaccount-v1": "io.k8s.api.core.v1.ServiceAccount",
    "statefulset-apps-v1": "io.k8s.api.apps.v1.StatefulSet",
    "role-rbac-v1": "io.k8s.api.rbac.v1.Role",
    "rolebinding-rbac-v1": "io.k8s.api.rbac.v1.RoleBinding",
    "job-batch-v1": "io.k8s.api.batch.v1.Job",
    "poddisruptionbudget-policy-v1": "io.k8s.api.policy.v1.PodDisruptionBudget",
    "ingress-networking-v1": "io.k8s.api.networking.v1.Ingress",
}
# The API accepts these as numbers, too; the OpenAPI file says only `string`.
ALSO_NUMBERS = {"io.k8s.apimachinery.pkg.api.resource.Quantity", "io.k8s.apimachinery.pkg.util.intstr.IntOrString"}


def strict(schema):
    """Returns a schema that allows only the listed properties, without descriptions and extensions."""
    made = {}
    for key, value in schema.items():
        if key in ("description", "default") or key.startswith("x-kubernetes-"):
            continue
        if key in ("properties", "definitions"):
            made[key] = {name: strict(inner) for name, inner in value.items()}
        else:
            made[key] = strict(value) if isinstance(value, dict) else value
    if "properties" in made:
        made.setdefault("additionalProperties", False)
    return made


def references(schema):
    """Yields the names of the definitions that a schema refers to."""
    for key, value in schema.items():
        if key == "$ref":
            yield value.removeprefix("#/definitions/")
        elif isinstance(value, dict):
            yield from references(value)


def with_references(definitions, name):
    needed, queue = {}, [name]
    while queue:
        name = queue.pop()
        if name not in needed:
            needed[name] = definitions[name]
            queue += references(definitions[name])
    return needed


def main(swagger, directory):
    definitions = {name: strict(schema) for name, schema in json.loads(Path(swagger).read_text())["definitions"].items()}
    for name in ALSO_NUMBERS:
        definitions[name] = {"type": ["string", "number"]}
    Path(directory).mkdir(parents=True, exist_ok=True)
    for file, name in KINDS.items():
        schema = {"$ref": f"#/definitions/{name}", "definitions": with_references(definitions, name)}
        (Path(directory) / f"{file}.json").write_text(json.dumps(schema))


if __name__ == "__main__":
    main(*sys.argv[1:])
