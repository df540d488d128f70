{{- /* A Job that creates the secret with the password of `admin`, unless it exists. A template cannot generate the password: `lookup` returns nothing
       under `helm template` and Argo CD, so each rendering would change it. The secret belongs to no release, and outlives it as the volumes do. */}}

{{- define "thebes.adminScript" -}}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace -}}
{{- $name := include "thebes.adminSecretName" . -}}
{{- $secrets := printf "/api/v1/namespaces/%s/secrets" $namespace -}}
{{- $selector := list (printf "!%s" (include "thebes.adminLabel" .)) -}}
{{- range $key, $value := include "thebes.selectorLabels" . | fromYaml }}{{ $selector = append $selector (printf "%s=%v" $key $value) }}{{ end -}}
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

{{- define "thebes.adminRules" -}}
- {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: [{{ include "thebes.adminSecretName" . | quote }}]}
{{- /* Kubernetes cannot limit `create` to a name. */}}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [apps], resources: [controllerrevisions], verbs: [list]}
{{- end }}

{{- include "thebes.requireLoginChoice" . }}
{{- /* With `helm upgrade --reuse-values`, the values of an earlier chart lack this map. */}}
{{- $values := .Values.adminSecret | default dict }}
{{- if and (include "thebes.hasAdmin" .) (dig "create" true $values) }}
{{- $events := "pre-install,pre-upgrade" }}
{{ include "thebes.apiAccess" (list . "admin" $events (include "thebes.adminRules" .)) }}
---
{{- /* The Job of config-check.yaml follows, and needs the secret. */}}
{{ include "thebes.changed" (list (include "thebes.apiJob" (list . "admin" $events -1 (include "thebes.adminScript" .))) $values) }}
{{- end }}
