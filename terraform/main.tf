# Installs the chart helm/thebes in any Kubernetes cluster. The caller configures both providers. See docs/operate/terraform.md.

terraform {
  required_version = ">= 1.5"
  required_providers {
    helm       = { source = "hashicorp/helm", version = "~> 3.0" }
    kubernetes = { source = "hashicorp/kubernetes", version = ">= 2.30, < 4.0" }
  }
}

locals {
  chart = coalesce(var.chart, "${path.module}/../helm/thebes")
  # The provider does not notice changed files in a chart's folder, unless the chart's version changes too.
  chart_checksum = sha256(join("", [for name in sort(fileset(local.chart, "**")) : filesha256("${local.chart}/${name}")]))

  # Helm merges the documents. A feature that is off has none, so that a chart of an earlier version accepts the values.
  values = compact([
    yamlencode({
      fullnameOverride = var.name
      container        = { image = { fullImageName = var.image } }
      config           = { jetstream = { fileStore = { pvc = { size = var.volume_size, storageClassName = var.storage_class } } } }
      service          = { merge = { spec = { type = var.service_type } } }
    }),
    var.memory == null ? "" : yamlencode({ container = { resources = { requests = { memory = var.memory }, limits = { memory = var.memory } } } }),
    var.nodes == 1 ? "" : yamlencode({ config = { cluster = { enabled = true, replicas = var.nodes } } }),
    var.nodes == 1 || var.cluster_secret == null ? "" : yamlencode({
      config    = { cluster = { merge = { authorization = { user = "node", password = "<< $CLUSTER_PASSWORD >>" } } } }
      container = { env = { CLUSTER_PASSWORD = { valueFrom = { secretKeyRef = { name = var.cluster_secret, key = "password" } } } } }
    }),
    var.login == null ? "" : yamlencode({ config = { login = var.login } }),
    var.users_secret == null ? "" : yamlencode({ config = { users = { secretName = var.users_secret } } }),
    var.tls_secret == null ? "" : yamlencode({ config = {
      for port, is_open in { nats = true, web = var.console, websocket = var.websocket, leafnodes = var.leafnodes } :
      port => { tls = { enabled = true, secretName = var.tls_secret } } if is_open
    } }),
    var.console ? yamlencode({ config = { web = { enabled = true } } }) : "",
    var.websocket ? yamlencode({ config = { websocket = { enabled = true } } }) : "",
    var.leafnodes ? yamlencode({ config = { leafnodes = { enabled = true } } }) : "",
    var.apply_file == null ? "" : yamlencode({ apply = { enabled = true, file = var.apply_file, files = var.apply_files } }),
  ])
}

resource "helm_release" "thebes" {
  name             = var.name
  namespace        = var.namespace
  create_namespace = var.create_namespace
  chart            = local.chart
  description      = "Chart with checksum ${substr(local.chart_checksum, 0, 16)}"
  values           = concat(local.values, var.values)
  wait             = var.wait
  timeout          = coalesce(var.timeout_seconds, max(900, 120 * var.nodes))

  lifecycle {
    precondition {
      condition     = var.service_type == "ClusterIP" || var.login != "anonymous" || var.users_secret != null || var.expose_without_users
      error_message = "This service type lets clients outside Kubernetes connect. Set users_secret or another login, or accept anonymous access with expose_without_users."
    }
  }
}

# The addresses come from what was installed, so they also follow var.values.
locals {
  installed = jsondecode(helm_release.thebes.metadata.values)
}

data "kubernetes_service_v1" "thebes" {
  metadata {
    name      = try(coalesce(local.installed.service.name), local.installed.fullnameOverride)
    namespace = try(coalesce(local.installed.namespaceOverride), var.namespace)
  }
}
