{{- /* Jobs that send requests to the API server of Kubernetes, and their permissions. */}}

{{- /* Gets a list: root context, the Job's component. */}}
{{- define "thebes.apiJobName" -}}
{{- $component := index . 1 -}}
{{ printf "%s-%s" (include "thebes.fullname" (index . 0) | trunc (sub 62 (len $component) | int) | trimSuffix "-") $component }}
{{- end }}

{{- /* The map `metadata`. Gets a list: root context, component, events of the hook (empty: no hook), place in their order. */}}
{{- define "thebes.apiMetadata" -}}
{{- $root := index . 0 -}}
{{- $metadata := (include "thebes.metadata" (list $root (include "thebes.apiJobName" .)) | fromYaml).metadata -}}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" (index . 1) -}}
{{- if index . 2 -}}
  {{- $_ := set $metadata "annotations" (dict "helm.sh/hook" (index . 2) "helm.sh/hook-weight" (toString (index . 3))
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") -}}
{{- end -}}
{{- toYaml $metadata -}}
{{- end }}

{{- /* A ServiceAccount with a Role. Gets a list: root context, component, events of the hook, the rules as YAML. */}}
{{- define "thebes.apiAccess" -}}
{{- $root := index . 0 -}}
{{- $name := include "thebes.apiJobName" . -}}
{{- $metadata := include "thebes.apiMetadata" (list $root (index . 1) (index . 2) -3) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  {{- index . 3 | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "thebes.apiMetadata" (list $root (index . 1) (index . 2) -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name | quote }}}
subjects:
  - kind: ServiceAccount
    name: {{ $name | quote }}
    namespace: {{ $root.Values.namespaceOverride | default $root.Release.Namespace | quote }}
{{- end }}

{{- /* The image has no kubectl, so scripts send their requests with openssl. No answer is printed: it may be a secret. */}}
{{- define "thebes.apiClient" -}}
set -eu
account=/var/run/secrets/kubernetes-api host=$KUBERNETES_SERVICE_HOST verify=-verify_hostname
[[ $host != *:* && $host == *[a-z]* ]] || verify=-verify_ip
request() { # METHOD PATH BODY EXPECTED_STATUS...; sets answer and status
  local token type=json
  [ "$1" != PATCH ] || type=merge-patch+json
  read -r token <"$account/token" || true
  answer=$(printf '%s\r\n' "$1 $2 HTTP/1.0" "Host: kubernetes.default.svc" "Authorization: Bearer $token" \
    "Content-Type: application/$type" "Content-Length: $((${#3} + 2))" "" "$3" |
    timeout 20 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile "$account/ca.crt" \
      "$verify" "$host" -servername "$host" -connect "[$host]:$KUBERNETES_SERVICE_PORT") || true
  status=${answer:9:3}
  [[ -n $status && " ${*:4} " == *" $status "* ]] && return
  echo "$1 $2: the API server of Kubernetes answered ${status:-nothing}"
  exit 1
}
{{- end }}

{{- /* The Job that checks the configuration, with another command and account, so that it too is admitted and placed like
       the server. Gets a list: root context, component, events of the hook, place in their order, the script. */}}
{{- define "thebes.apiJob" -}}
{{- $root := index . 0 -}}
{{- $job := include "thebes.checkJob" $root | fromYaml -}}
{{- $pod := $job.spec.template.spec -}}
{{- $container := pick (first $pod.containers) "image" "imagePullPolicy" "resources" "securityContext" -}}
{{- $mount := dict "name" "kubernetes-api" "mountPath" "/var/run/secrets/kubernetes-api" "readOnly" true -}}
{{- $script := printf "%s\n%s" (include "thebes.apiClient" $root) (index . 4) -}}
{{- $own := dict "name" (index . 1) "command" (list "bash" "-c") "args" (list $script) "volumeMounts" (list $mount) -}}
{{- $_ := set $pod "containers" (list (merge $own $container)) -}}
{{- $_ := set $pod "volumes" (include "thebes.kubernetesVolume" $root | fromYamlArray) -}}
{{- $_ := set $pod "serviceAccountName" (include "thebes.apiJobName" .) -}}
{{- $_ := set $job.spec.template.metadata.labels "app.kubernetes.io/component" (index . 1) -}}
{{- $_ := set $job.spec "backoffLimit" 2 -}}
{{- set $job "metadata" (include "thebes.apiMetadata" . | fromYaml) | toYaml -}}
{{- end }}
