{{- /* The ports for WebSocket and MQTT clients, for leaf nodes and for other clusters. */}}

{{- /* The values of those that are enabled, by name, as JSON. `helm upgrade --reuse-values` of an older release has no defaults for them. */}}
{{- define "thebes.morePorts" -}}
{{- $enabled := dict -}}
{{- range $name, $port := dict "gateway" 7222 "leafnodes" 7422 "mqtt" 1883 "websocket" 8080 -}}
  {{- $defaults := dict "port" $port "tls" (dict "dir" (printf "/etc/nats-certs/%s" $name) "cert" "tls.crt" "key" "tls.key") -}}
  {{- $values := mergeOverwrite $defaults (get $.Values.config $name | default dict) -}}
  {{- if $values.enabled }}{{ $_ := set $enabled $name $values }}{{ end -}}
{{- end -}}
{{- toJson $enabled -}}
{{- end }}

{{- /* The map of one port in the configuration. Gets a list: root context, name, values. */}}
{{- define "thebes.configPort" -}}
{{- $name := index . 1 -}}
{{- $values := index . 2 -}}
port: {{ int $values.port }}
{{- if eq $name "leafnodes" }}
{{- /* Spokes reconnect through the service, not to addresses of pods. */}}
no_advertise: true
{{- end }}
{{- if eq $name "gateway" }}
{{- $root := index . 0 }}
name: {{ $root.Values.config.cluster.name | default (include "thebes.objectName" (list $root $root.Values.statefulSet "")) | quote }}
{{- end }}
{{- if $values.tls.enabled }}
tls:
  {{- include "thebes.changed" (list (include "thebes.configTls" (list (index . 0) $values.tls (eq $name "gateway"))) $values.tls) | nindent 2 }}
{{- else if eq $name "websocket" }}
no_tls: true
{{- end }}
{{- end }}
