{{- /* Gets a list: root context, name of the service, ports by name (`enabled` and more fields), further lines of the specification. */}}
{{- define "thebes.service" -}}
{{- $root := index . 0 -}}
{{- $config := $root.Values.config -}}
apiVersion: v1
kind: Service
{{ include "thebes.metadata" (list $root (index . 1)) }}
spec:
  selector:
    {{- include "thebes.selectorLabels" $root | nindent 4 }}
  {{- with index . 3 }}
  {{- . | nindent 2 }}
  {{- end }}
  ports:
    {{- $ports := index . 2 }}
    {{- range $name, $port := $ports }}
    {{- if and $port.enabled (or (eq $name "nats") (and (eq $name "monitor") $config.monitor.enabled)) }}
    {{- /* Clients begin to speak TLS only after the server's first line, so it is not a TLS connection for proxies. */}}
    {{- $protocol := eq $name "monitor" | ternary "http" "tcp" }}
    - {{- merge (omit $port "enabled") (dict "name" $name "port" (get $config $name).port "targetPort" $name "appProtocol" $protocol) | toYaml | nindent 6 }}
    {{- end }}
    {{- end }}
    {{- $web := include "thebes.web" $root | fromJson }}
    {{- $port := $ports.web | default (dict "enabled" true) }}
    {{- if and $web $port.enabled }}
    {{- $protocol := $web.tls.enabled | empty | ternary "http" "https" }}
    - {{- merge (omit $port "enabled") (dict "name" "web" "port" (int $web.port) "targetPort" "web" "appProtocol" $protocol) | toYaml | nindent 6 }}
    {{- end }}
    {{- range $name, $values := include "thebes.morePorts" $root | fromJson }}
    {{- $port := get $ports $name | default (dict "enabled" true) }}
    {{- if $port.enabled }}
    {{- $protocol := ne $name "websocket" | ternary "tcp" ($values.tls.enabled | empty | ternary "http" "https") }}
    - {{- merge (omit $port "enabled") (dict "name" $name "port" (int $values.port) "targetPort" $name "appProtocol" $protocol) | toYaml | nindent 6 }}
    {{- end }}
    {{- end }}
{{- end }}

{{- if .Values.service.enabled }}
{{- $name := include "thebes.objectName" (list . .Values.service "") }}
{{- include "thebes.changed" (list (include "thebes.service" (list . $name .Values.service.ports "")) .Values.service) }}
{{- end }}
---
{{- /* Gives the pod a name in DNS, also while it is not ready: nodes of a cluster have to find each other first. */}}
{{- $name := include "thebes.objectName" (list . .Values.headlessService "-headless") }}
{{- $ports := dict "nats" (dict "enabled" true) "monitor" (dict "enabled" true) }}
{{ include "thebes.changed" (list (include "thebes.service" (list . $name $ports "clusterIP: None\npublishNotReadyAddresses: true")) .Values.headlessService) }}
