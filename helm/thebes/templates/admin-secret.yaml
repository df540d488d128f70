{{- /* A Job that creates the secret with the password of `admin`, unless it exists. A template cannot generate the password: `lookup` returns nothing
       under `helm template` and Argo CD, so each rendering would change it. The secret belongs to no release, and outlives it as the volumes do. */}}

{{- define "thebes.adminJobName" -}}
{{ printf "%s-admin" (include "thebes.fullname" . | trunc 57 | trimSuffix "-") }}
{{- end }}

{{- /* The map `metadata`. Gets a list: root context, place in the order of hooks. The Job of config-check.yaml follows, and needs the secret. */}}
{{- define "thebes.adminMetadata" -}}
{{- $root := index . 0 -}}
{{- $metadata := (include "thebes.metadata" (list $root (include "thebes.adminJobName" $root)) | fromYaml).metadata -}}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" "admin" -}}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-weight" (index . 1) "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- set $metadata "annotations" $hook | toYaml -}}
{{- end }}

{{- /* The image has no kubectl, so the script sends its requests with openssl. It prints no answer that contains the secret. */}}
{{- define "thebes.adminScript" -}}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace -}}
{{- $name := include "thebes.adminSecretName" . -}}
{{- $secrets := printf "/api/v1/namespaces/%s/secrets" $namespace -}}
{{- $selector := list (printf "!%s" (include "thebes.adminLabel" .)) -}}
{{- range $key, $value := include "thebes.selectorLabels" . | fromYaml }}{{ $selector = append $selector (printf "%s=%v" $key $value) }}{{ end -}}
set -eu
account=/var/run/secrets/kubernetes-api host=$KUBERNETES_SERVICE_HOST verify=-verify_hostname
[[ $host != *:* && $host == *[a-z]* ]] || verify=-verify_ip
request() { # METHOD PATH BODY EXPECTED_STATUS...; sets answer and status
  local token
  read -r token <"$account/token" || true
  answer=$(printf '%s %s HTTP/1.0\r\nHost: kubernetes.default.svc\r\nAuthorization: Bearer %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s' \
    "$1" "$2" "$token" "${#3}" "$3" | timeout 20 openssl s_client -quiet -verify_quiet -verify_return_error -CAfile "$account/ca.crt" \
    "$verify" "$host" -servername "$host" -connect "[$host]:$KUBERNETES_SERVICE_PORT") || true
  status=${answer:9:3}
  [[ -n $status && " ${*:4} " == *" $status "* ]] || { echo "$1 $2: the API server of Kubernetes answered ${status:-nothing}"; exit 1; }
}
request GET {{ $secrets }}/{{ $name }} "" 200 404
[ "$status" = 404 ] || { echo "The secret {{ $name }} exists, and stays as it is."; exit 0; }
{{- if not .Values.config.login }}
request GET '/apis/apps/v1/namespaces/{{ $namespace }}/controllerrevisions?labelSelector={{ join "," $selector | urlquery }}' "" 200
if {{ .Release.IsUpgrade }} || [[ $answer == *'"revision":'* ]]; then
  echo {{ include "thebes.loginQuestion" . | squote }}
  exit 2
fi
{{- end }}
password=$(openssl rand -hex 16)
request POST {{ $secrets }} '{"metadata":{"name":"{{ $name }}"},"stringData":{"username":"admin","password":"'"$password"'"}}' 201 409
echo "The secret {{ $name }} has the password of the user admin."
{{- end }}

{{- /* The Job that checks the configuration, with another command and account, so that it too is admitted and placed like the server. */}}
{{- define "thebes.adminJob" -}}
{{- $job := include "thebes.checkJob" . | fromYaml -}}
{{- $pod := $job.spec.template.spec -}}
{{- $container := pick (first $pod.containers) "image" "imagePullPolicy" "resources" "securityContext" -}}
{{- $mount := dict "name" "kubernetes-api" "mountPath" "/var/run/secrets/kubernetes-api" "readOnly" true -}}
{{- $own := dict "name" "admin" "command" (list "bash" "-c") "args" (list (include "thebes.adminScript" .)) "volumeMounts" (list $mount) -}}
{{- $_ := set $pod "containers" (list (merge $own $container)) -}}
{{- $_ := set $pod "volumes" (include "thebes.kubernetesVolume" . | fromYamlArray) -}}
{{- $_ := set $pod "serviceAccountName" (include "thebes.adminJobName" .) -}}
{{- $_ := set $job.spec.template.metadata.labels "app.kubernetes.io/component" "admin" -}}
{{- $_ := set $job.spec "backoffLimit" 2 -}}
{{- set $job "metadata" (include "thebes.adminMetadata" (list . "-1") | fromYaml) | toYaml -}}
{{- end }}

{{- include "thebes.requireLoginChoice" . }}
{{- /* With `helm upgrade --reuse-values`, the values of an earlier chart lack this map. */}}
{{- $values := .Values.adminSecret | default dict }}
{{- if and (include "thebes.hasAdmin" .) (dig "create" true $values) }}
{{- $name := include "thebes.adminJobName" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "thebes.adminMetadata" (list . "-3") | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "thebes.adminMetadata" (list . "-3") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ include "thebes.adminSecretName" . | quote }}]}
  {{- /* Kubernetes cannot limit `create` to a name. */}}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "thebes.adminMetadata" (list . "-2") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name | quote }}, namespace: {{ .Values.namespaceOverride | default .Release.Namespace | quote }}}
---
{{ include "thebes.changed" (list (include "thebes.adminJob" .) $values) }}
{{- end }}
