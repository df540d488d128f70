variable "image" {
  description = "The image of Thebes with its tag or digest, such as registry.example.com/thebes:VERSION."
  type        = string
}

variable "name" {
  description = "Name of the release, the StatefulSet and the service."
  type        = string
  default     = "thebes"
}

variable "namespace" {
  description = "Namespace of all objects."
  type        = string
  default     = "default"
}

variable "create_namespace" {
  description = "Create the namespace if it is missing. It is never removed."
  type        = bool
  default     = true
}

variable "nodes" {
  description = "Number of pods: 1, or 3 to 15 for a cluster. Remove a node from the cluster before you lower it."
  type        = number
  default     = 1
  validation {
    condition     = contains(concat([1], range(3, 16)), var.nodes)
    error_message = "Use 1 node, or 3 to 15."
  }
}

variable "volume_size" {
  description = "Size of each pod's volume. Kubernetes cannot change it in place: see docs/operate/kubernetes.md."
  type        = string
  default     = "10Gi"
}

variable "storage_class" {
  description = "Storage class of the volumes; the cluster's default if empty."
  type        = string
  default     = ""
}

variable "memory" {
  description = "Memory of each pod, as request and as limit, such as 1Gi."
  type        = string
  default     = null
}

variable "login" {
  description = "Without users_secret: admin (a generated password; the default) or anonymous. The upgrade of a release without users needs one of them."
  type        = string
  default     = null
}

variable "users_secret" {
  description = "Existing secret whose key users.conf has the users, in the place of the generated user admin."
  type        = string
  default     = null
}

variable "tls_secret" {
  description = "Existing secret of the type kubernetes.io/tls, for all ports of the service."
  type        = string
  default     = null
}

variable "cluster_secret" {
  description = "Existing secret whose key `password` the nodes of a cluster present to each other."
  type        = string
  default     = null
}

variable "service_type" {
  description = "Type of the service: ClusterIP, NodePort or LoadBalancer."
  type        = string
  default     = "ClusterIP"
  validation {
    condition     = contains(["ClusterIP", "NodePort", "LoadBalancer"], var.service_type)
    error_message = "Use ClusterIP, NodePort or LoadBalancer."
  }
}

variable "expose_without_users" {
  description = "Accept a NodePort or LoadBalancer with the login anonymous."
  type        = bool
  default     = false
}

variable "console" {
  description = "Open the port of the console and the REST API."
  type        = bool
  default     = true
}

variable "websocket" {
  description = "Open the port for WebSocket clients."
  type        = bool
  default     = false
}

variable "leafnodes" {
  description = "Open the port for leaf nodes."
  type        = bool
  default     = false
}

variable "apply_file" {
  description = "Text of a file for `thebes apply`, with stations, flows and more. With users_secret, put apply.env into `values`."
  type        = string
  default     = null
}

variable "apply_files" {
  description = "The texts to which apply_file refers, by file name."
  type        = map(string)
  default     = {}
}

variable "values" {
  description = "Further values of the chart, as YAML texts. They take precedence over the other variables."
  type        = list(string)
  default     = []
}

variable "chart" {
  description = "Folder of another version of the chart; by default the one beside this module."
  type        = string
  default     = null
}

variable "wait" {
  description = "Wait until all pods are ready."
  type        = bool
  default     = true
}

variable "timeout_seconds" {
  description = "Maximum time for an installation or an upgrade. Default: 120 for each node, and at least 900."
  type        = number
  default     = null
}
