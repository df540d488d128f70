{{- define "thebes.podMonitor" -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "thebes.metadata" (list . (include "thebes.objectName" (list . .Values.podMonitor ""))) }}
spec:
  selector:
    matchLabels:
      {{- include "thebes.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: monitor
      path: /metrics
      {{- with .Values.podMonitor.interval }}
      interval: {{ . | quote }}
      {{- end }}
      {{- $params := dict }}
      {{- with .Values.podMonitor.prefix }}{{ $_ := set $params "prefix" (list .) }}{{ end }}
      {{- range $name, $isOn := pick .Values.podMonitor "exporter" "groups" }}
      {{- if not $isOn }}{{ $_ := set $params $name (list "false") }}{{ end }}
      {{- end }}
      {{- with $params }}
      params: {{ toJson . }}
      {{- end }}
{{- end }}

{{- /* `helm upgrade --reuse-values` of an older release has no such map. */}}
{{- if (.Values.podMonitor | default dict).enabled }}
{{- include "thebes.changed" (list (include "thebes.podMonitor" .) .Values.podMonitor) }}
{{- end }}
