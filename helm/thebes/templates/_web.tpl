{{- /* The port of the console and the REST API. */}}

{{- /* Its values as JSON, or {} if it is off. `helm upgrade --reuse-values` of an older release has no defaults for them. */}}
{{- define "thebes.web" -}}
{{- $defaults := dict "port" 9000 "tls" (dict "dir" "/etc/nats-certs/web" "cert" "tls.crt" "key" "tls.key") -}}
{{- $web := mergeOverwrite $defaults (.Values.config.web | default dict) -}}
{{- $web.enabled | empty | ternary dict $web | toJson -}}
{{- end }}

{{- define "thebes.configWeb" -}}
{{- $web := include "thebes.web" . | fromJson -}}
{{- $ingress := .Values.ingress | default dict -}}
{{- $service := include "thebes.objectName" (list . .Values.service "") -}}
{{- $namespace := .Values.namespaceOverride | default .Release.Namespace -}}
listen: {{ printf "0.0.0.0:%d" (int $web.port) | quote }}
{{- if $web.allowAnonymous }}
allow_anonymous: true
{{- /* Without credentials, the server answers only to names that it knows. */}}
{{- $hosts := list $service (printf "%s.%s" $service $namespace) (printf "%s.%s.svc" $service $namespace) (printf "%s.%s.svc.cluster.local" $service $namespace) }}
allowed_hosts: {{ concat $hosts ($ingress.enabled | empty | ternary list $ingress.hosts) | toJson }}
{{- end }}
{{- with $web.trustedProxies }}
trusted_proxies: {{ toJson . }}
{{- end }}
{{- with and $ingress.enabled (trimSuffix "/" ($ingress.path | default "")) }}
path_prefix: {{ . | quote }}
{{- end }}
{{- with $web.tls }}
{{- if .enabled }}
tls:
  cert_file: {{ printf "%s/%s" .dir .cert | quote }}
  key_file: {{ printf "%s/%s" .dir .key | quote }}
{{- end }}
{{- end }}
{{- end }}
